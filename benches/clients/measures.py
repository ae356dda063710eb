"""The measurements of `uses.py`. A `Measure` prepares its clients, and then calls `Run.repeat`."""

import fcntl
import json
import os
import pty
import random
import select
import shlex
import signal
import statistics
import struct
import subprocess
import sys
import termios
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass, field, replace
from http.client import HTTPConnection
from pathlib import Path

import scenes
from cluster import SETTLE_SECONDS, SLUICE, Cluster, collection
from processes import Worker, cpu_seconds, start

BASELINE_KEY = "baseline"
"""A limit that has no other holder."""
WAITERS = 5
"""The number of concurrent samples of a long wait."""


@dataclass
class Figures:
    """The means of one operation."""

    value: float
    """Seconds, unless the measure states otherwise."""
    requests: dict[str, float]
    received: float
    """The bytes that the clients received."""
    first_block: float | None = None
    """The share of a burst's time before its first block started."""


@dataclass
class Run:
    """One use at one size. Its processes stop when `stack` closes."""

    cluster: Cluster
    scene: scenes.Scene
    size: int
    rust_worker: str
    stack: ExitStack
    workers: list[Worker] = field(default_factory=list)

    @property
    def namespace(self) -> str:
        return self.scene.name

    def start_workers(self, library: str, count: int = 1, token: str | None = None) -> list[Worker]:
        """Starts workers and lets them connect, so that no sample includes a login."""
        python = [sys.executable, str(Path(__file__).with_name("worker.py")), library]
        command = [self.rust_worker] if library == "rust" else python
        environment = self.cluster.environment(self.namespace, token)
        workers = [Worker(command, self.stack, environment) for _ in range(count)]
        for worker in workers:
            worker.send("lock-cycle" if library == "lock-manager" else "cycle", BASELINE_KEY, "own")
        for worker in workers:
            worker.result()
        self.workers += workers
        return workers

    def expand(self, text: str, number: int = 0) -> str:
        """Replaces `{sluice}`, `{log}` and `{new}`, a name that no other sample has."""
        return text.format(sluice=SLUICE, log=self.cluster.log, new=f"{time.time_ns():x}-{number}")

    def repeat(self, samples: int, sample: Callable[[int], float], operations: int | None = None) -> Figures:
        """Returns the mean of the samples, with the requests and bytes of each operation, or else of each sample."""
        # The controller may still be deleting the claims of the warm-up.
        time.sleep(SETTLE_SECONDS if self.workers else 0)
        before = self.cluster.requests()
        self.cluster.relay.received.clear()
        value = statistics.mean(sample(number) for number in range(samples))
        for worker in self.workers:
            worker.close()
        requests: Counter[str] = self.cluster.settled_requests() - before

        count = operations or samples
        per_operation = {kind: total / count for kind, total in requests.most_common()}
        return Figures(value, per_operation, sum(self.cluster.relay.received) / count)


Measure = Callable[[Run], Figures]


def calls(library: str, line: str, samples: int = 10) -> Measure:
    """Times a worker's command."""

    def measure(run: Run) -> Figures:
        [worker] = run.start_workers(library)
        return run.repeat(samples, lambda number: worker.duration(run.expand(line, number)))

    return measure


def loop(library: str, line: str) -> Measure:
    """Times `size` repetitions of a worker's command."""
    return lambda run: calls(library, line, run.size)(run)


def tasks(library: str, key: str) -> Measure:
    """Times `size` concurrent tasks of one process."""

    def measure(run: Run) -> Figures:
        [worker] = run.start_workers(library)
        return run.repeat(1, lambda _: worker.duration("tasks", key, run.size), run.size)

    return measure


def microseconds(worker: Worker, *words: object) -> float:
    """Executes a command that reports microseconds, and returns them as seconds."""
    worker.send(*words)
    return worker.result().operations / 1e6


