"""A drop-in replacement for `prefect.concurrency.sync`."""

from __future__ import annotations

from collections.abc import Generator
from contextlib import nullcontext
from typing import TYPE_CHECKING

import sluice

from ._block import guarded, warn_if_collected
from ._common import Call, holder_of, if_missing, lease_of, with_current_signature

if TYPE_CHECKING:
    from prefect.client.schemas.objects import ConcurrencyLeaseHolder
    from prefect.events import Event

__all__ = ["concurrency", "rate_limit"]


@guarded
@with_current_signature
def concurrency(
    names: str | list[str],
    occupy: int = 1,
    timeout_seconds: float | None = None,
    max_retries: int | None = None,
    lease_duration: float = 300,
    strict: bool = False,
    holder: ConcurrencyLeaseHolder | None = None,
    raise_on_lease_renewal_failure: bool | None = None,
    *,
    create_if_missing: bool | None = None,
) -> Generator[sluice.Slots | None, None, None]:
    """Holds slots of the named limits while the body runs."""
    if not names:
        yield None
        return
    call = Call(names, timeout_seconds, {"slots-acquired": str(occupy)})
    if create_if_missing:
        create_missing(call, occupy, is_rate=False)
    request = sluice.concurrency(
        list(call.keys),
        occupy,
        timeout=call.remaining,
        max_retries=max_retries,
        lease=lease_of(lease_duration),
        if_missing=if_missing(strict),
        holder=holder_of(holder),
    )
    fails = strict if raise_on_lease_renewal_failure is None else raise_on_lease_renewal_failure
    with held(call, request, fails=fails) as slots:
        yield slots


@guarded
def held(call: Call, request: sluice.Request, *, fails: bool) -> Generator[sluice.Slots, None, None]:
    """Holds slots while the body runs. Losing them raises on exit if `fails` is set, or else logs a warning."""
    slots: sluice.Slots | None = None
    keys: list[str] = []
    events: dict[str, Event | None] = {}
    try:
        with call.acquiring():
            slots = request.acquire()
        call.log_missing(slots.missing)
        load_sizes(call)
        keys = [key for key in call.keys if key not in slots.missing]
        events = call.emit("acquired", keys)
        with slots if fails else nullcontext():
            try:
                yield slots
            except GeneratorExit as error:
                warn_if_collected(slots, error)
                raise
    finally:
        if slots is not None:
            call.end(slots, may_block=True)
            call.emit("released", keys, events)


@with_current_signature
def rate_limit(
    names: str | list[str],
    occupy: int = 1,
    timeout_seconds: float | None = None,
    strict: bool = False,
    *,
    create_if_missing: bool | None = None,
) -> None:
    """Takes slots from the named rate limits, blocking until they are available."""
    if not names:
        return
    call = Call(names, timeout_seconds, {"slots-acquired": str(occupy)})
    if create_if_missing:
        create_missing(call, occupy, is_rate=True)
    with call.acquiring():
        sluice.rate_limit(
            list(call.keys), occupy, timeout=call.remaining, if_missing=if_missing(strict), holder=holder_of(None)
        )
    load_sizes(call)
    existing = call.existing()
    call.log_missing(key for key in call.keys if key not in existing)
    call.emit("acquired", existing)


def load_sizes(call: Call) -> None:
    """Loads the limit sizes that events include."""
    for key in call.uncached():
        with call.caching_size(key) as found:
            found.append(sluice.client()._look([key], False).wait()[0])
    call.warn_about_remapped_workers()


def create_missing(call: Call, occupy: int, *, is_rate: bool) -> None:
    """Implements Prefect 3.0's `create_if_missing`."""
    with call.logging_in():
        sluice.client()._log_in(call.remaining).wait()
    load_sizes(call)
    for key in call.to_create():
        with call.acquiring():
            call.create(key, occupy, is_rate=is_rate)
