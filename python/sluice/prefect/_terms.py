"""A cache of the settings of limits that a request depends on. Concurrent calls share one read of each limit."""

from __future__ import annotations

import math
import time
from weakref import WeakKeyDictionary

import sluice
from sluice._sluice import Pending, TermsRead

TTL = 60.0
"""How long the settings are cached, in seconds."""


class Terms:
    """The last known settings of one limit."""

    def __init__(self) -> None:
        self.is_family: bool | None = None
        """Whether it has `perWorker`. `None` until a read has succeeded or was forbidden."""
        self.has_lease = False
        """Whether it has `leaseDurationSeconds`."""
        self._read: TermsRead | None = None
        self._expires = -math.inf

    def is_current(self) -> bool:
        """Returns whether no read is needed."""
        return self._read is None and time.monotonic() < self._expires

    def read(self, client: sluice.Client, key: str, within: float) -> Pending[tuple[bool, bool]]:
        """Starts a read, or joins the one in flight."""
        read = self._read
        if read is None or time.monotonic() >= self._expires:
            read = self._read = TermsRead(client, key)
            self._expires = time.monotonic() + TTL
        return read.result(client, within)

    def record(self, is_family: bool, has_lease: bool) -> None:
        """Stores the result of a read."""
        self.is_family, self.has_lease, self._read = is_family, has_lease, None

    def expire(self) -> None:
        """Makes the next call read again."""
        self._expires = -math.inf


_cache: WeakKeyDictionary[sluice.Client, dict[str, Terms]] = WeakKeyDictionary()


def terms_of(client: sluice.Client, key: str) -> Terms:
    """Returns the cache entry of a limit."""
    return _cache.setdefault(client, {}).setdefault(key, Terms())
