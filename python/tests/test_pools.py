"""Tests processes forked after the client was used: each is a separate holder and works normally."""

from __future__ import annotations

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

import marks
from conftest import SOON, Cluster, Stage

TESTS = Path(__file__).parent
ANSWERS = 12


@pytest.fixture
def cluster(stage: Stage) -> Cluster:
    """One slot and one lock on a cluster, the only backend that forked children can share."""
    if not isinstance(stage, Cluster):
        pytest.skip("embedded limits are one process's")
    stage.create({"gpu": 1}, ("deploy",))
    return stage


def environment(cluster: Cluster, path: Path) -> dict[str, str]:
    found = {**os.environ, marks.FILE: str(path), "NAMESPACE": cluster.namespace}
    folders = [os.environ.get("PYTHONPATH"), str(TESTS), str(TESTS / "programs")]
    return {**found, "PYTHONPATH": os.pathsep.join(filter(None, folders)), "PYTHONWARNINGS": "ignore"}


@pytest.mark.parametrize("before", ["look", "hold"])
@pytest.mark.parametrize("how", ["forks", "executor", "pool"])
def test_forked_children_respect_the_limits(cluster: Cluster, tmp_path: Path, how: str, before: str) -> None:
    program = [sys.executable, str(TESTS / "programs/children.py"), cluster.namespace, how, before]
    ended = subprocess.run(
        program, env=environment(cluster, tmp_path / "marks"), timeout=2 * SOON, capture_output=True, text=True
    )
    assert ended.returncode == 0, ended.stderr
    each = 12 + (3 if before == "hold" else 0)
    assert marks.judge(tmp_path / "marks", {"gpu": 1, "deploy": 1}) == {"gpu": each, "deploy": each}


@contextmanager
def server(cluster: Cluster, path: Path, *command: str) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a server for the duration of the block, then checks that it exits cleanly."""
    arguments = [sys.executable, "-m", *command]
    with subprocess.Popen(arguments, env=environment(cluster, path / "marks"), cwd=path) as running:
        try:
            yield running
        finally:
            running.send_signal(signal.SIGTERM)
            try:
                running.wait(SOON)
            finally:
                running.kill()


def test_gunicorn_workers_respect_the_limit(cluster: Cluster, tmp_path: Path) -> None:
    path = tmp_path / "socket"

    def get(_: int) -> bytes:
        with socket.socket(socket.AF_UNIX) as sent:
            sent.settimeout(2 * SOON)
            sent.connect(str(path))
            sent.sendall(b"GET / HTTP/1.0\r\n\r\n")
            return b"".join(iter(lambda: sent.recv(4096), b""))

    with server(cluster, tmp_path, "gunicorn", "--preload", "-w", "3", "-b", f"unix:{path}", "served:app") as running:
        end = time.monotonic() + SOON
        while not path.exists():
            assert running.poll() is None
            assert time.monotonic() < end
            time.sleep(0.01)
        with ThreadPoolExecutor(ANSWERS) as threads:
            assert all(answer.endswith(b"worked") for answer in threads.map(get, range(ANSWERS)))
    assert marks.judge(tmp_path / "marks", {"gpu": 1}) == {"gpu": ANSWERS}


def test_celery_children_respect_the_limit(cluster: Cluster, tmp_path: Path) -> None:
    celery = ("celery", "-A", "tasks", "worker", "-P", "prefork", "-c", "3", "-l", "WARNING")
    with server(cluster, tmp_path, *celery) as running:
        end = time.monotonic() + 2 * SOON
        while marks.judge(tmp_path / "marks", {"gpu": 1}) != {"gpu": 12}:
            assert running.poll() is None
            assert time.monotonic() < end
            time.sleep(0.1)
