"""Exceptions. Each is a `SluiceError`, and also subclasses the matching built-in exception where there is one."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._limits import Limit


class SluiceError(Exception):
    """Base class of this package's exceptions."""


class AcquireError(SluiceError):
    """An acquisition failed, and nothing is held."""

    retryable = False
    """Whether the same call may succeed later."""

    def __init__(
        self,
        message: str,
        *,
        request: str = "",
        keys: tuple[str, ...] = (),
        waited: float = 0.0,
        limits: tuple[Limit, ...] = (),
        ahead: int | None = None,
    ) -> None:
        super().__init__(message)
        self.request = request
        """A summary of the request, such as `gpu=2, lock deploy`."""
        self.keys = keys
        """The keys of the requested limits and locks, for `sluice.look`."""
        self.waited = waited
        """How long the request waited, in seconds."""
        self.limits = limits
        """The usage, holders and queue length of each requested limit and lock when the request failed."""
        self.ahead = ahead
        """The number of requests ahead in the queue. `None` until the controller reports it, after a few seconds."""

    @property
    def holders(self) -> tuple[str, ...]:
        """The current holders, by their descriptions where those are readable."""
        return tuple(dict.fromkeys(holder for limit in self.limits for holder in limit.holders))


class AcquireTimeout(AcquireError, TimeoutError):
    """The request was not granted in time. The message lists the holders."""

    retryable = True


class NotFree(AcquireError):
    """The slots were in use and `wait=False` was set. The message lists the holders."""

    retryable = True


class LimitMissing(AcquireError, LookupError):
    """A limit or lock does not exist."""


class Denied(AcquireError, ValueError):
    """The request can never be granted: it is invalid, or exceeds the size of a limit."""


class IdConflict(AcquireError):
    """The id belongs to a different request or user."""


class Forbidden(AcquireError, PermissionError):
    """The API server denied access to this user."""


class Unavailable(AcquireError, ConnectionError):
    """The cluster is unreachable or did not respond."""

    retryable = True


class ClientClosed(AcquireError):
    """The client was closed, or belongs to the parent process."""


class SlotsLost(SluiceError):
    """The slots are no longer held, although this code did not release them."""


class NoSlotName(SluiceError, LookupError):
    """The slots have no name for this key: the limit was not requested, was skipped, or has no slot names."""


class ReleaseFailed(SluiceError):
    """The release was not confirmed. The slots are freed when their lease expires."""


class LockNotHeld(SluiceError, ValueError):
    """The lock is free or belongs to another holder."""