def refusals(library: str, key: str, request: str, timeout: int, *, seconds: int = 0) -> Measure:
    """Times the slowest failing call beyond its timeout in ms: of `size` at once, or per second for `seconds`."""

    def measure(run: Run) -> Figures:
        [worker] = run.start_workers(library)
        calls, spacing, samples = (seconds * run.size, 1000 // run.size, 1) if seconds else (run.size, 0, 3)
        argument = f"{request},{calls},{spacing},{timeout}"
        return run.repeat(samples, lambda _: microseconds(worker, "refuse", key, argument), samples * calls)

    return measure


def outage(library: str, key: str) -> Measure:
    """Times calls with a timeout of 0.2 s beyond that timeout, after the first has failed without a controller."""

    def measure(run: Run) -> Figures:
        [worker] = run.start_workers(library)
        run.cluster.controller.send_signal(signal.SIGSTOP)
        run.stack.callback(run.cluster.controller.send_signal, signal.SIGCONT)
        microseconds(worker, "refuse", key, ",1,0,200")
        seconds = microseconds(worker, "refuse", key, f",{run.size},{1000 // run.size},200")
        return Figures(seconds, {}, 0)

    return measure


def cancellations(library: str, key: str) -> Measure:
    """Times the cancellation of `size` waiting tasks, per task."""

    def measure(run: Run) -> Figures:
        [worker] = run.start_workers(library)
        return run.repeat(3, lambda _: microseconds(worker, "cancel", key, run.size) / run.size, 3 * run.size)

    return measure


def burst(library: str, key: str, request: str, *, is_member: bool = False) -> Measure:
    """Times `size` tasks that each hold a distinct new key, per task."""

    def measure(run: Run) -> Figures:
        [worker] = run.start_workers(library, token=run.cluster.token(run.namespace, "default") if is_member else None)
        shares = []

        def sample(_: int) -> float:
            worker.send("burst", run.expand(key), f"{request},{run.size}")
            started, finished, first_block = worker.result()
            shares.append(first_block / 1e6 / (finished - started))
            return (finished - started) / run.size

        return replace(run.repeat(1, sample, run.size), first_block=shares[0])

    return measure


def embedded_cpu(library: str, command: str) -> Measure:
    """Measures the CPU time per task of a command on embedded limits."""

    def measure(run: Run) -> Figures:
        [worker] = run.start_workers(library)

        def sample(_: int) -> float:
            before = cpu_seconds(worker.process)
            worker.duration(command, "tile", run.size)
            return (cpu_seconds(worker.process) - before) / run.size

        # One sample at the usual size takes only milliseconds.
        return run.repeat(100 * run.scene.size // run.size, sample)

    return measure


def share(library: str, key: str, processes: int = 1) -> Measure:
    """Measures the share of a rate and its burst that busy processes reach, in 8 s, or in 2 s at the usual size."""

    def measure(run: Run) -> Figures:
        seconds = 2 if run.size == run.scene.size else 8
        limit = run.cluster.request("GET", f"{collection('ConcurrencyLimit', run.namespace)}/{key}-{run.size}")
        allowed = json.loads(limit)["spec"]["slots"] + seconds * run.size
        workers = run.start_workers(library, processes)

        def sample(_: int) -> float:
            for worker in workers:
                worker.send("saturate", f"{key}-{run.size}", seconds)
            return sum(worker.result().operations for worker in workers) / allowed

        return run.repeat(1, sample, allowed)

    return measure


def hand_over(first: Worker, second: Worker, key: str) -> float:
    """Returns the time from a release until the waiting worker has the slot."""
    first.duration("acquire", key, "own")
    second.send("acquire", key, "own")
    time.sleep(0.05)
    first.send("release", key)
    released = first.result().started
    acquired = second.result().finished
    second.duration("release", key)
    return acquired - released


def handover(library: str, key: str) -> Measure:
    """Times a handover between two processes. Its requests are those of both holders."""

    def measure(run: Run) -> Figures:
        first, second = run.start_workers(library, 2)
        return run.repeat(5, lambda _: hand_over(first, second, key))

    return measure


def handover_cpu(run: Run) -> Figures:
    """Measures the controller's CPU time for a handover of one worker's slot."""
    first, second = run.start_workers("rust", 2)
    # The first request creates the worker's limit.
    hand_over(first, second, "tile:worker-0")

    def sample(_: int) -> float:
        before = cpu_seconds(run.cluster.controller)
        hand_over(first, second, "tile:worker-0")
        return cpu_seconds(run.cluster.controller) - before

    return run.repeat(20, sample)


def wait_for_lock(run: Run) -> Figures:
    """Times a release after `size` seconds until `Locks.wait_for` returns, to which `wait_for_lock` forwards."""
    holder, *waiters = run.start_workers("sluice", 1 + WAITERS)
    keys = {f"key-{number}": waiter for number, waiter in enumerate(waiters)}
    for key in keys:
        holder.duration("lock", key)

    def sample(_: int) -> float:
        for key, waiter in keys.items():
            waiter.send("wait", key)
        time.sleep(run.size)

        delays = []
        for key, waiter in keys.items():
            # A random delay, so that a release meets a poll at any point of its interval.
            time.sleep(random.uniform(0.1, 0.3))
            holder.send("unlock", key)
            delays.append(waiter.result().finished - holder.result().started)
        return statistics.mean(delays)

    return run.repeat(1, sample, WAITERS)


def execute(line: str, environment: dict[str, str], codes: tuple[int, ...] = (0,)) -> None:
    program, *arguments = shlex.split(line)
    command = [SLUICE if program == "sluice" else program, *arguments]
    done = subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode not in codes:
        raise RuntimeError(f"`{line}` exited with code {done.returncode}: {done.stderr.strip()}")


def member_environment(run: Run) -> dict[str, str]:
    """Returns the environment of a user who can view only the namespace `team`, and the limits that it requests."""
    return run.cluster.environment("team", run.cluster.token("team", "default"))


def commands(lines: str, samples: int = 5, codes: tuple[int, ...] = (0,), *, is_member: bool = False) -> Measure:
    """Times commands that are separated by semicolons."""

    def measure(run: Run) -> Figures:
        environment = member_environment(run) if is_member else run.cluster.environment(run.namespace)

        def sample(number: int) -> float:
            started = time.time()
            for line in run.expand(lines, number).split(";"):
                execute(line, environment, codes)
            return time.time() - started

        # kubectl's first call fills its discovery cache.
        if lines.startswith("kubectl"):
            sample(samples)
        return run.repeat(samples, sample)

    return measure


def team_top(seconds: int) -> Measure:
    """Runs a team's `sluice top` while its queue moves once a second, and times its first screen."""

    def measure(run: Run) -> Figures:
        environment = member_environment(run)
        pods = collection("Pod", "team")
        names = [pod["metadata"]["name"] for pod in json.loads(run.cluster.request("GET", pods))["items"]]
        screen, terminal = pty.openpty()
        run.stack.callback(os.close, screen)
        run.stack.callback(os.close, terminal)
        fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("4H", 40, 160, 0, 0))

        def sample(_: int) -> float:
            with ExitStack() as stack:
                started = time.time()
                streams = {"stdin": terminal, "stdout": terminal, "stderr": terminal}
                top = start([SLUICE, "top"], stack, env=environment, start_new_session=True, **streams)
                output = b""
                while b"gpu" not in output:
                    if top.poll() is not None:
                        raise RuntimeError(f"`sluice top` exited: {output[-300:]!r}")
                    if select.select([screen], [], [], 1)[0]:
                        output += os.read(screen, 1 << 16)
                first_screen = time.time() - started

                for name in names[:seconds]:
                    run.cluster.request("DELETE", f"{pods}/{name}")
                    time.sleep(1)
                    while select.select([screen], [], [], 0)[0]:
                        os.read(screen, 1 << 16)
                return first_screen

        return run.repeat(1, sample)

    return measure


def ui(run: Run) -> Figures:
    """Times `sluice ui` from its start until it has sent the first view."""

    def sample(_: int) -> float:
        with ExitStack() as stack:
            started = time.time()
            environment = run.cluster.environment(run.namespace)
            streams = {"stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
            server = start([SLUICE, "ui", "--namespace", run.namespace], stack, env=environment, **streams)
            assert server.stdout
            address, token = server.stdout.readline().strip().removeprefix("http://").split("/#token=")
            connection = stack.enter_context(closing(HTTPConnection(address)))
            connection.request("GET", "/view/", headers={"Authorization": f"Bearer {token}"})
            if not any(b'"full"' in line for line in connection.getresponse()):
                raise RuntimeError("`sluice ui` closed its stream without a view of the limit")
            return time.time() - started

    return run.repeat(2, sample)


def gate(annotations: dict[str, str], labels: dict[str, str] | None = None, *, is_job: bool = False) -> Measure:
    """Times a pod's creation until its gate opens, or a Job's until it resumes. The deletion is only counted."""

    def measure(run: Run) -> Figures:
        path = collection("Job" if is_job else "Pod", run.namespace)
        version = json.loads(run.cluster.request("GET", f"{path}?limit=1"))["metadata"]["resourceVersion"]
        connection = run.stack.enter_context(closing(run.cluster.connect()))
        watch = run.cluster.send(connection, "GET", f"{path}?watch=true&resourceVersion={version}")
        changes = (json.loads(line)["object"] for line in watch)

        def sample(number: int) -> float:
            name = run.expand("sample-{new}", number)
            manifest = scenes.job(name, annotations) if is_job else scenes.pod(name, annotations, labels)
            started = time.time()
            run.cluster.create(run.namespace, manifest)
            specs = (change["spec"] for change in changes if change["metadata"].get("name") == name)
            next(spec for spec in specs if not (spec.get("schedulingGates") or spec.get("suspend")))
            seconds = time.time() - started
            run.cluster.request("DELETE", f"{path}/{name}?propagationPolicy=Background")
            return seconds

        return run.repeat(5, sample)

    return measure
