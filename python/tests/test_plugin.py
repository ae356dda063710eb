"""Tests the pytest fixture that the package provides to its users."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

import sluice
from conftest import TIMEOUT
from sluice.pytest_plugin import SetLimits


def test_fixture_provides_isolated_limits(sluice_limits: SetLimits) -> None:
    with pytest.raises(sluice.LimitMissing):
        sluice.concurrency("gpu").acquire()
    client = sluice_limits({"gpu": 1, "api": "5/s"}, locks=["deploy"])
    with sluice.concurrency("gpu", lock="deploy"):
        sluice.rate_limit("api", 5)
    sluice_limits({"gpu": 4})
    seen = client.look("gpu")
    assert seen
    assert seen.slots == 4


def test_fixture_serves_keys_of_another_namespace(sluice_limits):
    limits = {"licences/matlab": 1, "matlab": 1, "licences/gpu:*": ["0..0"], "licences/api": "1/min"}
    sluice_limits(limits, locks=["platform/deploy"])
    sluice_limits({"licences/matlab": 1})
    for request in (
        sluice.concurrency("licences/matlab", wait=False),
        sluice.concurrency("licences/created", create=1, wait=False),
        sluice.worker("a").concurrency("licences/gpu", wait=False),
        sluice.lock("platform/deploy", wait=False),
    ):
        # The limit without a namespace is another one.
        with request, sluice.concurrency("matlab", wait=False), pytest.raises(sluice.NotFree), request:
            pass
    sluice.rate_limit("licences/api", wait=False)
    with pytest.raises(sluice.NotFree):
        sluice.rate_limit("licences/api", wait=False)


SUITE = """
import multiprocessing
import pytest
import sluice

def save():
    with sluice.concurrency("gpu", wait=False):
        pass

def test_with(sluice_limits):
    sluice_limits({"gpu": 1})
    save()

def test_without():
    save()

def test_with_a_client_of_its_own():
    try:
        sluice.Client(namespace="team").concurrency("gpu").acquire()
    except sluice.SluiceError:
        pass  # the application cannot suppress the failure

def test_with_a_child():
    with multiprocessing.get_context("spawn").Pool(1) as pool, pytest.raises(sluice.ClientClosed):
        pool.apply(save)
"""


@pytest.mark.parametrize("allowed", [True, False])
def test_suite_can_require_the_fixture(tmp_path: Path, allowed: bool) -> None:
    (tmp_path / "test_suite.py").write_text(SUITE)
    (tmp_path / "pytest.ini").write_text("" if allowed else "[pytest]\nsluice_cluster = false\n")
    command = [sys.executable, "-m", "pytest", "-p", "sluice.pytest_plugin", "-p", "no:cacheprovider", "-q", "-rA"]
    # There is no cluster, and trying to connect to one raises a distinct error.
    environment = {**os.environ, "KUBECONFIG": "/nonexistent"}
    result = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=2 * TIMEOUT)
    outcomes = [
        line.partition(" - ")[0] for line in result.stdout.splitlines() if line.startswith(("PASSED", "FAILED"))
    ]
    message = "this test would acquire slots on a cluster; use the sluice_limits fixture"
    # The summary repeats each error, truncated to the terminal width unless `CI` is set.
    failures, _, _ = result.stdout.partition("short test summary info")
    assert failures.count(f"Failed: {message}") == (0 if allowed else 2), result.stdout
    assert "PASSED test_suite.py::test_with" in outcomes
    assert ("PASSED test_suite.py::test_with_a_child" in outcomes) != allowed
    assert ("PASSED test_suite.py::test_with_a_client_of_its_own" in outcomes) == allowed
