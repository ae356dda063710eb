"""Code shared by the sync and async functions: Prefect's names, holders, errors, log messages and events."""

from __future__ import annotations

import functools
import inspect
import json
import math
import re
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Literal, NamedTuple
from uuid import UUID

from prefect.concurrency.asyncio import AcquireConcurrencySlotTimeoutError, ConcurrencySlotAcquisitionError
from prefect.context import FlowRunContext, TaskRunContext
from prefect.events import Event, RelatedResource, emit_event
from prefect.logging import get_logger
from prefect.logging.loggers import get_run_logger

import sluice
from sluice._limits import uid
from sluice._sluice import _has_lease, _key_like
from sluice._waiting import reporting

from ._terms import KEYS_MAX, Terms, terms_of

if TYPE_CHECKING:
    from logging import Logger, LoggerAdapter
    from typing import Any

    from prefect.client.schemas.objects import ConcurrencyLeaseHolder

GUIDE = "https://github.com/sluice-dev/sluice/blob/main/docs/from-prefect.md"
PREFECT_LEASE = 300
HOLDER_MAX = 256
"""The maximum length of a claim's holder description."""
SIZE_TTL = 60.0
"""How long the size of a limit is cached for events, in seconds."""

ADVICE = {
    "timeout": "allow more time with timeout_seconds=, or try again later",
    "missing": f"create it with Sluice, not Prefect, or run without it by passing strict=False; see {GUIDE}",
    "is_lock": "use sluice.lock(KEY)",
    "worker": 'include a worker in the name, such as "gpu:worker-1"',
}
"""The advice for each cause of an error, where Prefect's parameters differ from Sluice's."""

LONG_TIMEOUT = 5.0
"""A shorter timeout has another result without a controller, so no deduction goes below this."""
SHORT_READ_TIMEOUT = 1.0
"""The least time, in seconds, that a call with a short timeout waits for the lease of a limit."""
NOT_ENFORCED = {"slots": 1, "mode": "Disabled"}
"""The spec for `create_if_missing`. Prefect creates an inactive limit of one slot."""
WORKER_NAME = re.compile(r"[A-Za-z0-9]([A-Za-z0-9._-]{0,61}[A-Za-z0-9])?")


def with_current_signature[F: Callable[..., object]](function: F) -> F:
    """Omits `create_if_missing` from the reported signature. It is accepted, but Prefect has removed it."""
    signature = inspect.signature(function)
    parameters = [it for it in signature.parameters.values() if it.name != "create_if_missing"]
    function.__dict__["__signature__"] = signature.replace(parameters=parameters)
    return function


def mapped(name: str) -> str:
    """Returns the closest key to a Prefect limit name: `My DB_writes` becomes `my-db-writes`."""
    namespace, slash, plain = name.rpartition("/")
    like = _key_like(plain)
    if like is None:
        raise ConcurrencySlotAcquisitionError(
            f"invalid limit name {name!r}: it must have at most 253 characters, "
            "and an ASCII letter or digit in each part between colons"
        )
    return namespace + slash + like


@functools.lru_cache(KEYS_MAX)
def _first_name(key: str) -> dict[str, str]:
    """Returns the entry that maps a recently used key to its first name. It is empty for a new key."""
    return {}


def unique(key: str, name: str) -> str:
    """Returns the key of a name. Raises if another recent name has the same key, rather than merging their limits."""
    known = _first_name(key).setdefault(key, name)
    if known != name:
        raise ConcurrencySlotAcquisitionError(f"limits {known!r} and {name!r} both map to the key {key!r}; rename one")
    return key


def limit_id(name: str) -> UUID:
    """Returns the ID of a limit in Prefect's events, for automations to match on."""
    return uid(mapped(name))


