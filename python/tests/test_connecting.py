"""Tests cluster discovery, and the errors raised when it fails."""

import asyncio
import json
import os
import subprocess
import time
from base64 import b64decode
from pathlib import Path
from typing import Any

import pytest

import sluice
from conftest import TIMEOUT, Backend, Cluster


@pytest.fixture
def kubeconfig(backend: Backend) -> dict[str, Any]:
    """The control plane's kubeconfig, for a different user."""
    if not isinstance(backend, Cluster):
        pytest.skip("embedded limits have no kubeconfig")
    command = [os.environ["SLUICE_KUBECTL"], "config", "view", "--raw", "--minify", "-o", "json"]
    found: dict[str, Any] = json.loads(subprocess.check_output(command))
    found["contexts"][0]["name"] = "other"
    found["current-context"] = ""
    return found


def test_process_in_a_pod_uses_a_lease_unless_it_opts_in(backend: Backend, monkeypatch: pytest.MonkeyPatch) -> None:
    if not isinstance(backend, Cluster):
        pytest.skip("embedded limits have no pods")
    backend.create({"gpu": 1})
    for name in ("SLUICE_POD_NAME", "SLUICE_POD_UID", "SLUICE_CONTAINER"):
        monkeypatch.setenv(name, "app")
    # A rejected claim is deleted immediately, so only a watch observes it.
    command = [os.environ["SLUICE_KUBECTL"], "get", "slotclaims", "-n", backend.namespace, "--watch"]
    command += [f"--request-timeout={TIMEOUT}s", "-o", r'jsonpath={.spec.podRef.name}/{.spec.podRef.uid}{"\n"}']
    with (
        backend.client().concurrency("gpu", timeout=TIMEOUT),
        subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as watch,
    ):
        try:
            assert watch.stdout is not None
            assert watch.stdout.readline() == "/\n"
            with pytest.raises(sluice.AcquireError):
                backend.client(pod=True).concurrency("gpu", wait=False).acquire()
            assert "app/app\n" in watch.stdout
        finally:
            watch.kill()


def write_plugin(kubeconfig: dict[str, Any], folder: Path, script: str) -> Path:
    """Writes a kubeconfig whose credential plugin runs this script in `folder`, and then succeeds."""
    user = kubeconfig["users"][0]["user"]
    credential = {
        "apiVersion": "client.authentication.k8s.io/v1",
        "kind": "ExecCredential",
        "status": {
            "clientCertificateData": b64decode(user["client-certificate-data"]).decode(),
            "clientKeyData": b64decode(user["client-key-data"]).decode(),
        },
    }
    (folder / "credential").write_text(json.dumps(credential))
    arguments = ["-c", f'cd "$0"; {script}; cat credential', str(folder)]
    plugin = {"apiVersion": credential["apiVersion"], "command": "sh", "args": arguments}
    kubeconfig["users"][0]["user"] = {"exec": {**plugin, "interactiveMode": "Never"}}
    path = folder / "kubeconfig"
    path.write_text(json.dumps(kubeconfig))
    return path


def test_first_calls_share_one_login_that_blocks_no_event_loop(
    backend: Backend, kubeconfig: dict[str, Any], tmp_path: Path
) -> None:
    backend.create({}, tuple("abcd"))
    path = write_plugin(kubeconfig, tmp_path, "echo run >> runs; until [ -e go ]; do sleep 0.05; done")
    client = backend.client(kubeconfig=path, context="other")
    locks = [client.lock(key) for key in "abcd"]

    def wait_for_plugin() -> None:
        deadline = time.monotonic() + TIMEOUT
        while not (tmp_path / "runs").exists():
            assert time.monotonic() < deadline
            time.sleep(0.05)

    async def acquire_all() -> list[bool]:
        threads = [asyncio.to_thread(lock.acquire, timeout=TIMEOUT) for lock in locks[1:]]
        calls = asyncio.gather(locks[0].aacquire(timeout=TIMEOUT), *threads)
        # Only a running event loop lets the login finish.
        await asyncio.to_thread(wait_for_plugin)
        (tmp_path / "go").touch()
        return await calls

    assert asyncio.run(acquire_all()) == [True] * 4
    assert (tmp_path / "runs").read_text() == "run\n"
    # The one connection knows all four claims.
    assert len(client.close(0)) == 4


def test_login_continues_after_a_timeout(backend: Backend, kubeconfig: dict[str, Any], tmp_path: Path) -> None:
    backend.create({"gpu": 1})
    path = write_plugin(kubeconfig, tmp_path, "echo run >> runs; until [ -e go ]; do sleep 0.05; done")
    client = backend.client(kubeconfig=path, context="other")
    with pytest.raises(sluice.Unavailable, match="credential plugin sh did not finish"):
        client.concurrency("gpu", timeout=1).acquire()
    (tmp_path / "go").touch()
    with client.concurrency("gpu", timeout=TIMEOUT):
        assert (tmp_path / "runs").read_text() == "run\n"


