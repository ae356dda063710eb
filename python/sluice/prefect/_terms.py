"""An LRU cache of what is known about each limit. Concurrent calls share one read of its settings."""

import functools
import math
import time
from collections.abc import Callable
from weakref import WeakKeyDictionary

import sluice
from sluice._sluice import Pending, TermsRead

TTL = 60.0
"""How long the settings are cached, in seconds."""
KEYS_MAX = 4_096
"""The number of recently used keys that are cached. Older ones are read again."""


class Terms:
    """The last known settings of one limit."""

    def __init__(self) -> None:
        self.is_family: bool | None = None
        """Whether it has `perWorker`. `None` until a read has succeeded or was forbidden."""
        self.has_lease = False
        """Whether it has `leaseDurationSeconds`."""
        self.size: str | None = None
        """Its slots, for events. `None` if it is missing or has not been read."""
        self.size_read_at = -math.inf
        self.creation_attempted_at = -math.inf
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


_cache: WeakKeyDictionary[sluice.Client, Callable[[str], Terms]] = WeakKeyDictionary()


def terms_of(client: sluice.Client, key: str) -> Terms:
    """Returns the cache entry of a limit. A caller must retain it, because the cache may evict it."""
    entries = _cache.get(client) or _cache.setdefault(client, functools.lru_cache(KEYS_MAX)(lambda _: Terms()))
    return entries(key)
