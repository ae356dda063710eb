"""The `sluice_limits` fixture: each test that uses it gets isolated limits and never contacts a cluster.

def test_report(sluice_limits):
    sluice_limits({"gpu": 2}, locks=["deploy"])
    report()  # acquires a slot with sluice.concurrency("gpu")

With `sluice_cluster = false` in the pytest configuration, a test that omits the fixture fails instead of acquiring
slots on a cluster.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Protocol

import pytest

import sluice

from . import _embedded
from ._limits import Spec


class SetLimits(Protocol):
    """Creates or updates this test's limits and locks, and returns its client."""

    def __call__(self, limits: Mapping[str, Spec] | None = None, locks: Iterable[str] = ()) -> sluice.Client: ...


def pytest_addoption(parser: pytest.Parser) -> None:
    """Registers the `sluice_cluster` option."""
    parser.addini("sluice_cluster", "whether tests may acquire slots on a cluster", type="bool", default=True)


def _fail_test() -> None:
    pytest.fail(
        "this test would acquire slots on a cluster; use the sluice_limits fixture, or run with -o sluice_cluster=true"
    )


def pytest_configure(config: pytest.Config) -> None:
    """Forbids cluster connections if `sluice_cluster` is false."""
    if not config.getini("sluice_cluster"):
        _embedded.forbid(_fail_test)


@pytest.fixture
def sluice_limits() -> Iterator[SetLimits]:
    """Provides in-process limits for one test."""
    with sluice.embedded() as client:

        def set_limits(limits: Mapping[str, Spec] | None = None, locks: Iterable[str] = ()) -> sluice.Client:
            client.define(limits, locks)
            return client

        yield set_limits
