"""Tests that under gevent a wait blocks only its own greenlet, like `threading.Semaphore`."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from conftest import TIMEOUT, Backend, Cluster

PROGRAM = Path(__file__).parent / "programs/greenlets.py"


@pytest.mark.parametrize(
    "case", ["blocks", "locks", "handoffs", "rates", "cancellation", "threads", "forks", "c_forks", "losses"]
)
def test_other_greenlets_run_while_one_waits(backend: Backend, case: str) -> None:
    namespace = []
    if isinstance(backend, Cluster):
        backend.create({"gpu": 2, "api": "2/s"}, ("deploy",))
        namespace = [backend.namespace]
    # gevent patches the whole process, so the test runs in a subprocess.
    command = [sys.executable, "-X", "faulthandler", "-W", "ignore", str(PROGRAM), case, *namespace]
    running = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    try:
        stdout, stderr = running.communicate(timeout=2 * TIMEOUT)
    except subprocess.TimeoutExpired:
        # Makes faulthandler dump the stack of every thread.
        running.send_signal(signal.SIGABRT)
        stdout, stderr = running.communicate()
    assert (running.returncode, stdout) == (0, "ended\n"), stderr
