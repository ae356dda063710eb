"""Code shared by the sync and async functions: Prefect's names, holders, errors, log messages and events."""

from __future__ import annotations

import inspect
import json
import re
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Literal, NamedTuple, TypeVar
from uuid import UUID
from weakref import WeakKeyDictionary

from prefect.concurrency.asyncio import AcquireConcurrencySlotTimeoutError, ConcurrencySlotAcquisitionError
from prefect.context import FlowRunContext, TaskRunContext
from prefect.events import Event, RelatedResource, emit_event
from prefect.logging import get_logger
from prefect.logging.loggers import get_run_logger

import sluice
from sluice._limits import uid
from sluice._sluice import _key_like
from sluice._waiting import reporting

if TYPE_CHECKING:
    from logging import Logger, LoggerAdapter
    from typing import Any

    from prefect.client.schemas.objects import ConcurrencyLeaseHolder

PREFECT_LEASE = 300
HOLDER_MAX = 256
"""The maximum length of a claim's holder description."""
SIZE_TTL = 60.0
"""How long the size of a limit is cached for events, in seconds."""

ADVICE = {
    "timeout": "allow more time with timeout_seconds=, or try again later",
    "missing": "create it, or run without it by passing strict=False",
    "is_lock": "use sluice.lock(KEY)",
    "worker": 'include a worker in the name, such as "gpu:worker-1"',
}
"""The advice for each cause of an error, where Prefect's parameters differ from Sluice's."""

LONG_TIMEOUT = 5.0
"""A shorter timeout has another result without a controller, so no deduction goes below this."""
NOT_ENFORCED = {"slots": 1, "mode": "Disabled"}
"""The spec for `create_if_missing`. Prefect creates an inactive limit of one slot."""
WORKER_NAME = re.compile(r"[A-Za-z0-9]([A-Za-z0-9._-]{0,61}[A-Za-z0-9])?")

_names: dict[str, str] = {}
_checked_workers: set[str] = set()
_creation_attempts: WeakKeyDictionary[sluice.Client, dict[str, float]] = WeakKeyDictionary()
_sizes: WeakKeyDictionary[sluice.Client, dict[str, tuple[float, str | None]]] = WeakKeyDictionary()

F = TypeVar("F", bound=Callable[..., object])


def with_current_signature(function: F) -> F:
    """Omits `create_if_missing` from the reported signature. It is accepted, but Prefect has removed it."""
    signature = inspect.signature(function)
    parameters = [it for it in signature.parameters.values() if it.name != "create_if_missing"]
    function.__dict__["__signature__"] = signature.replace(parameters=parameters)
    return function


def key_of(name: str) -> str:
    """Returns the key for a Prefect limit name: `My DB_writes` becomes `my-db-writes`.

    Raises if two names map to the same key, rather than merging their limits.
    """
    namespace, slash, plain = name.rpartition("/")
    like = _key_like(plain)
    if like is None:
        raise ConcurrencySlotAcquisitionError(
            f"invalid limit name {name!r}: it must have at most 253 characters, "
            "and an ASCII letter or digit in each part between colons"
        )
    key = namespace + slash + like
    known = _names.setdefault(key, name)
    if known != name:
        raise ConcurrencySlotAcquisitionError(f"limits {known!r} and {name!r} both map to the key {key!r}; rename one")
    return key


def limit_id(name: str) -> UUID:
    """Returns the ID of a limit in Prefect's events, for automations to match on."""
    return uid(key_of(name))


def holder_of(holder: ConcurrencyLeaseHolder | None) -> str | None:
    """Returns the description for `sluice holders`: the given holder, or else the current task or flow run."""
    if holder is not None:
        return f"{holder.type} {holder.id}"[:HOLDER_MAX]
    if task := TaskRunContext.get():
        return f"task run {task.task_run.name}"[:HOLDER_MAX]
    flow = FlowRunContext.get()
    return f"flow run {flow.flow_run.name}"[:HOLDER_MAX] if flow and flow.flow_run else None


def if_missing(strict: bool) -> Literal["deny", "ignore"]:
    """Maps Prefect's `strict` to `if_missing`."""
    return "deny" if strict else "ignore"


