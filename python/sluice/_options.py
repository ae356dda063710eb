"""Types and validation for the keyword arguments of requests. docs/scripts.md describes each option."""

import difflib
from collections.abc import Iterable, Mapping
from datetime import timedelta
from typing import Any, Literal, TypedDict, cast

from ._limits import Spec
from ._sluice import _warn

type Names = str | Iterable[str] | Mapping[str, int] | None
"""`"gpu"`, `"gpu=2"`, `["gpu", "db"]` or `{"gpu": 2, "db": 1}`. `None` or an empty value requests nothing."""

type Time = float | timedelta | str
"""Seconds, a timedelta, or a string as in the CLI, such as `"1h30m"`."""


class Common(TypedDict, total=False):
    """Options of every request."""

    timeout: Time | None
    wait: bool
    max_retries: int | None
    if_missing: Literal["deny", "wait", "ignore"]
    if_unavailable: Literal["fail", "proceed"] | None
    holder: str | None
    priority: int | None


class Taking(Common, total=False):
    """Options of a rate limit request, which holds nothing."""

    create: Spec | None


class Holding(Common, total=False):
    """Options of a request that holds slots or locks."""

    lease: Time | None
    max_hold: Time | None
    id: str | None
    only_latest: str | None
    own_claim: bool
    on_loss: Literal["stop", "continue"]


class Options(Holding, total=False):
    """Options of `concurrency()`."""

    lock: str | Iterable[str]
    shared: str | Iterable[str]
    create: Spec | None
    create_lock: bool


_SYNONYMS = {"n": "occupy", "slots": "occupy", "weight": "occupy", "blocking": "wait", "lease_duration": "lease"}
"""Options that other interfaces name differently."""


_OF_CONCURRENCY = frozenset([*Options.__annotations__, "occupy"])


def unknown(name: str, call: str = "concurrency", known: Iterable[str] = _OF_CONCURRENCY) -> str:
    """Returns the message for an unknown keyword, suggesting the closest match."""
    near = difflib.get_close_matches(_SYNONYMS.get(name, name), list(known), n=1)
    hint = f". Did you mean '{near[0]}'?" if near else ""
    return f"{call}() got an unexpected keyword argument '{name}'{hint}"


def warn_if_unknown(name: str) -> None:
    """Warns about an unknown keyword whose value is `None`."""
    if name not in Options.__annotations__ and name != "_worker":
        _warn(unknown(name))


def for_lock(options: Holding) -> Holding:
    """Returns the options of `lock()`. Reports an unknown one here, because `concurrency()` would name itself."""
    if _OF_CONCURRENCY.issuperset(options):
        return options
    for name, value in options.items():
        if name not in _OF_CONCURRENCY:
            _reject(unknown(name, "lock", [*Holding.__annotations__, "shared", "create"]), value)
    return cast(Holding, {name: value for name, value in options.items() if name in _OF_CONCURRENCY})


def _reject(message: str, value: object) -> None:
    """Raises for an unknown option. Only warns if its value is `None`, because the request is then unaffected."""
    if value is not None:
        raise TypeError(message)
    _warn(message)


def whole(slots: int) -> int:
    """Returns a number of slots, and rejects a float, which is typical of an estimate."""
    if isinstance(slots, float):
        raise TypeError(f"invalid number of slots {slots}: expected an integer; round it up with math.ceil()")
    return slots


def for_rate(occupy: int, options: Taking) -> tuple[int, Common]:
    """Returns the number of slots and the options of `rate_limit()`, which holds nothing and so supports fewer."""
    common: dict[str, Any] = {}
    for name, value in options.items():
        if name in Common.__annotations__ or name == "create":
            common[name] = value
        elif name in ("lock", "shared") and value:
            raise TypeError(f"rate_limit() cannot take {name}={value!r}: it holds nothing; use concurrency()")
        elif name in Options.__annotations__:
            if value:
                _warn(f"{name} is ignored because rate_limit() does not support it; remove it, or use concurrency()")
        else:
            _reject(unknown(name, "rate_limit", [*Taking.__annotations__, "occupy"]), value)
    return whole(occupy), cast(Common, common)
