"""Tests that SDK logs reach `logging` and respect the level configured there."""

import logging
import os
import re
import subprocess
import sys
import time

import pytest

import sluice
from conftest import TIMEOUT, Backend


def wait_for(caplog: pytest.LogCaptureFixture, pattern: str) -> logging.LogRecord:
    """Waits for the first matching record, since some are emitted from a background thread."""
    deadline = time.monotonic() + TIMEOUT
    while True:
        for record in caplog.records:
            if re.search(pattern, record.getMessage()):
                return record
        assert time.monotonic() < deadline, f"{pattern} was never logged: {caplog.messages}"
        time.sleep(0.01)


def test_acquire_and_release_are_logged(caplog: pytest.LogCaptureFixture) -> None:
    with sluice.embedded({"gpu": 2}):
        with sluice.concurrency("gpu"):
            pass
        assert caplog.messages == []
        caplog.set_level(logging.INFO, "sluice")
        with sluice.concurrency("gpu", 2):
            # The acquiring thread emits this record synchronously.
            record = caplog.records[0]
            assert record.getMessage().startswith("acquired gpu=2 (")
            assert (record.name, record.levelname) == ("sluice", "INFO")
            assert record.__dict__["sluice"]["request"] == "gpu=2"
        wait_for(caplog, "^released gpu=2")
        caplog.set_level(logging.WARNING, "sluice")
        caplog.clear()
        with sluice.concurrency("gpu"):
            pass
        assert caplog.messages == []


def test_long_wait_logs_its_reason(backend: Backend, client: sluice.Client, caplog: pytest.LogCaptureFixture) -> None:
    backend.create({"gpu": 1})
    caplog.set_level(logging.INFO, "sluice")
    with client.concurrency("gpu", holder="run 7", own_claim=True), pytest.raises(TimeoutError):
        client.concurrency("gpu", own_claim=True, timeout=5).acquire()
    wait_for(caplog, r"^waiting gpu=1 \(why=.*run 7")
    wait_for(caplog, "^timed out gpu=1")


def test_loss_is_logged_as_a_warning(caplog: pytest.LogCaptureFixture) -> None:
    with sluice.embedded({"gpu": 1}):
        slots = sluice.concurrency("gpu", max_hold=1).acquire()
        assert wait_for(caplog, "^lost gpu=1").levelname == "WARNING"
        assert slots.state == "lost"


def test_forked_child_logs_too() -> None:
    program = """
import logging, os, sluice
logging.basicConfig(level=logging.INFO, format="%(message)s")
with sluice.embedded({"gpu": 1}), sluice.concurrency("gpu"):
    child = os.fork()
    if child == 0:
        with sluice.embedded({"db": 1}), sluice.concurrency("db"):
            pass
        os._exit(0)
    os.waitpid(child, 0)
"""
    command = [sys.executable, "-W", "ignore", "-c", program]
    result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, env=os.environ)
    assert result.returncode == 0, result.stderr
    messages = [line.split(" (")[0] for line in result.stderr.splitlines()]
    assert sorted(messages) == ["acquired db=1", "acquired gpu=1", "released db=1", "released gpu=1"]


def test_spent_warns_about_a_misspelt_limit(caplog: pytest.LogCaptureFixture) -> None:
    with sluice.embedded({"api": "5/s"}):
        sluice.rate_limit("api")
        sluice.spent("apii", 5)
        assert wait_for(caplog, "limit apii does not exist").levelname == "WARNING"
