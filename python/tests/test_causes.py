"""Tests every call against `tests/data/cases/causes.json`, as `tests/it/cli/common/causes.rs` does for the CLI.

`suite.rs` runs this file for each stage of a control plane: without CRDs, without a controller, and healthy.
"""

import asyncio
import json
import logging
import os
import shlex
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

import sluice
from conftest import TIMEOUT, Cluster
from sluice.prefect import SluiceLockManager, _common, sync
from sluice.prefect import asyncio as prefect_async

TABLE = json.loads((Path(__file__).parents[2] / "tests/data/cases/causes.json").read_text())
STAGE = os.environ.get("SLUICE_STAGE", "healthy")
RATE = {"slots": 100, "decay": {"slots": 100, "perSeconds": 1}}


def stage_of(row: dict[str, Any]) -> str:
    return str(row["setup"]) if row["setup"] in ("no CRDs", "no controller") else "healthy"


def kubeconfig(setup: str, folder: Path) -> Path:
    """Writes the control plane's kubeconfig, with the change that a setup needs."""
    command = [os.environ["SLUICE_KUBECTL"], "config", "view", "--raw", "--minify", "-o", "json"]
    config = json.loads(subprocess.check_output(command))
    user = config["users"][0]
    plugin = {"apiVersion": "client.authentication.k8s.io/v1", "interactiveMode": "Never"}
    if setup == "closed port":
        config["clusters"][0]["cluster"]["server"] = "https://127.0.0.1:1"
    elif setup == "expired token":
        user["user"] = {"token": "expired"}
    elif setup == "failing plugin":
        user["user"] = {"exec": {**plugin, "command": "false"}}
    elif setup == "slow plugin":
        script = "sleep 6; echo '{apiVersion: client.authentication.k8s.io/v1, status: {token: expired}}'"
        user["user"] = {"exec": {**plugin, "command": "sh", "args": ["-c", script]}}
    elif setup == "hanging plugin":
        # The plugin outlives the test, so it must not keep the test's output open.
        user["user"] = {"exec": {**plugin, "command": "sh", "args": ["-c", "exec sleep 300 2>/dev/null"]}}
    elif setup == "stranger":
        user["user"]["as"] = "stranger"
    if setup != "no kubeconfig":
        (folder / "config").write_text(json.dumps(config))
    return folder / "config"


def calls(row: dict[str, Any]) -> dict[str, Callable[[], object]]:
    """Returns the calls that can meet a cause, by name."""
    key, slots, timeout = row.get("key", "db"), row.get("slots", 1), row.get("timeout", TIMEOUT)
    manager = SluiceLockManager()

    def hold(block: Any) -> None:
        with block:
            pass

    async def ahold(block: Any) -> None:
        async with block:
            pass

    def spend() -> None:
        sluice.spent(key, 1)
        sluice.rate_limit(key, slots, timeout=timeout)

    groups: dict[str, dict[str, Callable[[], object]]] = {
        "slots": {
            "with": lambda: hold(sluice.concurrency(key, slots, timeout=timeout)),
            "async with": lambda: asyncio.run(ahold(sluice.concurrency(key, slots, timeout=timeout))),
        },
        "rate": {
            "arate_limit": lambda: asyncio.run(sluice.arate_limit(key, slots, timeout=timeout)),
            "spent": spend,
        },
        "prefect": {
            "prefect concurrency": lambda: hold(sync.concurrency(key, slots, timeout)),
            "prefect async": lambda: asyncio.run(ahold(prefect_async.concurrency(key, slots, timeout))),
            "prefect rate_limit": lambda: sync.rate_limit(key, slots, timeout),
        },
        "prefect with creation": {
            "creating concurrency": lambda: hold(sync.concurrency(key, slots, timeout, create_if_missing=True)),
            "creating rate_limit": lambda: asyncio.run(
                prefect_async.rate_limit(key, 1, timeout, create_if_missing=True)
            ),
        },
        "lock": {
            "Lock.acquire": lambda: sluice.lock("a").acquire(timeout=timeout),
            "Lock.aacquire": lambda: asyncio.run(sluice.lock("a").aacquire(timeout=timeout)),
            "locks.acquire": lambda: sluice.client().locks.acquire("a", "run-1", timeout),
            "locks.acquire, same holder": lambda: manager.acquire_lock("a", "run-1", timeout),
        },
        "read": {
            "look": lambda: sluice.look(key),
            "look at a lock": lambda: asyncio.run(sluice.alook("lock/a")),
            "Lock.locked": lambda: sluice.lock("a").locked(),
            "locks.holder": lambda: sluice.client().locks.holder("a"),
            "is_locked": lambda: manager.is_locked("a"),
            "is_lock_holder": lambda: manager.is_lock_holder("a", "run-2"),
            "wait_for_lock": lambda: manager.wait_for_lock("a", timeout),
            "release_lock": lambda: manager.release_lock("a", "run-2"),
        },
    }
    return {name: call for group in row["calls"] for name, call in groups.get(group, {}).items()}


