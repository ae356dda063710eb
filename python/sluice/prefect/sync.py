"""A drop-in replacement for `prefect.concurrency.sync`."""

from __future__ import annotations

from collections.abc import Generator
from contextlib import nullcontext
from typing import TYPE_CHECKING

import sluice

from ._block import guarded, warn_if_collected
from ._common import Call, holder_of, if_missing, stops_on_loss, with_current_signature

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
    strict: bool | None = None,
    holder: ConcurrencyLeaseHolder | None = None,
    raise_on_lease_renewal_failure: bool | None = None,
    *,
    create_if_missing: bool | None = None,
) -> Generator[sluice.Slots | None]:
    """Holds slots of the named limits while the body runs.

    A missing limit raises, and lost slots stop the body. `strict=False` only logs both, as Prefect does by default.
    """
    if not names:
        yield None
        return
    call = Call(names, timeout_seconds, {"slots-acquired": str(occupy)})
    resolve(call, lease_duration)
    if create_if_missing:
        create_missing(call, occupy, is_rate=False)
    request = sluice.concurrency(
        list(call.keys),
        occupy,
        timeout=call.remaining,
        max_retries=max_retries,
        lease=call.lease(lease_duration),
        if_missing=if_missing(strict, create_if_missing),
        holder=holder_of(holder),
    )
    fails = stops_on_loss(strict, raise_on_lease_renewal_failure)
    with held(call, request, fails=fails) as slots:
        yield slots


@guarded
def held(call: Call, request: sluice.Request, *, fails: bool) -> Generator[sluice.Slots]:
    """Holds slots while the body runs. Losing them raises if `fails` is set, or else logs a warning."""
    slots: sluice.Slots | None = None
    keys: list[str] = []
    events: dict[str, Event | None] = {}
    try:
        with call.acquiring():
            slots = request.acquire()
        slots._open()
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
    strict: bool | None = None,
    *,
    create_if_missing: bool | None = None,
) -> None:
    """Takes slots from the named rate limits, blocking until they are available."""
    if not names:
        return
    call = Call(names, timeout_seconds, {"slots-acquired": str(occupy)})
    resolve(call, None)
    if create_if_missing:
        create_missing(call, occupy, is_rate=True)
    with call.acquiring():
        sluice.rate_limit(
            list(call.keys),
            occupy,
            timeout=call.remaining,
            if_missing=if_missing(strict, create_if_missing),
            holder=holder_of(None),
        )
    load_sizes(call)
    existing = call.existing()
    call.log_missing(key for key in call.keys if key not in existing)
    call.emit("acquired", existing)


def resolve(call: Call, lease_duration: float | None) -> None:
    """Determines the keys, after reading the limits on which they or the lease depend."""
    client = sluice.client()
    for key, within in call.stale_terms(lease_duration):
        with call.preparing():
            client._log_in(call.remaining).wait()
            with call.caching_terms(key) as terms:
                terms.record(*terms.read(client, key, within).wait())
    call.resolve_keys()


def load_sizes(call: Call) -> None:
    """Loads the limit sizes that events include."""
    for key in call.uncached():
        with call.caching_size(key) as found:
            found.append(sluice.client()._look([key], False).wait()[0])


def create_missing(call: Call, occupy: int, *, is_rate: bool) -> None:
    """Implements Prefect 3.0's `create_if_missing`."""
    with call.preparing():
        sluice.client()._log_in(call.remaining).wait()
    load_sizes(call)
    for key in call.to_create():
        with call.acquiring():
            call.create(key, occupy, is_rate=is_rate)
