"""CPython's own tests of `threading.Lock` and `threading.Condition`, run against `sluice.lock`."""

from __future__ import annotations

import itertools
import threading
import unittest
from typing import Any

import pytest

import sluice

lock_tests = pytest.importorskip(
    "test.lock_tests",
    reason="NOT TESTED: sluice.lock against CPython's test.lock_tests, which this interpreter lacks; "
    "install it (Debian and Ubuntu: libpython3-testsuite), or set PYTHON to another interpreter",
)

INAPPLICABLE = {
    # CPython's internals.
    "LockTests.test_repr",
    "LockTests.test_locked_repr",
    "LockTests.test_at_fork_reinit",
    # Re-entrancy.
    "ConditionTests.test_acquire",
}
NAMES = [
    f"{suite}.{name}"
    for suite in ("LockTests", "ConditionTests")
    for name in unittest.defaultTestLoader.getTestCaseNames(getattr(lock_tests, suite))
]


@pytest.mark.parametrize("name", [name for name in NAMES if name not in INAPPLICABLE])
def test_a_lock_passes(name: str) -> None:
    client, numbers = sluice.embedded(), itertools.count()

    def new_lock() -> Any:
        key = f"lock-{next(numbers)}"
        client.define(locks=[key])
        return client.lock(key)

    suite, _, method = name.partition(".")
    case = getattr(lock_tests, suite)(method)
    case.locktype = new_lock
    case.condtype = lambda: threading.Condition(new_lock())
    case.debug()