def mismatch(row: dict[str, Any], call: Callable[[], object]) -> str | None:
    """Describes how the result of a call differs from the table."""
    try:
        result = call()
    except Exception as raised:
        error = raised if isinstance(raised, sluice.SluiceError) else raised.__cause__
        public = next((it.__name__ for it in type(error).__mro__ if it.__name__ in sluice.__all__), None)
        found = public, getattr(error, "retryable", None)
        if row["setup"] == "failing plugin" and not isinstance(error, sluice.Forbidden):
            return f"`except Forbidden` misses {raised!r}"
        has_message = all(part in str(raised) for part in row["message"])
        return None if found == (row["error"], row["retryable"]) and has_message else f"{found}: {raised!r}"
    return None if row["error"] is None else f"returned {result!r}"


def back_off(row: dict[str, Any], caplog: pytest.LogCaptureFixture) -> None:
    """Checks the warning of a back-off, which runs in the background."""
    if row["setup"] == "no kubeconfig":
        assert mismatch(row, lambda: sluice.back_off("db", 60)) is None
        return
    deadline = time.monotonic() + TIMEOUT
    while not (warnings := [it for it in caplog.messages if it.startswith("back_off")]):
        assert time.monotonic() < deadline, "back_off logged no warning"
        time.sleep(0.1)
    assert all(part in warnings[0] for part in row["message"]), warnings


@pytest.mark.parametrize("row", [it for it in TABLE if stage_of(it) == STAGE], ids=lambda row: row["cause"])
def test_every_call_names_the_cause(
    row: dict[str, Any], tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_common, "emit_event", lambda *_, **__: None)
    caplog.set_level(logging.WARNING, "sluice")
    cluster = Cluster()
    if STAGE == "no CRDs":
        cluster.apply()
    else:
        disabled = {"slots": 1, "mode": "Disabled", "decay": RATE["decay"]}
        cluster.create({"db": RATE, "tokens:*": RATE, "disabled": disabled}, ("a",))

    with cluster.client(kubeconfig=kubeconfig(row["setup"], tmp_path), timeout=row.get("timeout")) as client:
        if "back off" in row["calls"] and row["setup"] != "no kubeconfig":
            # Another client, because a back-off blocks its client's own takes.
            other = cluster.client(kubeconfig=tmp_path / "config")
            other.back_off(row.get("key", "db"), 60)
        named = calls(row)
        with ThreadPoolExecutor(len(named)) as pool:
            results = dict(zip(named, pool.map(lambda call: mismatch(row, call), named.values()), strict=True))
        mismatches = [f"{name}: {result}" for name, result in results.items() if result]
        assert not mismatches, "\n".join(mismatches)
        if "back off" in row["calls"]:
            back_off(row, caplog)
        client.close(0)


@pytest.mark.skipif(stage_of({"setup": "healthy"}) != STAGE, reason="needs a cluster with a controller")
def test_advice_enforces_a_created_limit(caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_common, "emit_event", lambda *_, **__: None)
    cluster = Cluster()
    cluster.create({"unused": 1})

    def hold(slots: int) -> None:
        with sync.concurrency("db:orders", slots, TIMEOUT, create_if_missing=True):
            pass

    def take(slots: int) -> None:
        sync.rate_limit("api", slots, TIMEOUT, create_if_missing=True)

    for call in (hold, take):
        caplog.clear()
        with cluster.client():
            call(3)
        [warning] = {it for it in caplog.messages if "To enforce it" in it}
        command = shlex.split(warning.split("`")[1])
        subprocess.run([os.environ["SLUICE_KUBECTL"], *command[1:]], check=True)
        wait = ["wait", *command[2:6], "--for=jsonpath={.status.observedGeneration}=2", f"--timeout={TIMEOUT}s"]
        subprocess.run([os.environ["SLUICE_KUBECTL"], *wait], check=True)
        with cluster.client():
            call(3)
            with pytest.raises(Exception, match="ExceedsLimit"):
                call(4)


@pytest.mark.skipif(STAGE != "no controller", reason="needs a cluster without a controller")
def test_callers_without_a_timeout_get_one_warning(caplog: pytest.LogCaptureFixture) -> None:
    cluster = Cluster()
    cluster.create({}, ("a", "b"))
    client = cluster.client()
    with ThreadPoolExecutor(2) as pool:
        waits = [pool.submit(client.lock(key).acquire) for key in "ab"]
        deadline = time.monotonic() + TIMEOUT
        while "no controller is responding" not in caplog.text and time.monotonic() < deadline:
            time.sleep(0.1)
        client.close(0)
    assert all(isinstance(it.exception(), sluice.SluiceError) for it in waits)
    assert caplog.text.count("no controller is responding") == 1
