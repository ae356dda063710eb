"""Drop-in replacements for Prefect's concurrency functions and lock managers. Only the import changes.

| Prefect | Sluice |
|---|---|
| `prefect.concurrency.sync`, `.asyncio` | `sluice.prefect.sync`, `.asyncio` |
| `prefect.concurrency.v1.sync`, `.v1.asyncio` | `sluice.prefect.v1.sync`, `.v1.asyncio` |
| `MemoryLockManager`, `FileSystemLockManager`, `RedisLockManager` | `sluice.prefect.SluiceLockManager` |
"""

from prefect.concurrency.asyncio import AcquireConcurrencySlotTimeoutError, ConcurrencySlotAcquisitionError

from ._common import limit_id
from .locking import SluiceLockManager
from .sync import concurrency, rate_limit

__all__ = [
    "AcquireConcurrencySlotTimeoutError",
    "ConcurrencySlotAcquisitionError",
    "SluiceLockManager",
    "concurrency",
    "limit_id",
    "rate_limit",
]
