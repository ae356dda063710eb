"""`Client`, and the module-level functions that delegate to the default client."""

import json
from collections.abc import Iterable, Mapping
from functools import cached_property
from types import TracebackType
from typing import Self, Unpack, cast, overload

from . import _embedded, _sluice
from ._aio import settled
from ._limits import Limit, Spec, spec
from ._lock import Lock
from ._lock_manager import Locks, forget_locks
from ._options import Holding, Names, Options, Taking, Time, for_rate, whole
from ._sluice import Request, Slots, _warn
from ._taken import TAKEN


class Client(_sluice.Client):
    """A client for the limits of a cluster: `Client(namespace="team", holder="nightly report")`.

    It connects on first use, with the ambient kubeconfig or the in-cluster configuration, and reconnects in a forked
    child. As a context manager, it is the default client until the block exits. That neither waits nor closes it, so
    use a plain `with` in coroutines too.

    With `pod=True`, in a pod that sets SLUICE_POD_NAME, slots are held until the pod terminates, without a lease.
    Use that only if this process's exit ends its container.
    """

    @cached_property
    def _previous(self) -> list[_sluice.Client | None]:
        return []

    def __enter__(self) -> Self:
        self._previous.append(_set_default(self))
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        _set_default(self._previous.pop())

    @cached_property
    def locks(self) -> Locks:
        """The lock manager, which identifies locks by key and holder."""
        return Locks(self)

    def lock(self, key: str, *, shared: bool = False, create: bool = False, **options: Unpack[Holding]) -> Lock:
        """See `sluice.lock`."""
        return Lock(self, key, shared, options, create)

    def rate_limit(self, names: Names, occupy: int = 1, **options: Unpack[Taking]) -> None:
        """Takes slots from rate limits, waiting until they are available. Nothing is held afterwards."""
        _take(self, names, occupy, options).acquire()
        return TAKEN

    async def arate_limit(self, names: Names, occupy: int = 1, **options: Unpack[Taking]) -> None:
        """Like `rate_limit()`, for asyncio."""
        await _take(self, names, occupy, options).aacquire()

    @overload
    def spent(self, names: Mapping[str, int]) -> None: ...
    @overload
    def spent(self, names: str | Iterable[str], n: int) -> None: ...
    def spent(self, names: str | Iterable[str] | Mapping[str, int], n: int | None = None) -> None:
        """See `sluice.spent`."""
        self._spent(_spent(names, n))

    def back_off(self, names: str | Iterable[str], time: Time) -> None:
        """See `sluice.back_off`."""
        self._back_off([names] if isinstance(names, str) else list(names), time)

    def worker(self, name: str | None = None) -> Worker:
        """Returns a handle for per-worker limits: `worker().concurrency("gpu")` acquires `gpu:worker-1`.

        By default, the name comes from SLUICE_WORKER, WORKER_ID or the pod's label.
        """
        return Worker(self, name)

    def look(self, key: str) -> Limit | None:
        """Returns the usage, holders and queue length of a limit or lock, without acquiring it.

        A lock that was created on demand is found by its name. If a limit has the same name as a lock, use a key such
        as `lock/deploy` for the lock.
        """
        return self._find(key).wait()

    async def alook(self, key: str) -> Limit | None:
        """Like `look()`, for asyncio."""
        return await settled(self._find(key))

    def resume(self, text: str) -> Slots:
        """Takes over the slots that `Slots.detach()` left, in this or another process. Works only once."""
        return self._resume(text).wait()

    async def aresume(self, text: str) -> Slots:
        """Like `resume()`, for asyncio."""
        return await settled(self._resume(text))

    def define(self, limits: Mapping[str, Spec] | None = None, locks: Iterable[str] = ()) -> None:
        """Creates or updates the limits and locks of an embedded client."""
        for key, what in (limits or {}).items():
            rate = what if isinstance(what, str) else None
            if key.endswith(":*"):
                self._set_limit(key[:-2], {"perWorker": {"maxWorkers": 1000}, **json.loads(spec(what))}, rate)
            else:
                self._set_limit(key, what, rate)
        for key in [locks] if isinstance(locks, str) else locks:
            self._set_lock(key)

    def close(self, timeout: Time = 10.0) -> tuple[str, ...]:
        """Closes the client and waits for all slots to be released. Returns the names of claims left to expire.

        Unlike process exit, this does not release slots or locks that are still in use. Release them first.
        """
        closing = self._close(timeout)
        forget_locks(self)
        return closing.wait()

    async def aclose(self, timeout: Time = 10.0) -> tuple[str, ...]:
        """Like `close()`, for asyncio."""
        closing = self._close(timeout)
        forget_locks(self)
        return await settled(closing)


