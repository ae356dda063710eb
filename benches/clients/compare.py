"""What an application pays for a slot: Sluice's SDKs, beside Prefect's server and a Redis lock in the same run.

    pip install dist/kube_sluice-*.whl prefect redis
    python benches/clients/compare.py RUST_WORKER

RUST_WORKER is the executable from `cargo bench --no-run --bench client-worker`. Needs `redis-server`, `kubectl`,
and the control plane of benches/README.md#a-control-plane-for-the-scripts.

Each contender runs in two worker processes, whose commands `worker.py` documents.
Contenders take turns, sample by sample.
"""

import json
import math
import os
import random
import re
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from processes import Worker, kubectl

SAMPLES = 100
LOOP = 200
IDLE = 1.3
"""Seconds between a worker's isolated calls, after which Sluice no longer retains a claim."""
RATE = 10_000
"""The burst and the refill per second of the rate limit, so that no take has to wait for slots."""
WRITES = re.compile(r'^apiserver_request_total\{.*group="sluice.dev".*verb="(?:POST|PUT|PATCH|DELETE)".* (\S+)$', re.M)


class Contender:
    """A client library, with two workers and its own limits."""

    def __init__(self, name: str, command: list[str], stack: ExitStack) -> None:
        self.name = name
        self.slot, self.rate = f"{name}-slot", f"{name}-rate"
        self.first, self.second = Worker(command, stack), Worker(command, stack)

    def cycle(self) -> float:
        return self.first.duration("cycle", self.slot)

    def take(self) -> float:
        return self.first.duration("take", self.rate)

    def handover(self) -> float:
        """Returns the time from the start of a release until the waiting process has the slot."""
        self.first.duration("acquire", self.slot)
        self.second.send("acquire", self.slot)
        # A random hold time, because Redis's client polls every 0.1 s.
        time.sleep(random.uniform(0.2, 0.3))
        self.first.send("release", self.slot)
        released = self.first.result().started
        acquired = self.second.result().finished
        self.second.duration("release", self.slot)
        return acquired - released


def api_writes() -> float:
    """Returns the API server's count of writes to Sluice's resources, once background releases have finished."""
    time.sleep(7)
    return sum(float(count) for count in WRITES.findall(kubectl("get", "--raw", "/metrics")))


@contextmanager
def server(command: Callable[[int], list[str]]) -> Iterator[int]:
    """Runs a server on a free port, and yields the port once it accepts connections."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    with subprocess.Popen(command(port), stdout=subprocess.DEVNULL) as process:
        try:
            deadline = time.monotonic() + 120
            while not is_listening(port):
                if time.monotonic() > deadline or process.poll() is not None:
                    raise RuntimeError(f"failed to start {command(port)[0]}")
                time.sleep(0.2)
            yield port
        finally:
            process.terminate()


def is_listening(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


def start_alternatives(folder: str, stack: ExitStack) -> None:
    """Starts Prefect's server and Redis with their default durability, and creates Prefect's limits."""
    os.environ.update(PREFECT_HOME=folder, DO_NOT_TRACK="1", PREFECT_SERVER_ANALYTICS_ENABLED="false")
    prefect = [sys.executable, "-m", "prefect", "server", "start", "--no-ui", "--port"]
    port = stack.enter_context(server(lambda port: [*prefect, str(port)]))
    os.environ["PREFECT_API_URL"] = url = f"http://127.0.0.1:{port}/api"
    limits = [
        {"name": "prefect-slot", "limit": 1},
        {"name": "prefect-rate", "limit": RATE, "slot_decay_per_second": RATE},
    ]
    for limit in limits:
        headers = {"Content-Type": "application/json"}
        request = urllib.request.Request(f"{url}/v2/concurrency_limits/", json.dumps(limit).encode(), headers)
        urllib.request.urlopen(request).close()

    redis = ["redis-server", "--bind", "127.0.0.1", "--dir", folder, "--port"]
    port = stack.enter_context(server(lambda port: [*redis, str(port)]))
    os.environ["REDIS_URL"] = f"redis://127.0.0.1:{port}"


def create_limits(folder: str, stack: ExitStack) -> None:
    """Creates Sluice's limits in a new namespace, and selects it in a copy of the kubeconfig."""
    namespace = f"clients-{uuid.uuid4().hex[:8]}"
    kubeconfig = Path(folder, "kubeconfig")
    kubeconfig.write_text(kubectl("config", "view", "--raw", "--minify", "--flatten"))
    os.environ["KUBECONFIG"] = str(kubeconfig)
    kubectl("config", "set-context", "--current", "--namespace", namespace)
    kubectl("create", "namespace", namespace)
    stack.callback(kubectl, "delete", "namespace", namespace, "--wait=false")

    specs = {"slot": {"slots": 1}, "rate": {"slots": RATE, "decay": {"slots": RATE, "perSeconds": 1}}}
    for name in ("rust", "python"):
        for kind, spec in specs.items():
            limit = {"apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit", "spec": spec}
            kubectl("create", "-f", "-", text=json.dumps({**limit, "metadata": {"name": f"{name}-{kind}"}}))


def measure(title: str, contenders: list[Contender], sample: Callable[[Contender], float], *, is_loop: bool) -> None:
    """Prints the statistics of each contender, and its ratio to Prefect."""
    times: dict[str, list[float]] = {it.name: [] for it in contenders}
    writes = api_writes()
    if is_loop:
        for contender in contenders:
            times[contender.name] = [sample(contender) for _ in range(LOOP)]
    else:
        for number in range(SAMPLES):
            # The first sample after an idle interval is slower, so each contender is first equally often.
            first = number % len(contenders)
            for contender in contenders[first:] + contenders[:first]:
                times[contender.name].append(sample(contender))
                # Lets background work finish before the next contender's sample.
                time.sleep(0.1)
            time.sleep(IDLE)
    writes = (api_writes() - writes) / (len(times["rust"]) + len(times["python"]))

    print(f"{title}: {writes:.2f} API writes per sample of Sluice")
    baseline = statistics.median(times["prefect"])
    for name, samples in times.items():
        median, p99 = statistics.median(samples), sorted(samples)[math.ceil(0.99 * len(samples)) - 1]
        mean = statistics.mean(samples)
        figures = f"median {1e3 * median:8.3f} ms, p99 {1e3 * p99:8.3f} ms, mean {1e3 * mean:8.3f} ms"
        print(f"  {name:8} {figures}; Prefect takes {baseline / median:.1f} times as long", flush=True)


def main() -> None:
    with ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        start_alternatives(folder, stack)
        create_limits(folder, stack)
        worker = [sys.executable, str(Path(__file__).with_name("worker.py"))]
        contenders = [
            Contender("rust", [sys.argv[1]], stack),
            Contender("python", [*worker, "sluice"], stack),
            Contender("prefect", [*worker, "prefect"], stack),
            Contender("redis", [*worker, "redis"], stack),
        ]
        # The first calls connect.
        for contender in contenders:
            contender.handover()
            contender.take()

        measure("isolated cycle", contenders, Contender.cycle, is_loop=False)
        measure("cycle in a loop", contenders, Contender.cycle, is_loop=True)
        measure("handover", contenders, Contender.handover, is_loop=False)
        measure("take from a rate limit in a loop", contenders, Contender.take, is_loop=True)


if __name__ == "__main__":
    main()
