"""What the sync and the async functions share: names, holders, errors, words and events of Prefect."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Literal, NamedTuple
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

if TYPE_CHECKING:
    from logging import Logger, LoggerAdapter
    from typing import Any

    from prefect.client.schemas.objects import ConcurrencyLeaseHolder

PREFECT_LEASE = 300
HOLDER_MAX = 256
"""Longest text that a claim says of its holder."""
FRESH = 60.0
"""For so many seconds the size of a limit is remembered, for events."""

_names: dict[str, str] = {}
_sizes: WeakKeyDictionary[sluice.Client, dict[str, tuple[float, str | None]]] = WeakKeyDictionary()


def key_of(name: str) -> str:
    """The key of the limit that has this name in Prefect: `My DB_writes` is `my-db-writes`.

    Two names that would be one key are an error, never one limit.
    """
    namespace, slash, plain = name.rpartition("/")
    like = _key_like(plain)
    if like is None:
        raise ConcurrencySlotAcquisitionError(f"no limit can have the name {name!r}: it has no letter or digit")
    key = namespace + slash + like
    known = _names.setdefault(key, name)
    if known != name:
        raise ConcurrencySlotAcquisitionError(f"limits {known!r} and {name!r} would both be {key!r}: rename one")
    return key


def limit_id(name: str) -> UUID:
    """The id that a limit has in Prefect's events, for automations that look for it."""
    return uid(key_of(name))


def holder_of(holder: ConcurrencyLeaseHolder | None) -> str | None:
    """What people see in `sluice holders`: the given holder, else the run that this is called in."""
    if holder is not None:
        return f"{holder.type} {holder.id}"[:HOLDER_MAX]
    if task := TaskRunContext.get():
        return f"task run {task.task_run.name}"[:HOLDER_MAX]
    flow = FlowRunContext.get()
    return f"flow run {flow.flow_run.name}"[:HOLDER_MAX] if flow and flow.flow_run else None


def if_missing(strict: bool) -> Literal["deny", "ignore"]:
    """What a limit means that does not exist."""
    return "deny" if strict else "ignore"


def lease_of(seconds: float) -> float | None:
    """300 s is Prefect's default, and says nothing: then the lease is as the limits say, or a minute."""
    return None if seconds == PREFECT_LEASE else seconds


def logger() -> Logger | LoggerAdapter[Any]:
    """That of the run, else Prefect's."""
    try:
        of_run: Logger | LoggerAdapter[Any] = get_run_logger()
    except Exception:
        of_run = get_logger("concurrency")
    return of_run


class Kind(NamedTuple):
    """How one generation of Prefect's functions speaks."""

    events: str
    late: type[Exception]
    refused: type[Exception]


V2 = Kind("prefect.concurrency-limit", AcquireConcurrencySlotTimeoutError, ConcurrencySlotAcquisitionError)


class Asked:
    """What one call of Prefect's functions asks for."""

    def __init__(
        self,
        names: str | Iterable[str],
        timeout: float | None,
        labels: Mapping[str, str],
        kind: Kind = V2,
        prefix: str = "",
    ) -> None:
        listed = [names] if isinstance(names, str) else names
        self.keys = {key_of(prefix + name): name for name in listed}
        self._timeout = timeout
        self._labels = labels
        self._kind = kind
        self._client = sluice.client()

    def translated(self, error: sluice.AcquireError) -> Exception:
        """Prefect's own error, so that what catches it goes on to do so."""
        # Else `max_retries` has ended it.
        if isinstance(error, TimeoutError) and self._timeout is not None and error.waited >= self._timeout:
            late = f"Attempt to acquire concurrency slots timed out after {self._timeout} second(s): {error}"
            return self._kind.late(late)
        return self._kind.refused(f"Unable to acquire concurrency slots on {list(self.keys.values())!r}: {error}")

    def say_missing(self, missing: Iterable[str]) -> None:
        """Says in the run's log that it goes on without some limits."""
        if names := [self.keys[key] for key in missing]:
            logger().warning(f"Concurrency limits {names!r} do not exist - skipping acquisition.")

    def end(self, slots: sluice.Slots) -> None:
        """Gives back what is held still. What was lost is a warning: the body has gone on without it."""
        is_lost = slots.state == "lost"
        slots._end()
        if is_lost:
            logger().warning("The slots were lost while they were in use: the limit may have been exceeded.")

    def unknown(self) -> list[str]:
        """Limits whose size has to be looked up for events."""
        known = _sizes.setdefault(self._client, {})
        return [key for key in self.keys if key not in known or known[key][0] < time.monotonic() - FRESH]

    @contextmanager
    def remembering(self, key: str) -> Iterator[list[sluice.Limit | None]]:
        """Remembers what the body finds of a limit."""
        found: list[sluice.Limit | None] = []
        # Who may not read limits has events without their sizes.
        with suppress(sluice.AcquireError):
            yield found
        size = "unknown" if not found else str(found[0].slots) if found[0] else None
        _sizes[self._client][key] = time.monotonic(), size

    def there(self) -> list[str]:
        """Limits that exist."""
        return [key for key in self.keys if _sizes[self._client][key][1] is not None]

    def emit(
        self, phase: str, keys: Iterable[str], follows: Mapping[str, Event | None] | None = None
    ) -> dict[str, Event | None]:
        """The events of Prefect, one for each limit, so that its page and its automations see them."""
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