def holder_of(holder: ConcurrencyLeaseHolder | None) -> str | None:
    """Returns the description for `sluice holders`: the given holder, or else the current task or flow run."""
    if holder is not None:
        return f"{holder.type} {holder.id}"[:HOLDER_MAX]
    if task := TaskRunContext.get():
        return f"task run {task.task_run.name}"[:HOLDER_MAX]
    flow = FlowRunContext.get()
    return f"flow run {flow.flow_run.name}"[:HOLDER_MAX] if flow and flow.flow_run else None


def if_missing(strict: bool | None, create_if_missing: bool | None) -> Literal["deny", "ignore"]:
    """Maps `strict` to `if_missing`. A caller that would create a disabled limit accepts running without one."""
    is_required = not create_if_missing if strict is None else strict
    return "deny" if is_required else "ignore"


def stops_on_loss(strict: bool | None, raise_on_lease_renewal_failure: bool | None) -> bool:
    """Returns whether a block stops when it loses its slots."""
    if raise_on_lease_renewal_failure is not None:
        return raise_on_lease_renewal_failure
    return strict is None or strict


def family_of(name: str) -> str | None:
    """Returns the key of the family in which the end of `name` could be a worker."""
    return mapped(name).rpartition(":")[0] if ":" in name.rpartition("/")[2] else None


def changed_worker(name: str) -> str | None:
    """Returns the end of `name` if it is a valid worker name that `mapped` changes."""
    worker = name.rpartition(":")[2]
    is_changed = family_of(name) and worker != mapped(name).rpartition(":")[2]
    return worker if is_changed and WORKER_NAME.fullmatch(worker) else None


def logger() -> Logger | LoggerAdapter[Any]:
    """Returns the current run's logger, or else Prefect's concurrency logger."""
    try:
        result: Logger | LoggerAdapter[Any] = get_run_logger()
    except Exception:
        result = get_logger("concurrency")
    return result


class ApiVersion(NamedTuple):
    """The event prefix and exception types of one version of Prefect's API."""

    events: str
    timeout_error: type[Exception]
    acquire_error: type[Exception]


V2 = ApiVersion("prefect.concurrency-limit", AcquireConcurrencySlotTimeoutError, ConcurrencySlotAcquisitionError)


