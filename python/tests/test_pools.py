"""Tests processes forked after the client was used: each is a separate holder and works normally."""

import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

import intervals
from conftest import TIMEOUT, Backend, Cluster

TESTS = Path(__file__).parent
REQUESTS = 12


@pytest.fixture
def cluster(backend: Backend) -> Cluster:
    """One slot and one lock on a cluster, the only backend that forked children can share."""
    if not isinstance(backend, Cluster):
        pytest.skip("embedded limits cannot be shared between processes")
    backend.create({"gpu": 1}, ("deploy",))
    return backend


def environment(cluster: Cluster, path: Path) -> dict[str, str]:
    found = {**os.environ, intervals.FILE: str(path), "NAMESPACE": cluster.namespace}
    folders = [os.environ.get("PYTHONPATH"), str(TESTS), str(TESTS / "programs")]
    return {**found, "PYTHONPATH": os.pathsep.join(filter(None, folders)), "PYTHONWARNINGS": "ignore"}


@pytest.mark.parametrize("before", ["look", "hold"])
@pytest.mark.parametrize("how", ["forks", "executor", "pool"])
def test_forked_children_respect_the_limits(cluster: Cluster, tmp_path: Path, how: str, before: str) -> None:
    program = [sys.executable, str(TESTS / "programs/children.py"), cluster.namespace, how, before]
    result = subprocess.run(
        program, env=environment(cluster, tmp_path / "intervals"), timeout=8 * TIMEOUT, capture_output=True, text=True
    )
    assert result.returncode == 0, result.stderr
    each = 12 + (3 if before == "hold" else 0)
    assert intervals.check(tmp_path / "intervals", {"gpu": 1, "deploy": 1}) == {"gpu": each, "deploy": each}


@contextmanager
def server(cluster: Cluster, path: Path, *command: str) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a server for the duration of the block, then checks that it exits cleanly."""
    arguments = [sys.executable, "-m", *command]
    with subprocess.Popen(arguments, env=environment(cluster, path / "intervals"), cwd=path) as running:
        try:
            yield running
        finally:
            running.send_signal(signal.SIGTERM)
            try:
                running.wait(TIMEOUT)
            finally:
                running.kill()


def test_gunicorn_workers_respect_the_limit(cluster: Cluster, tmp_path: Path) -> None:
    path = tmp_path / "socket"

    def is_listening() -> bool:
        # The socket's file exists before the server listens on it.
        with socket.socket(socket.AF_UNIX) as connection:
            return connection.connect_ex(str(path)) == 0

    def get(_: int) -> bytes:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(2 * TIMEOUT)
            connection.connect(str(path))
            connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
            return b"".join(iter(lambda: connection.recv(4096), b""))

    with server(cluster, tmp_path, "gunicorn", "--preload", "-w", "3", "-b", f"unix:{path}", "wsgi_app:app") as running:
        deadline = time.monotonic() + TIMEOUT
        while not is_listening():
            assert running.poll() is None
            assert time.monotonic() < deadline
            time.sleep(0.01)
        with ThreadPoolExecutor(REQUESTS) as threads:
            assert all(response.endswith(b"worked") for response in threads.map(get, range(REQUESTS)))
    assert intervals.check(tmp_path / "intervals", {"gpu": 1}) == {"gpu": REQUESTS}


def test_celery_children_respect_the_limit(cluster: Cluster, tmp_path: Path) -> None:
    celery = ("celery", "-A", "tasks", "worker", "-P", "prefork", "-c", "3", "-l", "WARNING")
    with server(cluster, tmp_path, *celery) as running:
        deadline = time.monotonic() + 2 * TIMEOUT
        while intervals.check(tmp_path / "intervals", {"gpu": 1}) != {"gpu": 12}:
            assert running.poll() is None
            assert time.monotonic() < deadline
            time.sleep(0.1)
