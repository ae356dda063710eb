"""Limits as Python has them: what embedded ones are made of, and what is to be seen of any."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Mapping
from fractions import Fraction
from typing import Any, NamedTuple, TypeAlias
from uuid import NAMESPACE_URL, UUID, uuid5

from ._sluice import _warn

_UNITS = {"s": 1, "min": 60, "h": 3600, "d": 86400}
_LONGEST_PERIOD = 86400
"""The largest `decay.perSeconds` that a limit can have."""


def uid(key: str) -> UUID:
    """An id that follows from the key, so that it is the same in every process, and after a limit was made anew."""
    return uuid5(NAMESPACE_URL, f"sluice.dev/limits/{key}")


class Rate(NamedTuple):
    """Slots that come back with time: `Rate(5, per=1)` is five a second, and at most five at once."""

    slots: int
    per: float = 1.0

    @classmethod
    def parse(cls, text: str) -> Rate:
        """Reads `5/s`, `300/min`, `10/15s`."""
        found = re.fullmatch(r"(\d+)\s*/\s*(\d*)\s*(s|min|h|d)", text.strip())
        if not found:
            raise ValueError(f"invalid rate {text!r}: expected a value such as 5/s, 300/min or 10/15s")
        return cls(int(found[1]), per=float(int(found[2] or 1) * _UNITS[found[3]]))


class Grant(NamedTuple):
    """What is held of one limit or lock."""

    key: str
    slots: int
    """0 for a lock."""
    token: int
    """The fencing token: higher than that of every earlier holder of the same slot."""
    namespace: str
    is_lock: bool

    @property
    def uid(self) -> UUID:
        """As `Limit.uid`."""
        return uid(self.key)


class Limit(NamedTuple):
    """What there is to be seen of a limit or lock."""

    key: str
    slots: int | None
    """`None` for a lock."""
    held: int
    coming_back: int
    """Slots of a rate that were used and come back with time."""
    waiting: int
    """How many requests wait."""
    holders: tuple[str, ...]
    """Who holds, in their own words where those can be read."""
    idle: str
    """Why it grants nothing, as in `is paused`; empty if it grants."""
    decay: tuple[int, int] | None = None
    """Of a rate: `(1, 10)` if one slot comes back every 10 seconds."""

    @property
    def uid(self) -> UUID:
        """An id that follows from the key. Events of `sluice.prefect` have it."""
        return uid(self.key)


Spec: TypeAlias = int | str | Rate | Limit | Mapping[str, Any]
"""A limit: a number of slots, a rate such as `"5/s"`, the `spec` of a ConcurrencyLimit, or what `look` has shown."""


def in_a_minute(what: Spec) -> int | None:
    """The slots of a text with a period of one minute, as in `500/min` and `500/60s`; `None` for everything else."""
    rate = Rate.parse(what) if isinstance(what, str) else None
    return rate.slots if rate and rate.per == 60 else None


def spec(what: Spec) -> str:
    """The `spec` of a ConcurrencyLimit, as JSON."""
    if isinstance(what, str):
        what = Rate.parse(what)
    if isinstance(what, Limit):
        decay = what.decay and {"slots": what.decay[0], "perSeconds": what.decay[1]}
        return json.dumps({"slots": what.slots, **({"decay": decay} if decay else {})})
    if isinstance(what, Rate):
        return json.dumps({"slots": _whole(what.slots), "decay": _decay(what)})
    if isinstance(what, Mapping):
        return json.dumps(dict(what))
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
