"""Passes a lock between the `async with` blocks of several processes, also across outages of one client."""

import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

import sluice
from conftest import TIMEOUT, Backend, Cluster, wait_for_usage
from link import Link, linked

LEASE = 15
"""The replicas' lease, in seconds."""
RETRIES = 30
"""How long the SDK retries a new request before it raises `Unavailable`, in seconds."""
RETRY_LOG = "will request the lock again"


class Deployment:
    """The replicas of one test, and the journal of their work."""

    def __init__(self, namespace: str, folder: Path, cleanup: ExitStack) -> None:
        self.links: dict[str, Link] = {}
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._namespace, self._folder, self._cleanup = namespace, folder, cleanup
        self._journal = folder / "journal"
        self._journal.touch()

    def start(self, name: str, *, is_connected: bool = True) -> None:
        kubeconfig = self._folder / f"{name}.json"
        self.links[name] = self._cleanup.enter_context(linked(kubeconfig, is_up=is_connected))

        program = Path(__file__).parent / "programs/replica.py"
        command = [sys.executable, str(program), name, self._namespace, str(self._journal)]
        with (self._folder / f"{name}.log").open("w") as log:
            process = subprocess.Popen(command, env={**os.environ, "KUBECONFIG": str(kubeconfig)}, stderr=log)
        self._processes[name] = self._cleanup.enter_context(process)
        self._cleanup.callback(process.kill)

    def terminate(self, name: str) -> None:
        process = self._processes.pop(name)
        process.terminate()
        assert process.wait(TIMEOUT) == 0, self.log(name)

    def log(self, name: str) -> str:
        return (self._folder / f"{name}.log").read_text()

    def events(self) -> list[str]:
        return self._journal.read_text().splitlines()

    def wait_until(self, condition: Callable[[], bool], seconds: float) -> None:
        """Waits for the condition, and fails if a replica exits."""
        deadline = time.monotonic() + seconds
        while not condition():
            is_running = all(process.poll() is None for process in self._processes.values())
            logs = {name: self.log(name) for name in self._processes}
            assert is_running, logs
            assert time.monotonic() < deadline, (self.events(), logs)
            time.sleep(0.05)

    def wait_for_events(self, events: list[str], seconds: float = TIMEOUT) -> None:
        """Waits until the journal has exactly these lines."""
        self.wait_until(lambda: len(self.events()) >= len(events), seconds)
        assert self.events() == events


@pytest.fixture
def deployment(backend: Backend, tmp_path: Path) -> Iterator[Deployment]:
    if not isinstance(backend, Cluster):
        pytest.skip("embedded limits belong to one process")
    backend.create({}, ("scheduler",))
    with ExitStack() as cleanup:
        yield Deployment(backend.namespace, tmp_path, cleanup)


def test_rolling_update_passes_the_work_on(deployment: Deployment, client: sluice.Client) -> None:
    deployment.start("old")
    deployment.wait_for_events(["start old"])
    deployment.start("new")
    wait_for_usage(client, "lock/scheduler", held=1, waiting=1)
    # The standby must outlast a later request, whose timeout is longer than its client's default.
    assert not client.lock("scheduler").acquire(timeout=3)
    wait_for_usage(client, "lock/scheduler", held=1, waiting=1)

    deployment.terminate("old")
    # An expiry instead of a release would take two thirds of the lease or more.
    deployment.wait_for_events(["start old", "stop old", "start new"], LEASE / 2)
    assert RETRY_LOG not in deployment.log("old") + deployment.log("new")


def test_disconnected_replica_stops_first_and_queues_again(deployment: Deployment, client: sluice.Client) -> None:
    deployment.start("a")
    deployment.wait_for_events(["start a"])
    deployment.start("b")
    wait_for_usage(client, "lock/scheduler", held=1, waiting=1)

    deployment.links["a"].is_up = False
    deployment.wait_for_events(["start a", "stop a", "start b"], LEASE + TIMEOUT)

    deployment.links["a"].is_up = True
    wait_for_usage(client, "lock/scheduler", held=1, waiting=1)
    deployment.terminate("b")
    deployment.wait_for_events(["start a", "stop a", "start b", "stop b", "start a"])


def test_one_replica_starts_after_an_outage_at_startup(deployment: Deployment, client: sluice.Client) -> None:
    for name in "ab":
        deployment.start(name, is_connected=False)
    deployment.wait_until(lambda: all(RETRY_LOG in deployment.log(name) for name in "ab"), RETRIES + TIMEOUT)
    assert deployment.events() == []

    for link in deployment.links.values():
        link.is_up = True
    deployment.wait_until(lambda: bool(deployment.events()), TIMEOUT)
    wait_for_usage(client, "lock/scheduler", held=1, waiting=1)
    assert deployment.events() in (["start a"], ["start b"])
    assert [deployment.log(name).count(RETRY_LOG) for name in "ab"] == [1, 1]