def lease_of(seconds: float) -> float | None:
    """Treats Prefect's default of 300 s as unset, so that the limits' lease applies, or else one minute."""
    return None if seconds == PREFECT_LEASE else seconds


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
        prefix: str = "",
    ) -> None:
        listed = [names] if isinstance(names, str) else names
        self.keys = {key_of(prefix + name): name for name in listed}
        self._timeout = timeout
        self.remaining = timeout
        """The timeout of the acquisition."""
        self._labels = labels
        self._kind = kind
        self._client = sluice.client()

    @contextmanager
    def logging_in(self) -> Iterator[None]:
        """Converts the errors of the body's login, and deducts its duration from the timeout."""
        started = time.monotonic()
        try:
            yield
        except sluice.AcquireError as error:
            raise self._translated(error) from error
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

        try:
            with reporting(list(self.keys), log_wait):
                yield
        except sluice.AcquireError as error:
            raise self._translated(error) from error
        if has_waited:
            logger().info(f"Acquired concurrency slots on {names!r} after {time.monotonic() - started:.0f} s.")

    def _translated(self, error: sluice.AcquireError) -> Exception:
        """Converts an error to Prefect's exception, so that existing handlers keep working."""
        cause = error._reworded(ADVICE)
        # A timeout before the deadline means that `max_retries` was exhausted.
        if isinstance(error, TimeoutError) and self.remaining is not None and error.waited >= self.remaining:
            message = f"Attempt to acquire concurrency slots timed out after {self._timeout} second(s): {cause}"
            return self._kind.timeout_error(message)
        return self._kind.acquire_error(f"Unable to acquire concurrency slots on {list(self.keys.values())!r}: {cause}")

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
        known = _sizes.setdefault(self._client, {})
        keys = [*self.keys, *self._remapped_workers().values()]
        return [key for key in keys if key not in known or known[key][0] < time.monotonic() - SIZE_TTL]

    def _remapped_workers(self) -> dict[str, str]:
        """Returns the unchecked keys whose mapping changes what may be a worker's name, each with its family."""
        families = {}
        for key, name in self.keys.items():
            family, _, segment = key.rpartition(":")
            worker = name.rpartition(":")[2]
            if ":" in name and family and worker != segment and WORKER_NAME.fullmatch(worker):
                families[key] = family
        return {key: family for key, family in families.items() if key not in _checked_workers}

    def warn_about_remapped_workers(self) -> None:
        """Warns once per name that selects another worker than the pod label would. Needs the cached sizes."""
        for key, family in self._remapped_workers().items():
            _checked_workers.add(key)
            if _sizes[self._client][family][1] is not None:
                name = self.keys[key]
                logger().warning(
                    f"Concurrency limit {name!r} is mapped to {key!r}. If {family!r} has perWorker, that is a "
                    f"different worker; to share its slots and overrides, use sluice.concurrency({name!r})."
                )

    def to_create(self) -> list[str]:
        """Returns the missing limits whose creation has not failed recently. Needs the cached sizes."""
        attempts = _creation_attempts.setdefault(self._client, {})
        missing = [key for key in self.keys if _sizes[self._client][key][1] is None]
        return [key for key in missing if key not in attempts or attempts[key] < time.monotonic() - SIZE_TTL]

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
        _creation_attempts[self._client][key] = time.monotonic()
        # The size is read again after the acquisition.
        _sizes[self._client][key] = float("-inf"), None

    @contextmanager
    def caching_size(self, key: str) -> Iterator[list[sluice.Limit | None]]:
        """Caches the size of the limit that the body appends to the yielded list."""
        found: list[sluice.Limit | None] = []
        # Without permission to read limits, events are emitted without sizes.
        with suppress(sluice.AcquireError):
            yield found
        size = "unknown" if not found else str(found[0].slots) if found[0] else None
        _sizes[self._client][key] = time.monotonic(), size

    def existing(self) -> list[str]:
        """Returns the limits that exist."""
        return [key for key in self.keys if _sizes[self._client][key][1] is not None]

    def emit(
        self, phase: str, keys: Iterable[str], follows: Mapping[str, Event | None] | None = None
    ) -> dict[str, Event | None]:
        """Emits one Prefect event per limit, for Prefect's UI and automations."""
        ids = {key: f"{self._kind.events}.{limit_id(_names[key])}" for key in keys}
        emitted = {}
        for key, own in ids.items():
            role = {"prefect.resource.role": "concurrency-limit"}
            emitted[key] = emit_event(
                f"{self._kind.events}.{phase}",
                resource={
                    "prefect.resource.id": own,
                    "prefect.resource.name": self.keys[key],
                    **self._labels,
                    "limit": _sizes[self._client][key][1] or "unknown",
                },
                related=[RelatedResource({"prefect.resource.id": id, **role}) for id in ids.values() if id != own],
                follows=(follows or {}).get(key),
            )
        return emitted
