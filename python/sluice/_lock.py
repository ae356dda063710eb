"""A cluster-wide lock with the interface of `threading.Lock`."""

import math
import threading
from collections.abc import Callable
from typing import Any, cast

from . import _sluice
from ._decorator import decorate
from ._errors import AcquireError, AcquireTimeout, NotFree, Unavailable
from ._options import Holding, Options, Time, for_lock
from ._sluice import Client, LockBase, Request, _warn


def _raise_unless_busy(error: AcquireError) -> None:
    """Raises if a timeout is no evidence that the lock is held."""
    if error._is_undecided:
        raise Unavailable(error.problem, request=error.request, keys=error.keys, waited=error.waited) from error


class Lock(LockBase):
    """A cluster-wide lock. Several threads and tasks may share this object, and any of them may release it.

    An acquisition lasts until `release()` or process exit, even if the application drops this object.
    """

    def __init__(self, client: Client | None, key: str, shared: bool, options: Holding, create: bool = False) -> None:
        self.key = key
        self._client = client
        self._shared = shared
        self._options = for_lock(options) if options else options
        self._create = create is True
        if create and not self._create:
            _warn("create is ignored because a lock has no slots; to create the lock, pass create=True")
        self._request = self._build_request(self._options)
        if not key and key != "":
            _warn(f"lock({key!r}) locks nothing; pass the key of a lock")

    def _build_request(self, options: Holding) -> Request:
        build = self._client.concurrency if self._client else _sluice.concurrency
        lock: Options = {"shared": self.key} if self._shared else {"lock": self.key}
        if self._create:
            lock["create_lock"] = True
        return build(None, **lock, **options)  # type: ignore[misc]

    def _request_for(self, blocking: bool, timeout: Time) -> Request:
        if not blocking:
            if timeout != -1:
                raise ValueError("can't specify a timeout for a non-blocking call")
            return self._build_request({**self._options, "wait": False, "timeout": None, "max_retries": None})
        if timeout == -1:
            return self._request
        if isinstance(timeout, int | float) and threading.TIMEOUT_MAX < timeout < math.inf:
            raise OverflowError(f"cannot acquire lock {self.key}: timeout {timeout} is too large; use -1 or math.inf")
        return self._build_request({**self._options, "wait": True, "timeout": timeout})

    def acquire(self, blocking: bool = True, timeout: Time = -1) -> bool:
        """Like `threading.Lock.acquire`: returns False if the lock is busy, and raises if that is unknown.

        Unlike `asyncio.Lock.acquire`, this blocks and cannot be awaited. In a coroutine, use `aacquire()`.
        """
        try:
            self._retain(self._request_for(blocking, timeout).acquire())
        except (AcquireTimeout, NotFree) as error:
            _raise_unless_busy(error)
            return False
        return True

    async def aacquire(self, blocking: bool = True, timeout: Time = -1) -> bool:
        """Like `acquire()`, for asyncio."""
        try:
            self._retain(await self._request_for(blocking, timeout).aacquire())
        except (AcquireTimeout, NotFree) as error:
            _raise_unless_busy(error)
            return False
        return True

    def _acquire_restore(self, _state: None) -> None:
        """Acquires again at the end of `threading.Condition.wait()`, which cannot handle a timeout."""
        self._retain(
            self._build_request({**self._options, "wait": True, "timeout": math.inf, "max_retries": None}).acquire()
        )

    def locked(self) -> bool:
        """Returns whether the lock is held anywhere in the cluster."""
        client = self._client or _sluice._current()
        return any(found and found.held > 0 for found in client._look(self._request._locks, True).wait())

    def __call__[F: Callable[..., Any]](self, function: F) -> F:
        return cast(F, decorate(self, function))

    def __reduce__(self) -> tuple[Any, ...]:
        # The unpickled copy does not hold the lock.
        return Lock, (self._client, self.key, self._shared, self._options, self._create)

    def __repr__(self) -> str:
        return f"<sluice.Lock {self.key}>"
