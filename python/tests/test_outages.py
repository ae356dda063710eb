"""Tests that `on_loss` and `if_unavailable` reach the SDK. `tests/sdk-sim` tests their behaviour in outages."""

import json
import logging
import socket
import time
from pathlib import Path
from typing import Any

import pytest

import sluice
from conftest import TIMEOUT, Backend


def test_continuing_work_is_counted_and_stopped_by_max_hold(backend: Backend, client: sluice.Client) -> None:
    backend.create({"gpu": 1})
    slots = sluice.concurrency("gpu", on_loss="continue", max_hold=2, timeout=TIMEOUT).acquire()
    assert not slots.bypassed
    deadline = time.monotonic() + TIMEOUT
    while slots.state != "lost":
        assert time.monotonic() < deadline
        time.sleep(0.05)
    with pytest.raises(sluice.SluiceError, match="MaxHold"):
        slots.release()


def test_continuing_work_cannot_have_slot_names(backend: Backend, client: sluice.Client) -> None:
    backend.create({"env": ["amber"]})
    with pytest.raises(sluice.AcquireError, match="has slot names"):
        sluice.concurrency("env", on_loss="continue", timeout=TIMEOUT).acquire()
    with sluice.concurrency("env", timeout=TIMEOUT) as slots:
        assert slots.name("env") == "amber"


@pytest.mark.parametrize("option", ["on_loss", "if_unavailable"])
def test_unknown_value_is_rejected(option: str) -> None:
    options: Any = {option: "ignore"}
    with pytest.raises(ValueError, match=f"invalid {option}"):
        sluice.concurrency("gpu", **options)


def test_calls_proceed_with_one_warning(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        config = {
            "current-context": "down",
            "contexts": [{"name": "down", "context": {"cluster": "down", "user": "down"}}],
            "clusters": [{"name": "down", "cluster": {"server": f"http://127.0.0.1:{closed.getsockname()[1]}"}}],
            "users": [{"name": "down", "user": {}}],
        }
        (tmp_path / "kubeconfig").write_text(json.dumps(config))
        client = sluice.Client(kubeconfig=tmp_path / "kubeconfig", if_unavailable="proceed")
        before = client.health
        with caplog.at_level(logging.WARNING, "sluice"):
            for _ in range(100):
                client.rate_limit("api", timeout=1)
                with client.concurrency("gpu") as slots:
                    assert slots.bypassed
                    assert slots.grants == ()
            with pytest.raises(sluice.Unavailable):
                client.concurrency("gpu", wait=False, if_unavailable="fail").acquire()
        assert (before, client.health) == ("healthy", "server unreachable")
        assert sum("proceeding without slots" in it.getMessage() for it in caplog.records) == 1
        client.close(0)
