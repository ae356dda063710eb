"""A drop-in replacement for `prefect.concurrency.v1.sync`."""

from collections.abc import Generator
from uuid import UUID

from .._block import guarded
from ..sync import held
from ._common import build_request

__all__ = ["concurrency"]


@guarded
def concurrency(names: str | list[str], task_run_id: UUID, timeout_seconds: float | None = None) -> Generator[None]:
    """Holds a slot of each tag's limit while the body runs."""
    if not names:
        yield
        return
    call, request = build_request(names, task_run_id, timeout_seconds)
    with held(call, request, fails=False):
        yield
