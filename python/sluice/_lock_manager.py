"""Locks by key and holder: everyone who says the same text is the same holder, in this process or another."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from ._aio import settled
from ._options import Time

if TYPE_CHECKING:
    from ._client import Client
    from ._sluice import LockManager

# The keys and holders that each client has acquired. Destroying a client would release them, so it is retained here.
_held: set[tuple[Client, str, str]] = set()


def forget_locks(client: Client) -> None:
    """Stops retaining a client that is closed."""
    _held.difference_update([held for held in _held.copy() if held[0] is client])


class Locks:
    """Any text is a key. Locks that do not exist are created, and deleted when they were not used for an hour."""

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
        """Whether that holder has the lock; `False` if it was not free within `timeout` seconds, and 0 tries once.

        After `hold` seconds it is free, whatever the holder does.
        """
        return self._retain(key, holder, is_acquired=self._manager.acquire(key, holder, timeout, hold).wait())

    async def aacquire(self, key: str, holder: str, timeout: Time | None = None, hold: Time | None = None) -> bool:
        """The same in asyncio."""
        return self._retain(key, holder, is_acquired=await settled(self._manager.acquire(key, holder, timeout, hold)))

    def release(self, key: str, holder: str) -> bool:
        """Whether that holder had the lock until now. `LockNotHeld` if another one has it."""
        self._forget(key, holder)
        return self._manager.release(key, holder).wait()

    async def arelease(self, key: str, holder: str) -> bool:
        """The same in asyncio."""
        self._forget(key, holder)
        return await settled(self._manager.release(key, holder))

    def holder(self, key: str) -> str | None:
        """Who has it; `None` if it is free."""
        return self._manager.holder(key).wait()

    def is_locked(self, key: str) -> bool:
        """Whether it is held."""
        return self._manager.is_locked(key).wait()

    def is_lock_holder(self, key: str, holder: str) -> bool:
        """Whether this holder has it."""
        return self._manager.is_lock_holder(key, holder).wait()

    def wait_for(self, key: str, timeout: Time | None = None) -> bool:
        """Waits until it is free, or its present holder has it no more, and takes nothing."""
        return self._manager.wait_for(key, timeout).wait()

    async def await_for(self, key: str, timeout: Time | None = None) -> bool:
        """The same in asyncio."""
        return await settled(self._manager.wait_for(key, timeout))
