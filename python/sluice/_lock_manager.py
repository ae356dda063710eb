"""Locks by key and holder. Callers that pass the same holder string are the same holder, even across processes."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from ._aio import settled
from ._options import Time

if TYPE_CHECKING:
    from ._sluice import Client, LockManager

# The keys and holders that each client has acquired. Destroying a client would release them, so it is retained here.
_held: set[tuple[Client, str, str]] = set()


def forget_locks(client: Client) -> None:
    """Stops retaining a client that is closed."""
    _held.difference_update([held for held in _held.copy() if held[0] is client])


class Locks:
    """A lock manager. Any string is a valid key. Locks are created on demand and deleted after an hour without use."""

    def __init__(self, client: Client) -> None:
        self._client = client

    @property
    def _manager(self) -> LockManager:
        # A forked child has separate locks. If threads race to create the manager, all of them must use the same one.
        managers: dict[int, LockManager] = vars(self._client).setdefault("_lock_managers", {})
        pid = os.getpid()
        return managers.get(pid) or managers.setdefault(pid, self._client._lock_manager())

    def _retain(self, key: str, holder: str, *, is_acquired: bool) -> bool:
        # No other client can contend for the locks of an unreachable embedded client.
        if is_acquired and not self._client.is_embedded:
            _held.add((self._client, key, holder))
        return is_acquired

    def _forget(self, key: str, holder: str) -> None:
        _held.discard((self._client, key, holder))

    def acquire(self, key: str, holder: str, timeout: Time | None = None, hold: Time | None = None) -> bool:
        """Acquires the lock for `holder`. Returns `False` if it is not free within `timeout` seconds; 0 tries once.

        After `hold` seconds the lock is freed, whatever the holder does.
        """
        return self._retain(key, holder, is_acquired=self._manager.acquire(key, holder, timeout, hold).wait())

    async def aacquire(self, key: str, holder: str, timeout: Time | None = None, hold: Time | None = None) -> bool:
        """Like `acquire()`, for asyncio."""
        return self._retain(key, holder, is_acquired=await settled(self._manager.acquire(key, holder, timeout, hold)))

    def release(self, key: str, holder: str) -> bool:
        """Releases the lock and returns whether `holder` held it. Raises `LockNotHeld` if another holder has it."""
        self._forget(key, holder)
        return self._manager.release(key, holder).wait()

    async def arelease(self, key: str, holder: str) -> bool:
        """Like `release()`, for asyncio."""
        self._forget(key, holder)
        return await settled(self._manager.release(key, holder))

    def holder(self, key: str) -> str | None:
        """Returns the current holder, or `None` if the lock is free."""
        return self._manager.holder(key).wait()

    def is_locked(self, key: str) -> bool:
        """Returns whether the lock is held."""
        return self._manager.is_locked(key).wait()

    def is_lock_holder(self, key: str, holder: str) -> bool:
        """Returns whether `holder` holds the lock."""
        return self._manager.is_lock_holder(key, holder).wait()

    def wait_for(self, key: str, timeout: Time | None = None) -> bool:
        """Waits until the lock is free or its current holder no longer has it. Does not acquire the lock."""
        return self._manager.wait_for(key, timeout).wait()

    async def await_for(self, key: str, timeout: Time | None = None) -> bool:
        """Like `wait_for()`, for asyncio."""
        return await settled(self._manager.wait_for(key, timeout))