class Worker:
    """A handle for one worker's slots in per-worker limits."""

    name: str

    def __init__(self, client: Client, name: str | None) -> None:
        self._client = client
        self.name, self._segment = client._worker(name)

    def concurrency(self, names: Names, occupy: int = 1, **options: Unpack[Options]) -> Request:
        """See `sluice.concurrency`."""
        return self._client.concurrency(names, occupy, _worker=self.name, **options)

    def rate_limit(self, names: Names, occupy: int = 1, **options: Unpack[Taking]) -> None:
        """See `sluice.rate_limit`."""
        _take(self._client, names, occupy, options, self.name).acquire()
        return TAKEN

    async def arate_limit(self, names: Names, occupy: int = 1, **options: Unpack[Taking]) -> None:
        """See `sluice.arate_limit`."""
        await _take(self._client, names, occupy, options, self.name).aacquire()

    @overload
    def spent(self, names: Mapping[str, int]) -> None: ...
    @overload
    def spent(self, names: str | Iterable[str], n: int) -> None: ...
    def spent(self, names: str | Iterable[str] | Mapping[str, int], n: int | None = None) -> None:
        """See `sluice.spent`."""
        self._client._spent([(f"{key}:{self._segment}", slots) for key, slots in _spent(names, n)])

    def back_off(self, names: str | Iterable[str], time: Time) -> None:
        """See `sluice.back_off`. Other workers are not suspended."""
        families = [names] if isinstance(names, str) else names
        self._client.back_off([f"{key}:{self._segment}" for key in families], time)


def _take(client: Client, names: Names, occupy: int, options: Taking, worker: str | None = None) -> Request:
    slots, common = for_rate(occupy, options)
    return client.concurrency(names, slots, _takes=True, _worker=worker, **common)


SPENT_MAX = 1_000_000
"""The maximum magnitude of one `spent()` call. Larger values are clamped."""


def _spent(names: str | Iterable[str] | Mapping[str, int], n: int | None) -> list[tuple[str, int]]:
    """Normalizes the arguments of `spent()` to (key, slots) pairs."""
    if isinstance(names, Mapping):
        if n is not None:
            raise TypeError("spent() takes either a number or a mapping with numbers, not both")
        spent = dict(names)
    elif n is None:
        raise TypeError("spent() requires a number, such as spent('llm-tokens', 1143)")
    else:
        spent = dict.fromkeys([names] if isinstance(names, str) else names, n)
    for key, slots in spent.items():
        if abs(whole(slots)) > SPENT_MAX:
            _warn(f"spent() counts at most {SPENT_MAX:,} slots of {key} per call; use a larger unit")
    return [(key, max(-SPENT_MAX, min(slots, SPENT_MAX))) for key, slots in spent.items()]


def embedded(limits: Mapping[str, Spec] | None = None, locks: Iterable[str] = ()) -> Client:
    """Returns a client with in-process limits, for development and tests.

    For example: `embedded({"gpu": 2, "api": "5/s", "customer:*": 1})`. A list gives a limit one slot for each name:
    `embedded({"staging": ["amber", "birch"], "gpu:*": ["0..3"]})`.
    """
    created = Client(_embedded=True)
    created.define(limits, locks)
    return created


def _set_default(client: _sluice.Client | None) -> _sluice.Client | None:
    _embedded.update_environment(client)
    return _sluice._use(client)


def client() -> Client:
    """Returns the default client, which the module-level functions use."""
    return cast(Client, _sluice._current())


def use(client: Client) -> Client:
    """Sets the default client and returns the previous one."""
    previous = cast(Client, _sluice._current())
    _set_default(client)
    return previous


def lock(key: str, *, shared: bool = False, create: bool = False, **options: Unpack[Holding]) -> Lock:
    """Returns a lock with the interface of `threading.Lock`. It is freed if this process, its pod or its node dies.

    With `create=True`, the key is any string, such as a branch or a partition, and `/` is part of it. The lock is
    created in the client's namespace if it is missing, and deleted after an hour without use.
    """
    return Lock(None, key, shared, options, create)


def rate_limit(names: Names, occupy: int = 1, **options: Unpack[Taking]) -> None:
    """Takes slots from rate limits, waiting until they are available. Nothing is held afterwards."""
    return client().rate_limit(names, occupy, **options)


async def arate_limit(names: Names, occupy: int = 1, **options: Unpack[Taking]) -> None:
    """Like `rate_limit()`, for asyncio."""
    await client().arate_limit(names, occupy, **options)


@overload
def spent(names: Mapping[str, int]) -> None: ...
@overload
def spent(names: str | Iterable[str], n: int) -> None: ...
def spent(names: str | Iterable[str] | Mapping[str, int], n: int | None = None) -> None:
    """Reports that a call used `n` more slots than `rate_limit` took for it, or fewer if `n` is negative.

    This process's next request for that limit is adjusted by the difference. Returns immediately and sends nothing.
    """
    client()._spent(_spent(names, n))


def back_off(names: str | Iterable[str], time: Time) -> None:
    """Stops all clients from taking slots of rate limits for `time`, such as the seconds of a `Retry-After` header.

    Returns immediately. This process waits from then on, and all others a round trip later, at every priority.
    """
    client().back_off(names, time)


def worker(name: str | None = None) -> Worker:
    """Returns a handle for per-worker limits: `worker().concurrency("gpu")` acquires `gpu:worker-1`."""
    return client().worker(name)


def look(key: str) -> Limit | None:
    """Returns the usage, holders and queue length of a limit or lock, without acquiring it."""
    return client().look(key)


async def alook(key: str) -> Limit | None:
    """Like `look()`, for asyncio."""
    return await client().alook(key)


def resume(text: str) -> Slots:
    """Takes over the slots that `Slots.detach()` left, in this or another process. Works only once."""
    return client().resume(text)


async def aresume(text: str) -> Slots:
    """Like `resume()`, for asyncio."""
    return await client().aresume(text)
