"""Tests that forked children get a clear error or reconnect, and never hang."""

import ctypes
import json
import os
import queue
import signal
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path

import pytest

import sluice
from conftest import TIMEOUT, Backend, Cluster, wait_for_usage
from sluice._waiting import reporting


def run_in_child(body: Callable[[], None]) -> None:
    """Runs `body` in a forked child, which must exit successfully before the timeout."""
    child = os.fork()
    if child == 0:
        signal.alarm(int(TIMEOUT))
        try:
            body()
            os._exit(0)
        except BaseException as error:
            os.write(2, f"{error!r}\n".encode())
            os._exit(1)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0


@pytest.mark.parametrize("form", ["with", "decorator", "slots", "lock"])
def test_block_has_released_when_a_job_exits_without_cleanup(backend: Backend, form: str) -> None:
    if not isinstance(backend, Cluster):
        pytest.skip("embedded limits are not shared with a child")
    backend.create({"gpu": 1}, ("disk",))

    def job() -> None:
        client = backend.client(lease=3600)
        request = client.concurrency("gpu")
        if form == "decorator":
            request(lambda: None)()
        else:
            with client.lock("disk") if form == "lock" else request.acquire() if form == "slots" else request:
                pass
        os._exit(0)

    run_in_child(job)
    # Another client on this host would release the dead process's claim.
    command = [os.environ["SLUICE_KUBECTL"], "get", "slotclaims", "-n", backend.namespace, "-o", "json"]
    claims = json.loads(subprocess.check_output(command))["items"]
    assert [it for it in claims if not it["spec"].get("release")] == []


def test_forked_child_cannot_use_inherited_embedded_limits(backend: Backend) -> None:
    with sluice.embedded({"gpu": 2}) as client, sluice.concurrency("gpu") as slots:
        request = sluice.concurrency("gpu")

        def child() -> None:
            with pytest.raises(sluice.ClientClosed, match="forked child"):
                request.acquire()
            with pytest.raises(sluice.SlotsLost, match="parent"):
                slots.check()
            slots.release()
            # Limits created in the child work.
            with sluice.embedded({"gpu": 1}), request:
                pass

        run_in_child(child)
        slots.check()
        wait_for_usage(client, "gpu", 1, 0)


@pytest.mark.parametrize("case", ["inherited", "separate"])
def test_fork_without_pythons_hooks_is_detected(backend: Backend, case: str) -> None:
    backend.create({"gpu": 2}, ("deploy",))
    namespace = [backend.namespace] if isinstance(backend, Cluster) else []
    command = [sys.executable, str(Path(__file__).parent / "programs/c_fork.py"), case, *namespace]
    result = subprocess.run(command, capture_output=True, text=True, timeout=4 * TIMEOUT)
    assert (result.stdout, result.stderr) == ("finished\n", "")


def test_child_reports_waits_without_pythons_hooks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Only simulates the fork, because one from C cannot be made reliably while a Python thread is running."""
    reporters = queue.Queue[threading.Thread]()

    def report(_: str) -> None:
        reporters.put(threading.current_thread())

    with sluice.embedded({"gpu": 1}), sluice.concurrency("gpu"), reporting(["gpu"], report):
        parents = reporters.get(timeout=TIMEOUT)
        monkeypatch.setattr(os, "getpid", lambda: -1)
        with reporting(["gpu"], report):
            assert reporters.get(timeout=TIMEOUT) is not parents


SPAWNS = """
import multiprocessing, subprocess, sys
import sluice

def job(named):
    if named == "here":
        sluice.use(sluice.embedded({"gpu": 1}))
    if named == "cluster":
        sluice.use(sluice.Client())
    try:
        with sluice.concurrency("gpu", wait=False):
            return "held"
    except sluice.AcquireError as error:
        return type(error).__name__

