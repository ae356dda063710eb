"""A Prefect `LockManager`, for `cache_policy.configure(lock_manager=…)` and `ResultStore(lock_manager=…)`.

Beyond the seven methods of the protocol, Prefect has three implicit requirements:

- Reconfiguring a policy deep-copies its manager, and two policies can be added only if their managers are equal. So
  a manager is an immutable value, and the client holds all state.
- A task is pickled with its policy. So the pickle identifies the locks, but not which are held.
- Nested transactions release an inner key twice. So releasing a free lock is not an error.
"""

from dataclasses import dataclass

import sluice

__all__ = ["SluiceLockManager"]


@dataclass(frozen=True)
class SluiceLockManager:
    """Locks that work across processes and machines, and are freed when their holder dies."""

    prefix: str = ""
    """Prepended to each key, so that two projects can use the same keys."""

    @property
    def _locks(self) -> sluice.Locks:
        return sluice.client().locks

    def acquire_lock(
        self, key: str, holder: str, acquire_timeout: float | None = None, hold_timeout: float | None = None
    ) -> bool:
        """Acquires the lock for `holder`, and returns whether that succeeded."""
        return self._locks.acquire(self.prefix + key, holder, acquire_timeout, hold_timeout)

    async def aacquire_lock(
        self, key: str, holder: str, acquire_timeout: float | None = None, hold_timeout: float | None = None
    ) -> bool:
        """Like `acquire_lock()`, for asyncio."""
        return await self._locks.aacquire(self.prefix + key, holder, acquire_timeout, hold_timeout)

    def release_lock(self, key: str, holder: str) -> None:
        """Releases the lock. Raises `ValueError` if another holder has it."""
        try:
            self._locks.release(self.prefix + key, holder)
        except sluice.LockNotHeld as error:
            raise ValueError(f"No lock held by {holder} for transaction with key {key}: {error}") from error

    def is_locked(self, key: str) -> bool:
        """Returns whether the lock is held."""
        return self._locks.is_locked(self.prefix + key)

    def is_lock_holder(self, key: str, holder: str) -> bool:
        """Returns whether `holder` holds the lock."""
        return self._locks.is_lock_holder(self.prefix + key, holder)

    def wait_for_lock(self, key: str, timeout: float | None = None) -> bool:
        """Waits until the lock is free or its current holder no longer has it."""
        return self._locks.wait_for(self.prefix + key, timeout)

    async def await_for_lock(self, key: str, timeout: float | None = None) -> bool:
        """Like `wait_for_lock()`, for asyncio."""
        return await self._locks.await_for(self.prefix + key, timeout)
