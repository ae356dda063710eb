"""Tests that memory and time grow linearly with the number of waiting asyncio tasks, and open files not at all."""

import subprocess
import sys
from pathlib import Path

import pytest

from conftest import TIMEOUT, Backend, Cluster

PROGRAM = Path(__file__).parent / "programs/waiting_tasks.py"


def cost(tasks: int) -> tuple[float, float]:
    """Returns the peak memory and CPU time of a process with this many waiting tasks."""
    memory, seconds = subprocess.check_output([sys.executable, str(PROGRAM), str(tasks)], timeout=4 * TIMEOUT).split()
    return float(memory), float(seconds)


def test_cost_is_linear_in_waiting_tasks() -> None:
    (base, _), (few, few_seconds), (many, many_seconds) = cost(2), cost(1_000), cost(10_000)
    assert many <= 10 * few
    # Excludes the interpreter's baseline memory. The margin allows for tables that grow by doubling.
    assert many - base <= 15 * (few - base)
    # Quadratic time would give a factor of 100.
    assert many_seconds <= 30 * few_seconds


@pytest.mark.parametrize("backend", ["cluster"], indirect=True)
def test_burst_leaves_files_for_the_application(backend: Backend) -> None:
    assert isinstance(backend, Cluster)
    backend.create({"etl": 300})
    program = PROGRAM.with_name("few_files.py")
    subprocess.run([sys.executable, str(program), backend.namespace], check=True, timeout=8 * TIMEOUT)
