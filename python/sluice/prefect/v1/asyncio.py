"""A drop-in replacement for `prefect.concurrency.v1.asyncio`."""

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from uuid import UUID

from prefect.concurrency.v1.asyncio import AcquireConcurrencySlotTimeoutError, ConcurrencySlotAcquisitionError

from ..asyncio import held
from ._common import build_request

__all__ = ["AcquireConcurrencySlotTimeoutError", "ConcurrencySlotAcquisitionError", "concurrency"]


@asynccontextmanager
async def concurrency(
    names: str | list[str], task_run_id: UUID, timeout_seconds: float | None = None
) -> AsyncGenerator[None]:
    """Holds a slot of each tag's limit while the body runs."""
    if not names:
        yield
        return
    call, request = build_request(names, task_run_id, timeout_seconds)
    async with held(call, request, fails=False):
        yield
