"""Exceptions. Each is a `SluiceError`, and also subclasses the matching built-in exception where there is one."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping

    from ._limits import Limit

ADVICE = {
    "timeout": "allow more time with timeout=, or try again later",
    "retries": "raise max_retries=, or omit it to wait in the queue",
    "not_free": "try again later, or wait for it",
    "missing": 'create it, or run without it by passing if_missing="ignore"',
    "missing_limit": "create it",
    "missing_lock": 'create it with lock(KEY, create=True), or run without it by passing if_missing="ignore"',
    "is_limit": "use concurrency(KEY)",
    "is_lock": "use lock(KEY)",
    "no_decay": "to hold slots instead, use concurrency()",
    "worker": 'use worker(), or include a worker in the key, such as "gpu:worker-1"',
    "pod": "to use a lease instead, omit pod=True",
    "closed": "create a new client",
}
"""The fix for each cause that `python/src/errors.rs` distinguishes, in terms of this package's arguments."""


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
        _advice: str | None = None,
        _is_undecided: bool = False,
    ) -> None:
        self.problem = message
        """The message without the advice about this package's arguments."""
        self._advice = _advice
        self._is_undecided = _is_undecided
        super().__init__(self._reworded({}))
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

    def _reworded(self, advice: Mapping[str, str]) -> str:
        """Returns the message for an interface that replaces some of `ADVICE`. An empty string omits the advice."""
        fix = self._advice and advice.get(self._advice, ADVICE[self._advice])
        return f"{self.problem}; {fix}" if fix else self.problem

    @property
    def holders(self) -> tuple[str, ...]:
        """The current holders, by their descriptions where those are readable."""
        return tuple(dict.fromkeys(holder for limit in self.limits for holder in limit.holders))


class AcquireTimeout(AcquireError, TimeoutError):
    """The request was not granted in time. The message lists the holders, or says that no controller responded."""

    retryable = True


class NotFree(AcquireError):
    """The slots were in use and `wait=False` was set. The message lists the holders."""

    retryable = True


class LimitMissing(AcquireError, LookupError):
    """A limit or lock does not exist."""


class Denied(AcquireError, ValueError):
    """The request can never be granted: it is invalid, exceeds the size of a limit, or its caller's slots block it."""


class IdConflict(AcquireError):
    """The id belongs to a different request or user."""


class Forbidden(AcquireError, PermissionError):
    """The API server denied access to this user."""


class Unavailable(AcquireError, ConnectionError):
    """The cluster is unreachable or did not respond. Not `retryable` if the kubeconfig is missing or invalid."""

    retryable = True


class LoginFailed(Unavailable, Forbidden):
    """A credential plugin failed. The cause can be a network error or an expired login, so both handlers apply."""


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