class Call:
    """The state of one call of a Prefect function."""

    def __init__(
        self,
        names: str | Iterable[str],
        timeout: float | None,
        labels: Mapping[str, str],
        kind: ApiVersion = V2,
    ) -> None:
        self._names = [names] if isinstance(names, str) else list(names)
        self.keys: dict[str, str] = {}
        """The name of each key. Set by `resolve_keys` or `map_keys`."""
        self._prefix = ""
        self._entries: dict[str, Terms] = {}
        self._has_read_failed = False
        self._timeout = timeout
        self.remaining = timeout
        """The timeout of the acquisition."""
        self._labels = labels
        self._kind = kind
        self._client = sluice.client()

    def _terms(self, key: str) -> Terms:
        """Returns the cache entry of a limit, which stays the same for the whole call."""
        if key not in self._entries:
            self._entries[key] = terms_of(self._client, key)
        return self._entries[key]

    def map_keys(self, prefix: str) -> None:
        """Maps every name to its closest key, after adding a prefix."""
        self._prefix = prefix
        self.keys = {unique(mapped(prefix + name), prefix + name): name for name in self._names}

    def resolve_keys(self) -> None:
        """Maps every name to its closest key, except for the name of a worker. Needs the cached terms."""
        with self.converting_errors():
            self.keys = {unique(self._key_of(name), name): name for name in self._names}

    def _key_of(self, name: str) -> str:
        family, worker = family_of(name), changed_worker(name)
        # If the read has failed, a missing limit is safer than a second worker for the same name.
        if family and worker and self._terms(family).is_family is not False:
            return f"{family}:{self._client._worker(worker)[1]}"
        return mapped(name)

    def _terms_key(self, name: str) -> str:
        """Returns the key of the limit or family whose settings apply to a name."""
        family = family_of(name)
        return family if family and self._terms(family).is_family else mapped(name)

    def lease(self, lease_duration: float) -> float | None:
        """Returns the lease to request. Prefect's default yields to that of the client or a limit."""
        if lease_duration != PREFECT_LEASE:
            return lease_duration
        has_lease = any(self._terms(self._terms_key(name)).has_lease for name in self._names)
        return None if has_lease or _has_lease(self._client) else PREFECT_LEASE

    def stale_terms(self, lease_duration: float | None) -> Iterator[tuple[str, float]]:
        """Yields each limit that must be read, with the timeout of that read. Read it before continuing."""
        needs_lease = lease_duration == PREFECT_LEASE and not _has_lease(self._client)
        for name in self._names:
            family = family_of(name)
            if family and (needs_lease or changed_worker(name)) and self._must_read(family):
                yield family, LONG_TIMEOUT if changed_worker(name) else self._lease_read_timeout()
            if needs_lease and self._must_read(self._terms_key(name)):
                yield self._terms_key(name), self._lease_read_timeout()

    def _must_read(self, key: str) -> bool:
        if self._has_read_failed or self._terms(key).is_current():
            return False
        with self.converting_errors():
            return self._client.health != "server unreachable"

    def _lease_read_timeout(self) -> float:
        timeout = self.remaining if isinstance(self.remaining, int | float) else LONG_TIMEOUT
        return min(max(timeout, SHORT_READ_TIMEOUT), LONG_TIMEOUT)

    @contextmanager
    def caching_terms(self, key: str) -> Iterator[Terms]:
        """Yields the cache entry that the body reads. If that fails, the acquisition reports the cause."""
        terms = self._terms(key)
        try:
            yield terms
        except sluice.Unavailable, sluice.ClientClosed:
            self._has_read_failed = True
            terms.expire()
        except sluice.AcquireError:
            terms.record(is_family=False, has_lease=False)

    @contextmanager
    def converting_errors(self) -> Iterator[None]:
        """Converts the body's errors to Prefect's."""
        try:
            yield
        except sluice.AcquireError as error:
            if isinstance(error, sluice.LimitMissing):
                self._expire_terms()
            raise self._translated(error) from error

    def _expire_terms(self) -> None:
        """Prepares for a retry after the user has created the limits."""
        for name in self._names:
            for key in filter(None, [family_of(name), mapped(name)]):
                self._terms(key).expire()

    @contextmanager
    def preparing(self) -> Iterator[None]:
        """Converts the errors of the body's login or read, and deducts its duration from the timeout."""
        started = time.monotonic()
        with self.converting_errors():
            yield
        if isinstance(self.remaining, int | float) and self.remaining > LONG_TIMEOUT:
            self.remaining = max(self.remaining - (time.monotonic() - started), LONG_TIMEOUT)

    @contextmanager
    def acquiring(self) -> Iterator[None]:
        """Converts the errors of the body's acquisition. If it has to wait, logs the reason and the grant."""
        names, started, has_waited = list(self.keys.values()), time.monotonic(), False

        def log_wait(reason: str) -> None:
            nonlocal has_waited
            has_waited = True
            logger().info(f"Waiting for concurrency slots on {names!r}: {reason}")

        with self.converting_errors(), reporting(list(self.keys), log_wait):
            yield
        if has_waited:
            logger().info(f"Acquired concurrency slots on {names!r} after {time.monotonic() - started:.0f} s.")

    def _translated(self, error: sluice.AcquireError) -> Exception:
        """Converts an error to Prefect's exception, so that existing handlers keep working."""
        cause = error._reworded(ADVICE)
        # A timeout before the deadline means that `max_retries` was exhausted.
        if isinstance(error, TimeoutError) and self.remaining is not None and error.waited >= self.remaining:
            message = f"Attempt to acquire concurrency slots timed out after {self._timeout} second(s): {cause}"
            return self._kind.timeout_error(message)
        return self._kind.acquire_error(f"Unable to acquire concurrency slots on {self._names!r}: {cause}")

    def log_missing(self, missing: Iterable[str]) -> None:
        """Logs the limits that are skipped because they do not exist."""
        if names := [self.keys[key] for key in missing]:
            where = "" if self._client.is_embedded else f" The client's namespace is {self._client._namespace}."
            logger().warning(f"Concurrency limits {names!r} do not exist - skipping acquisition.{where}")

    def end(self, slots: sluice.Slots, *, may_block: bool = False) -> None:
        """Releases the slots. If they were lost, logs a warning, because the body kept running without them."""
        is_lost = slots.state == "lost"
        slots._end(may_block=may_block)
        if is_lost:
            logger().warning("The slots were lost while they were in use: the limit may have been exceeded.")

    def uncached(self) -> list[str]:
        """Returns the limits whose size is not cached or is stale."""
        return [key for key in self.keys if self._terms(key).size_read_at < time.monotonic() - SIZE_TTL]

    def to_create(self) -> list[str]:
        """Returns the missing limits whose creation has not failed recently. Needs the cached sizes."""
        missing = [key for key in self.keys if self._terms(key).size is None]
        return [key for key in missing if self._terms(key).creation_attempted_at < time.monotonic() - SIZE_TTL]

    def create(self, key: str, occupy: int, *, is_rate: bool) -> None:
        """Creates a limit that is not enforced. Without permission, the limit remains missing."""
        with suppress(sluice.Forbidden, sluice.NotFree):
            # The controller creates a worker's limit at its first request, and nothing must replace that.
            with self._client.concurrency(key, wait=False, if_missing="ignore") as slots:
                is_missing = bool(slots.missing)
            if is_missing:
                self._client.concurrency(key, wait=False, create=NOT_ENFORCED).acquire().release()
                spec: dict[str, object] = {"mode": "Active", "slots": occupy}
                if is_rate:
                    spec["decay"] = {"slots": occupy, "perSeconds": 1}
                logger().warning(
                    f"Created concurrency limit {self.keys[key]!r} as Disabled, so it is not enforced. "
                    f"To enforce it, adjust the numbers and run `kubectl patch climit {key.replace(':', '--')} "
                    f"-n {self._client._namespace} --type=merge -p '{json.dumps({'spec': spec})}'`."
                )
        terms = self._terms(key)
        terms.creation_attempted_at = time.monotonic()
        # The size is read again after the acquisition.
        terms.size = None
        terms.size_read_at = -math.inf

    @contextmanager
    def caching_size(self, key: str) -> Iterator[list[sluice.Limit | None]]:
        """Caches the size of the limit that the body appends to the yielded list."""
        found: list[sluice.Limit | None] = []
        # Without permission to read limits, events are emitted without sizes.
        with suppress(sluice.AcquireError):
            yield found
        terms = self._terms(key)
        terms.size = "unknown" if not found else str(found[0].slots) if found[0] else None
        terms.size_read_at = time.monotonic()

    def existing(self) -> list[str]:
        """Returns the limits that exist."""
        return [key for key in self.keys if self._terms(key).size is not None]

    def emit(
        self, phase: str, keys: Iterable[str], follows: Mapping[str, Event | None] | None = None
    ) -> dict[str, Event | None]:
        """Emits one Prefect event per limit, for Prefect's UI and automations."""
        ids = {key: f"{self._kind.events}.{limit_id(self._prefix + self.keys[key])}" for key in keys}
        emitted = {}
        for key, own in ids.items():
            role = {"prefect.resource.role": "concurrency-limit"}
            emitted[key] = emit_event(
                f"{self._kind.events}.{phase}",
                resource={
                    "prefect.resource.id": own,
                    "prefect.resource.name": self.keys[key],
                    **self._labels,
                    "limit": self._terms(key).size or "unknown",
                },
                related=[RelatedResource({"prefect.resource.id": id, **role}) for id in ids.values() if id != own],
                follows=(follows or {}).get(key),
            )
        return emitted
