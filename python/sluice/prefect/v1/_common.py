"""Code shared by the sync and async functions."""

import hashlib
from uuid import UUID

from prefect.concurrency.v1.asyncio import AcquireConcurrencySlotTimeoutError, ConcurrencySlotAcquisitionError

import sluice

from .._common import ApiVersion, Call

V1 = ApiVersion("prefect.concurrency-limit.v1", AcquireConcurrencySlotTimeoutError, ConcurrencySlotAcquisitionError)


def build_request(names: str | list[str], task_run_id: UUID, timeout: float | None) -> tuple[Call, sluice.Request]:
    """Builds a request for one slot of `tag:NAME` per name. It is idempotent per task run, even across processes."""
    call = Call(names, timeout, {"task_run_id": str(task_run_id)}, V1)
    call.map_keys("tag:")
    what = f"{task_run_id} {timeout} {sorted(call.keys)}"
    id = f"prefect-{hashlib.sha256(what.encode()).hexdigest()[:40]}"
    holder = str(task_run_id)
    return call, sluice.concurrency(list(call.keys), timeout=timeout, if_missing="ignore", id=id, holder=holder)
