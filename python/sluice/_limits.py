"""Value types for limits: specs for creating them, and snapshots of their state."""

import json
import math
from collections.abc import Mapping, Sequence
from fractions import Fraction
from typing import Any, NamedTuple
from uuid import NAMESPACE_URL, UUID, uuid5

from ._sluice import _rate, _rate_spec, _warn

_LONGEST_PERIOD = 86400
"""The largest `decay.perSeconds` that a limit can have."""


def uid(key: str) -> UUID:
    """Returns a UUID derived from the key, which is stable across processes and when the limit is recreated."""
    return uuid5(NAMESPACE_URL, f"sluice.dev/limits/{key}")


class Rate(NamedTuple):
    """A rate limit: `Rate(5, per=1)` refills five slots per second, with a burst of five."""

    slots: int
    per: float = 1.0

    @classmethod
    def parse(cls, text: str) -> Rate:
        """Parses a refill rate as the CLI does, such as `5/s` or `100/minute`. The burst is its number, rounded up."""
        return cls(*_rate(text))


class Grant(NamedTuple):
    """The held slots of one limit or lock."""

    key: str
    slots: int
    """0 for a lock."""
    token: int
    """The fencing token, which is greater than that of every earlier holder of the same slot."""
    namespace: str
    is_lock: bool

    @property
    def uid(self) -> UUID:
        """See `Limit.uid`."""
        return uid(self.key)


class Limit(NamedTuple):
    """A snapshot of a limit or lock."""

    key: str
    slots: int | None
    """`None` for a lock."""
    held: int
    coming_back: int
    """The number of used slots of a rate limit that have yet to refill."""
    waiting: int
    """The number of waiting requests."""
    holders: tuple[str, ...]
    """The current holders, by their descriptions where those are readable."""
    idle: str
    """Why nothing is granted, such as `is paused`. Empty in normal operation."""
    decay: tuple[int, int] | None = None
    """The refill rate of a rate limit: `(1, 10)` is one slot every 10 seconds."""

    @property
    def uid(self) -> UUID:
        """A UUID derived from the key. `sluice.prefect` uses it in events."""
        return uid(self.key)


type Spec = int | str | Rate | Limit | Sequence[str] | Mapping[str, Any]
"""A limit: a number of slots, a rate such as `"5/s"`, slot names such as `["amber", "birch"]` or `["0..3"]`, the `spec`
of a ConcurrencyLimit, or the slots and rate in a result of `look`."""


def spec(what: Spec) -> str:
    """Returns the `spec` of a ConcurrencyLimit as JSON."""
    if isinstance(what, str):
        return _rate_spec(what)
    if isinstance(what, Limit):
        decay = what.decay and {"slots": what.decay[0], "perSeconds": what.decay[1]}
        return json.dumps({"slots": what.slots, **({"decay": decay} if decay else {})})
    if isinstance(what, Rate):
        return json.dumps({"slots": _whole(what.slots), "decay": _decay(what)})
    if isinstance(what, Mapping):
        return json.dumps(dict(what))
    if isinstance(what, Sequence):
        if not all(isinstance(name, str) for name in what):
            raise ValueError(f"invalid slot names {what!r}: expected strings, such as ['0', '1'] or ['0..3']")
        return json.dumps({"slotNames": list(what)})
    return json.dumps({"slots": _whole(what)})


def _whole(slots: float) -> int:
    """Returns a number of slots as an integer, and rejects a fraction."""
    if not math.isfinite(slots) or slots != int(slots):
        raise ValueError(
            f"invalid number of slots {slots!r}: expected a whole number; for a rate, use a string such as '1/2s'"
        )
    return int(slots)


def _decay(rate: Rate) -> dict[str, int]:
    """Returns a rate as whole slots in whole seconds."""
    if rate.slots < 1 or not 0 < rate.per <= rate.slots * _LONGEST_PERIOD:
        raise ValueError(
            f"invalid rate {rate}: expected at least one slot, a positive period, and one slot a day or more"
        )
    exact = Fraction(rate.slots) / Fraction(rate.per)
    nearest = exact.limit_denominator(_LONGEST_PERIOD)
    # The tolerance covers only the error of a float such as 0.1.
    if not math.isclose(nearest, exact, rel_tol=1e-12):
        _warn(
            f"{rate} is rounded to {nearest.numerator}/{nearest.denominator}s; use a period of 1 to 86400 whole seconds"
        )
    return {"slots": nearest.numerator, "perSeconds": nearest.denominator}