def test_hung_refresh_names_the_plugin_and_continues(
    backend: Backend, kubeconfig: dict[str, Any], tmp_path: Path
) -> None:
    backend.create({"gpu": 1})
    script = "if mkdir first; then sed -f expiry credential; exit; fi; until [ -e go ]; do sleep 0.05; done"
    path = write_plugin(kubeconfig, tmp_path, script)
    client = backend.client(kubeconfig=path, context="other")
    expires_at = int(time.time()) + 10
    expiry = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(expires_at))
    (tmp_path / "expiry").write_text(f's/"status": {{/&"expirationTimestamp": "{expiry}", /')
    client.look("gpu")
    time.sleep(max(expires_at - time.time(), 0))

    with pytest.raises(sluice.Unavailable, match="credential plugin sh did not finish"):
        client.concurrency("gpu", timeout=1).acquire()
    started = time.monotonic()
    with client.concurrency("gpu", timeout=60, if_unavailable="proceed") as slots:
        assert slots.bypassed
    assert time.monotonic() - started < 60, "only a first login uses up the timeout"
    (tmp_path / "go").touch()
    with client.concurrency("gpu", timeout=TIMEOUT) as slots:
        slots.check()


def test_call_proceeds_during_a_hung_login(backend: Backend, kubeconfig: dict[str, Any], tmp_path: Path) -> None:
    backend.create({"gpu": 1})
    path = write_plugin(kubeconfig, tmp_path, "until [ -e go ]; do sleep 0.05; done")
    client = backend.client(kubeconfig=path, context="other", if_unavailable="proceed")
    with client.concurrency("gpu", timeout=1) as slots:
        assert slots.bypassed
    (tmp_path / "go").touch()


def test_call_does_not_proceed_during_a_slow_first_login(
    backend: Backend, kubeconfig: dict[str, Any], tmp_path: Path
) -> None:
    backend.create({"gpu": 1})
    # A refresh would count as an outage after at most 12 s.
    path = write_plugin(kubeconfig, tmp_path, "sleep 13; touch finished")
    client = backend.client(kubeconfig=path, context="other", if_unavailable="proceed")
    with client.concurrency("gpu", timeout=120):
        assert (tmp_path / "finished").exists()


@pytest.mark.parametrize("cause", ["invalid output", "failed to start", "not a terminal"])
def test_login_that_cannot_succeed_is_not_retried(
    backend: Backend, kubeconfig: dict[str, Any], tmp_path: Path, cause: str
) -> None:
    path = write_plugin(kubeconfig, tmp_path, "exec echo hello")
    changes = {"failed to start": {"command": str(tmp_path / "none")}, "not a terminal": {"interactiveMode": "Always"}}
    kubeconfig["users"][0]["user"]["exec"].update(changes.get(cause, {}))
    path.write_text(json.dumps(kubeconfig))
    client = backend.client(kubeconfig=path, context="other", if_unavailable="proceed")

    started = time.monotonic()
    with pytest.raises(sluice.Unavailable, match=cause) as raised:
        client.concurrency("gpu").acquire()
    assert time.monotonic() - started < 30, "retries last for 30 s"
    assert isinstance(raised.value, sluice.Forbidden)
    assert raised.value.retryable


def test_credential_plugin_is_used(backend: Backend, kubeconfig: dict[str, Any], tmp_path: Path) -> None:
    backend.create({"gpu": 1})
    path = write_plugin(kubeconfig, tmp_path, "true")
    with (
        backend.client(kubeconfig=path, context="other") as client,
        client.concurrency("gpu", timeout=TIMEOUT) as slots,
    ):
        slots.check()


def test_invalid_credentials_and_contexts_are_reported(
    backend: Backend, kubeconfig: dict[str, Any], tmp_path: Path
) -> None:
    kubeconfig["users"][0]["user"] = {"token": "of yesterday"}
    path = tmp_path / "kubeconfig"
    path.write_text(json.dumps(kubeconfig))
    with pytest.raises(PermissionError, match="log in again"):
        backend.client(kubeconfig=path, context="other").concurrency("gpu").acquire()
    with pytest.raises(ConnectionError, match="context prod is not in the kubeconfig; available contexts: other"):
        backend.client(kubeconfig=path, context="prod").concurrency("gpu").acquire()
    with pytest.raises(sluice.Unavailable, match="no current context"):
        backend.client(kubeconfig=path).look("gpu")
