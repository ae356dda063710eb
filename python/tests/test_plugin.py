"""Tests the pytest fixture that the package provides to its users."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

import sluice
from conftest import SOON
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
        pass  # no program hides it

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
    ended = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=2 * SOON)
    told = [line.partition(" - ")[0] for line in ended.stdout.splitlines() if line.startswith(("PASSED", "FAILED"))]
    refused = "this test would acquire slots on a cluster; use the sluice_limits fixture"
    # The summary repeats each error, truncated to the terminal width unless `CI` is set.
    failures, _, _ = ended.stdout.partition("short test summary info")
    assert failures.count(f"Failed: {refused}") == (0 if allowed else 2), ended.stdout
    assert "PASSED test_suite.py::test_with" in told
    assert ("PASSED test_suite.py::test_with_a_child" in told) != allowed
    assert ("PASSED test_suite.py::test_with_a_client_of_its_own" in told) == allowed


def test_limit_can_be_copied_to_another_client() -> None:
    here, there = sluice.embedded({"api": sluice.Rate(1, per=10.0), "gpu": 2}), sluice.embedded({})
    for key in ("api", "gpu"):
        there._world.pools[key] = here._world.pools[key]
        assert there.look(key) == here.look(key)
    with pytest.raises(KeyError):
        here._world.pools["none"]
