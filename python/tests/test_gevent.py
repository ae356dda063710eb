"""Tests that under gevent a wait blocks only its own greenlet, like `threading.Semaphore`."""

from __future__ import annotations

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from conftest import SOON, Cluster, Stage

PROGRAM = Path(__file__).parent / "programs/greenlets.py"


@pytest.mark.parametrize("what", ["blocks", "locks", "handoffs", "rates", "ends", "threads", "forks"])
def test_other_greenlets_run_while_one_waits(stage: Stage, what: str) -> None:
    namespace = []
    if isinstance(stage, Cluster):
        stage.create({"gpu": 2, "api": "2/s"}, ("deploy",))
        namespace = [stage.namespace]
    # gevent patches the whole process, so the test runs in a subprocess.
    command = [sys.executable, "-X", "faulthandler", "-W", "ignore", str(PROGRAM), what, *namespace]
    running = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    try:
        printed, complaint = running.communicate(timeout=2 * SOON)
    except subprocess.TimeoutExpired:
        # Makes faulthandler dump the stack of every thread.
        running.send_signal(signal.SIGABRT)
        printed, complaint = running.communicate()
    assert (running.returncode, printed) == (0, "ended\n"), complaint
