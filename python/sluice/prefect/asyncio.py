"""A drop-in replacement for `prefect.concurrency.asyncio`."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager, nullcontext
from typing import TYPE_CHECKING

from prefect.concurrency.asyncio import AcquireConcurrencySlotTimeoutError, ConcurrencySlotAcquisitionError

import sluice
from sluice._aio import settled

from ._block import warn_if_collected
from ._common import Call, holder_of, if_missing, stops_on_loss, with_current_signature

if TYPE_CHECKING:
    from prefect.client.schemas.objects import ConcurrencyLeaseHolder
    from prefect.events import Event

__all__ = ["AcquireConcurrencySlotTimeoutError", "ConcurrencySlotAcquisitionError", "concurrency", "rate_limit"]


@asynccontextmanager
@with_current_signature
async def concurrency(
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
) -> AsyncGenerator[sluice.Slots | None]:
    """Holds slots of the named limits while the body runs.

    A missing limit raises, and lost slots stop the body. `strict=False` only logs both, as Prefect does by default.
    """
    if not names:
        yield None
        return
    call = Call(names, timeout_seconds, {"slots-acquired": str(occupy)})
    await resolve(call, lease_duration)
    if create_if_missing:
        await create_missing(call, occupy, is_rate=False)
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
    async with held(call, request, fails=fails) as slots:
        yield slots


@asynccontextmanager
async def held(call: Call, request: sluice.Request, *, fails: bool) -> AsyncGenerator[sluice.Slots]:
    """Holds slots while the body runs. Losing them cancels the body if `fails` is set, or else logs a warning."""
    slots: sluice.Slots | None = None
    keys: list[str] = []
    events: dict[str, Event | None] = {}
    try:
        with call.acquiring():
            slots = await request.aacquire()
        slots._open()
        call.log_missing(slots.missing)
        await load_sizes(call)
        keys = [key for key in call.keys if key not in slots.missing]
        events = call.emit("acquired", keys)
        async with slots if fails else nullcontext():
            try:
                yield slots
            except GeneratorExit as error:
                warn_if_collected(slots, error)
                raise
    finally:
        if slots is not None:
            call.end(slots)
            call.emit("released", keys, events)


@with_current_signature
async def rate_limit(
    names: str | list[str],
    occupy: int = 1,
    timeout_seconds: float | None = None,
    strict: bool | None = None,
    *,
    create_if_missing: bool | None = None,
) -> None:
    """Takes slots from the named rate limits, waiting until they are available."""
    if not names:
        return
    call = Call(names, timeout_seconds, {"slots-acquired": str(occupy)})
    await resolve(call, None)
    if create_if_missing:
        await create_missing(call, occupy, is_rate=True)
    holder = holder_of(None)
    with call.acquiring():
        await sluice.arate_limit(
            list(call.keys),
            occupy,
            timeout=call.remaining,
            if_missing=if_missing(strict, create_if_missing),
            holder=holder,
        )
    await load_sizes(call)
    existing = call.existing()
    call.log_missing(key for key in call.keys if key not in existing)
    call.emit("acquired", existing)


async def resolve(call: Call, lease_duration: float | None) -> None:
    """Determines the keys, after reading the limits on which they or the lease depend."""
    client = sluice.client()
    for key, within in call.stale_terms(lease_duration):
        with call.preparing():
            await settled(client._log_in(call.remaining))
            with call.caching_terms(key) as terms:
                terms.record(*await settled(terms.read(client, key, within)))
    call.resolve_keys()


async def load_sizes(call: Call) -> None:
    """Loads the limit sizes that events include."""
    for key in call.uncached():
        with call.caching_size(key) as found:
            found.append((await settled(sluice.client()._look([key], False)))[0])


async def create_missing(call: Call, occupy: int, *, is_rate: bool) -> None:
    """Implements Prefect 3.0's `create_if_missing`."""
    with call.preparing():
        await settled(sluice.client()._log_in(call.remaining))
    await load_sizes(call)
    for key in call.to_create():
        with call.acquiring():
            await asyncio.to_thread(call.create, key, occupy, is_rate=is_rate)