if __name__ == "__main__":
    with sluice.embedded({"gpu": 1}):
        with multiprocessing.get_context("spawn").Pool(1) as pool:
            print(*(pool.apply(job, [named]) for named in ("nothing", "here", "cluster")))
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        print(pool.apply(job, ["nothing"]))
"""


def test_spawned_child_does_not_fall_back_to_the_cluster(tmp_path: Path) -> None:
    program = tmp_path / "spawns.py"
    program.write_text(SPAWNS)
    # There is no cluster, which raises a different error.
    environment = {**os.environ, "KUBECONFIG": "/nonexistent"}
    result = subprocess.run(
        [sys.executable, program], env=environment, capture_output=True, text=True, timeout=2 * TIMEOUT
    )
    assert result.stdout.splitlines() == ["ClientClosed held Unavailable", "Unavailable"], result.stderr


def test_forked_child_reconnects(backend: Backend, client: sluice.Client) -> None:
    if client.is_embedded:
        pytest.skip("embedded limits cannot be shared between processes")
    backend.create({"gpu": 2})
    request = sluice.concurrency("gpu", timeout=TIMEOUT, own_claim=True)
    with request as parents:

        def child() -> None:
            with request as slots:
                assert slots.token("gpu") != parents.token("gpu")
                with pytest.raises(sluice.NotFree):
                    sluice.concurrency("gpu", wait=False).acquire()
            assert client.locks.acquire("any", "child")
            client.close()

        run_in_child(child)
        parents.check()


def test_fork_is_safe_while_threads_acquire() -> None:
    stop = threading.Event()
    with sluice.embedded({"gpu": 2}):
        request = sluice.concurrency("gpu")

        def work() -> None:
            while not stop.is_set():
                with request:
                    pass

        threads = [threading.Thread(target=work) for _ in range(3)]
        for thread in threads:
            thread.start()

        def child() -> None:
            with sluice.embedded({"gpu": 1}), request:
                pass

        try:
            for _ in range(30):
                run_in_child(child)
        finally:
            stop.set()
            for thread in threads:
                thread.join()


PROGRAM = """
import multiprocessing, sys, sluice

def work():
    sluice.use(sluice.Client(namespace=sys.argv[1]))
    for _ in range(3):  # from the second acquisition on, the client pools the claim
        with sluice.concurrency("gpu", timeout=30):
            pass
    global leader  # never released
    leader = sluice.concurrency("gpu", timeout=30).acquire()

if sys.argv[2] == "child":
    child = multiprocessing.get_context("fork").Process(target=work)
    child.start()
    child.join()
else:
    work()
"""


@pytest.mark.parametrize("process", ["child", "main"])
def test_process_exit_releases_everything(backend: Backend, client: sluice.Client, process: str) -> None:
    if not isinstance(backend, Cluster):
        pytest.skip("embedded limits do not outlive their process")
    backend.create({"gpu": 1})
    subprocess.run([sys.executable, "-c", PROGRAM, backend.namespace, process], check=True, timeout=2 * TIMEOUT)
    # The timeout is well below the one-minute lease.
    client.concurrency("gpu", timeout=10).acquire().release()


THREADS = """
import multiprocessing, sys, threading, sluice
from concurrent.futures import ThreadPoolExecutor

def work(namespace, inside, connects_late):
    if connects_late:
        threading.main_thread().join()
    client = sluice.Client(namespace=namespace)
    with client.lock("deploy", timeout=30) as slots:
        inside.set()
        threading.main_thread().join()
        slots.check()
    assert client.lock("deploy").acquire(timeout=30)  # released at exit
    print("finished", flush=True)

def target(namespace, connects_late):
    global executor  # its idle thread must not delay the exit
    executor = ThreadPoolExecutor()
    executor.submit(int)
    inside = threading.Event()
    threading.Thread(target=work, args=(namespace, inside, connects_late)).start()
    if not connects_late:
        inside.wait()

if __name__ == "__main__":
    child = multiprocessing.get_context(sys.argv[2]).Process(target=target, args=(sys.argv[1], sys.argv[3] == "late"))
    child.start()
    child.join()
"""


@pytest.mark.parametrize(
    ("method", "connects"),
    [("fork", "early"), ("fork", "late"), ("forkserver", "early"), ("forkserver", "late"), ("spawn", "early")],
)
def test_threads_of_a_child_hold_until_they_finish(
    backend: Backend, tmp_path: Path, method: str, connects: str
) -> None:
    if not isinstance(backend, Cluster):
        pytest.skip("embedded limits do not outlive their process")
    backend.create({}, ("deploy",))
    program = tmp_path / "threads.py"
    program.write_text(THREADS)
    command = [sys.executable, str(program), backend.namespace, method, connects]
    result = subprocess.run(command, capture_output=True, text=True, timeout=2 * TIMEOUT)
    assert (result.stdout, result.stderr) == ("finished\n", "")
    # The child's lease is 60 s, so only a release frees the lock this soon.
    with backend.client().lock("deploy", timeout=TIMEOUT):
        pass


def test_lease_is_renewed_while_the_gil_is_held(backend: Backend, client: sluice.Client) -> None:
    if not isinstance(backend, Cluster):
        pytest.skip("embedded limits need no renewals")
    backend.create({"gpu": 1})
    with client.concurrency("gpu", lease=15) as slots:
        # Holds the GIL, like a misbehaving extension.
        ctypes.PyDLL(None).sleep(20)
        slots.check()
