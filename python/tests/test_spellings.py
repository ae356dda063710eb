"""Keys, rates and durations mean the same as in the CLI and in Rust, which are tested against the same table."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

import sluice
from sluice._limits import spec

TABLE = json.loads((Path(__file__).parents[2] / "tests/data/cases/spellings.json").read_text(encoding="utf-8"))


def granted(request: sluice.Request | sluice.Lock) -> dict[str, int]:
    with request as slots:
        return {grant.key: grant.slots for grant in slots.grants}


def rate(text: str, expected: Any) -> None:
    spec(text)
    parsed = sluice.Rate.parse(text)
    # A limit stores some rates rounded down.
    assert parsed.slots / parsed.per == pytest.approx(expected[0] / expected[1], rel=1e-4)


def duration(text: str, expected: Any) -> None:
    request = sluice.concurrency("warehouse", timeout=text)
    if expected < 1000:
        with sluice.concurrency("warehouse=4"), pytest.raises(sluice.AcquireTimeout) as raised:
            request.acquire()
        assert raised.value.waited >= expected / 1000


def limits(text: str, expected: Any) -> None:
    if expected and any("/" in key for key in expected):
        # Embedded limits have no other namespace.
        assert repr(sluice.concurrency(text)) == f"<sluice.Request {text}>"
        return
    assert granted(sluice.concurrency(text)) == granted(sluice.concurrency([text])) == expected


def locks(text: str, expected: Any) -> None:
    assert sluice.concurrency(lock=text)._locks == list(expected or [text])
    if expected and any("/" in key for key in expected):
        return
    with sluice.lock(text):
        for key, mode in expected.items():
            reader = sluice.lock(key, shared=True)
            assert reader.acquire(blocking=False) == (mode == "Shared")
            if mode == "Shared":
                reader.release()


def held(key: str) -> int | None:
    found = sluice.look(key)
    return found.held if found else None


def on_demand(text: str, expected: Any) -> None:
    assert list(granted(sluice.lock(text, create=True))) == [expected]
    manager = sluice.client().locks
    with sluice.lock(text, create=True):
        assert not manager.acquire(text, "run-7", timeout=0)
        for key in (f"lock/{text}", f"lock/{expected}"):
            assert held(key) == 1
    assert manager.acquire(text, "run-7", timeout=10)
    assert sluice.lock(text, create=True).locked()
    assert manager.release(text, "run-7")


def on_demand_references(text: str, expected: Any) -> None:
    existing = [key for key in expected if key.removeprefix("embedded/") in ("deploy", "schema")]
    if not existing:
        with sluice.lock(text, create=True):
            assert held(text) == 1
        return
    with pytest.raises(ValueError, match=f"existing lock {existing[0]};"):
        sluice.lock(text, create=True).acquire()
    with pytest.raises(ValueError, match=f"existing lock {existing[0]};"):
        sluice.client().locks.acquire(text, "run-7")


CHECKS: dict[str, Callable[[str, Any], None]] = {
    "rates": rate,
    "durations": duration,
    "limits": limits,
    "locks": locks,
    "onDemand": on_demand,
    "onDemandReferences": on_demand_references,
}


@pytest.mark.parametrize(("kind", "text", "expected"), [(kind, *row) for kind, rows in TABLE.items() for row in rows])
def test_spelling_matches_the_shared_table(kind: str, text: str, expected: Any) -> None:
    with sluice.embedded({"warehouse": 4, "gpu:*": 2}, ["deploy", "schema"]):
        if expected is None:
            with pytest.raises(ValueError, match="invalid"):
                CHECKS[kind](text, expected)
        else:
            CHECKS[kind](text, expected)
