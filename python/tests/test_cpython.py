"""CPython's own tests of `threading.Lock` and `threading.Condition`, run against `sluice.lock`."""

import importlib
import itertools
import os
import threading
import unittest
from types import ModuleType
from typing import Any

import pytest

import sluice


def import_lock_tests() -> ModuleType:
    """Imports `test.lock_tests`, from the copy that `tests/run` installs if the interpreter has none."""
    try:
        if tools := os.environ.get("SLUICE_TEST_TOOLS"):
            importlib.import_module("test").__path__.append(tools)
        return importlib.import_module("test.lock_tests")
    except ImportError as error:
        pytest.fail(f"cannot import CPython's test.lock_tests: {error}; run tests/run once", pytrace=False)


lock_tests = import_lock_tests()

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
def test_lock_passes_the_cpython_suite(name: str) -> None:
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
