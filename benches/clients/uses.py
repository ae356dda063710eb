"""The time, API requests and bytes of each feature through pods, the CLI, Rust and Python, at two sizes.

    python benches/clients/uses.py RUST_WORKER [PATTERN]

PATTERN is a regular expression that selects rows by `SCENE: USE`. benches/README.md has the setup and the method.
"""

import math
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import scenes
from cluster import SLUICE, TESTENV, Cluster
from measures import (
    BASELINE_KEY,
    Figures,
    Measure,
    Run,
    burst,
    calls,
    cancellations,
    commands,
    embedded_cpu,
    gate,
    handover,
    handover_cpu,
    loop,
    outage,
    refusals,
    share,
    tasks,
    team_top,
    ui,
    wait_for_lock,
)
from scenes import Scene

USE_SECONDS = 120
SETUP_SECONDS = 600
CLAIM = 6
"""The writes of a claim: its creation, the lease, its status, its release, the lease's removal and its deletion."""
POD = 6
"""The requests for a pod: its creation, the lease, its gate, its deletion, the read that proves it, and the release."""
DENIAL = 5
"""The requests for a claim that times out: its creation, live reads of it and its limit, its status and deletion."""
BLOCKER = 2
"""The reads for the error of a timeout, which names what blocked it: the limit, and its holder."""
LOGIN = 2
"""The further requests of a new process that acquires slots: its user name and its watch."""
NEW_LOCK = 2
"""The further writes for a new lock or worker: its creation, and the status that fences it."""
WAIT = 3
"""The requests of a wait for a lock: a read, a watch, and the read that confirms the release."""
HEALTH = 2
"""The reads that show whether a controller is running: its Deployment and its Lease."""
SNAPSHOT = 5 + HEALTH
"""The lists that explain a queue: limits, locks, pods, claims and Jobs."""
PAGE = 500
LINEAR = ("growth", 1.5)
"""The target for a figure per call or per worker, which must not depend on their number."""
SLOWEST_REFUSAL = 0.3 / 0.046
"""The target for a refusal, relative to a claim: 0.3 s where a claim takes 46 ms."""
BURST = {"target": ("growth", 1.3), "second_target": ("first block", 0.1)}
ACQUIRE = """sh -c 'claim=$("$0" acquire --slots spare --parent $$) && "$0" release --claim "$claim"' {sluice}"""


class Use(NamedTuple):
    """One row of the table, at both sizes."""

    name: str
    measure: Measure
    necessary: float | Callable[[int], float] | None = None
    """The requests that the protocol needs for one operation, or a function of the size."""
    baseline: str | None = "claim"
    target: tuple[str, float] | None = None
    """A key of `Row.quantities`, and its bound. A share has a lower bound, which is 0 if it is only reported."""
    second_target: tuple[str, float] | None = None


BASELINES = {
    "claim": calls("sluice", f"cycle {BASELINE_KEY} own", 20),
    "kubectl": commands(f"kubectl annotate --overwrite concurrencylimit {BASELINE_KEY} sample={{new}}"),
    "queue": commands("sluice queue full", 2),
}


def sdk(name: str, measure: Callable[[str], Measure], necessary: float | None = None, **fields: object) -> list[Use]:
    """Returns a use for each SDK."""
    libraries = {"Rust": "rust", "Python": "sluice"}
    return [Use(f"{title}: {name}", measure(library), necessary, **fields) for title, library in libraries.items()]


def call(name: str, line: str, necessary: float) -> list[Use]:
    return sdk(name, lambda library: calls(library, line), necessary)


def cli(
    lines: str, necessary: float | Callable[[int], float], target: tuple[str, float] | None = None, **options: object
) -> Use:
    name = re.sub(r" ?\S*\{(?:new|log)\}| --(id|quiet|for 1h)", "", lines)
    return Use(name, commands(lines, **options), necessary, "kubectl", target)


def refused(name: str, key: str, request: str, timeout: int, writes: float, *, seconds: int = 0) -> list[Use]:
    """Returns the uses of failing calls. Their figure is the slowest call's time beyond its timeout."""
    return sdk(
        name,
        lambda library: refusals(library, key, request, timeout, seconds=seconds),
        target=("ratio", SLOWEST_REFUSAL),
        second_target=("writes", writes),
    )


def pages(requests: int) -> Callable[[int], float]:
    """Returns the necessary requests of a command with one list of `size` objects."""
    return lambda size: requests + math.ceil(size / PAGE) - 1


HANDOVER_CPU = Use("controller CPU time per handover", handover_cpu, 2 * CLAIM, None, LINEAR)

TABLE: dict[Scene, list[Use]] = {
    scenes.BUSY: [
        Use("pod: slots", gate({"slots": "db"}), POD),
        Use("pod: slots and a lock", gate({"slots": "db", "locks": "db"}), POD + 2),
        Use("pod: shared lock", gate({"locks": "schema:shared"}), POD),
        Use("pod: rate limit", gate({"rate-limits": "api"}), POD),
        Use("pod: named slot", gate({"slots": "named"}), POD),
        Use("pod: fair limit", gate({"slots": "fair"}), POD),
        Use("pod: shared limit", gate({"slots": "licences/matlab"}), POD),
        Use("pod: worker", gate({"slots": "tile"}, {"sluice.dev/worker": "pods"}), POD),
        Use("pod: startup limit", gate({"slots": "warmup"}), POD),
        Use("whole Job", gate({"slots": "jobs=1"}, is_job=True), POD),
        *call("slots", "cycle db own", CLAIM),
        *call("slots and a lock", "cycle db with-lock", CLAIM + 2),
        *call("shared lock", "cycle schema shared", CLAIM),
        *call("new lock on demand", "cycle customer new-lock", CLAIM + NEW_LOCK),
        *call("named slot", "cycle named own", CLAIM),
        *call("new worker", "cycle tile:{new} own", CLAIM + NEW_LOCK),
        *call("id", "cycle db id", CLAIM),
        *call("try once on a full limit", "try full", DENIAL + BLOCKER),
        *call("look, with five holders' descriptions", "look db", 1 + 5),
        *sdk("handover", lambda library: handover(library, "one"), 2 * CLAIM),
        # The bindings only forward these calls, so one SDK covers both.
        Use("Rust: shared limit", calls("rust", "cycle licences/matlab own"), CLAIM),
        Use("Rust: only_latest", calls("rust", "cycle db only-latest"), CLAIM),
        Use("Rust: detach and resume", calls("rust", "transfer db"), CLAIM + 2),
        Use("Python: max_hold", calls("sluice", "cycle db max-hold"), CLAIM),
        Use("Python: if_unavailable", calls("sluice", "cycle db proceed"), CLAIM),
        Use("Python: back_off, then a take", calls("sluice", "back-off api", 1), 2 * CLAIM),
        Use("Rust: lock manager, one key", calls("rust", "lock-cycle report"), CLAIM),
        Use("SluiceLockManager: one key", calls("lock-manager", "lock-cycle key", 30), CLAIM, target=("ratio", 2)),
        Use(
            "SluiceLockManager: new keys",
            calls("lock-manager", "lock-cycle {new}", 30),
            CLAIM + NEW_LOCK,
            target=("ratio", 3),
        ),
        cli("sluice run --slots db -- true", CLAIM + LOGIN),
        cli("sluice run --slots full --timeout 0s -- true", DENIAL + BLOCKER + LOGIN, ("ratio", 2), codes=(124,)),
        cli("sluice lock --create branch-{new} -- true", CLAIM + NEW_LOCK + LOGIN),
        cli("sluice rate-limit api", CLAIM + LOGIN),
        cli("sluice hold spare --for 1h --id {new}; sluice release claim/{new}", CLAIM + 1 + 2 * LOGIN, ("ratio", 2)),
        Use("sluice acquire; sluice release", commands(ACQUIRE), CLAIM + 2 * LOGIN, "kubectl"),
        cli("sluice create limit-{new} --slots 1", 2),
        cli("sluice set slots spare 6; sluice set slots spare 5", 4),
        cli("sluice pause spare; sluice resume spare", 4),
        cli("sluice quarantine spare; sluice quarantine spare --end", 6, samples=2),
        cli("sluice report db -- echo desk-1", 4),
        cli("sluice limits", 2 + HEALTH),
        cli("sluice get db", 1 + HEALTH),
        cli("sluice holders tile", 3 + HEALTH),
        cli("sluice holders batch", 3 + HEALTH),
        cli("sluice history db {log}", 0),
    ],
    scenes.CALLS: [
        *sdk("slot in a loop", lambda library: loop(library, "cycle pool"), target=LINEAR),
        *sdk("tasks on 10 slots", lambda library: tasks(library, "pool"), target=LINEAR),
        *sdk("rate limit in a loop", lambda library: loop(library, "take api"), target=LINEAR),
        *sdk("rate limit with spent", lambda library: loop(library, "spend api"), target=LINEAR),
    ],
    scenes.EMBEDDED: sdk(
        "CPU time per embedded worker", lambda library: embedded_cpu(library, "embedded"), baseline=None, target=LINEAR
    ),
    scenes.EMBEDDED_TASKS: sdk(
        "CPU time per task", lambda library: embedded_cpu(library, "embedded-tasks"), baseline=None, target=LINEAR
    ),
    scenes.REFUSALS: [
        *refused("slowest try, at once", "full", "", 0, 0.3),
        *refused("slowest try, for 10 s", "full", "", 0, 0.3, seconds=10),
        *refused("slowest timeout, at once", "full", "", 200, 0.8),
        *refused("slowest timeout, for 10 s", "full", "", 200, 0.3, seconds=10),
        *refused("slowest try of a lock", "taken", "lock", 0, 0.3),
        *refused("slowest try of a rate", "spent", "rate", 0, 0.3),
        *refused("slowest try of a worker", "tile:full", "", 0, 0.3),
        *sdk("cancellation", lambda library: cancellations(library, "full"), target=LINEAR),
        cli("sluice lock taken --timeout 0s -- true", DENIAL + BLOCKER + LOGIN, codes=(124,)),
        cli("sluice rate-limit spent --timeout 0s", DENIAL + BLOCKER + LOGIN, codes=(124,)),
        cli("sluice run --slots tile:full --timeout 0s -- true", DENIAL + BLOCKER + LOGIN, codes=(124,)),
        # The controller deletes these claims once it resumes, which would count for a later row.
        *sdk("slowest timeout without a controller", lambda library: outage(library, "free"), target=("ratio", 1)),
    ],
    scenes.RATES: [
        Use("Python: share with a burst of a tenth", share("sluice", "process"), None, None, ("share", 0.9)),
        Use(
            "Python: share with a burst of a tenth, 4 processes",
            share("sluice", "processes", 4),
            None,
            None,
            ("share", 0.9),
        ),
    ],
    scenes.SINGLE_SLOT: [Use("Rust: share with a burst of 1", share("rust", "process"), CLAIM, None, ("share", 0))],
    scenes.WAITS: [Use("lock manager: wait_for_lock", wait_for_lock, WAIT + CLAIM // 2, target=("ratio", 2))],
    scenes.WORKERS: [
        HANDOVER_CPU,
        cli("sluice get tile", pages(2 + HEALTH), samples=2),
        cli("sluice holders tile", pages(3 + HEALTH), samples=2),
    ],
    scenes.WAITING_WORKERS: [
        HANDOVER_CPU,
    ],
    scenes.HOLDS: [
        cli("sluice holders db", pages(2 + HEALTH), ("requests", 10), samples=2),
        cli("sluice why climit/db", pages(SNAPSHOT), samples=2),
        cli("sluice report db -- echo desk-1", pages(4), samples=2),
    ],
    scenes.LOCKS: [
        Use("a team's sluice top for 5 s", team_top(5), None, "kubectl", ("growth of bytes", 1.2)),
        cli("sluice why pod-29", SNAPSHOT + 2, ("growth of bytes", 1.2), samples=2, is_member=True),
        cli("sluice limits", pages(2 + HEALTH), samples=2),
    ],
    scenes.BURSTS: [
        *sdk("new locks at once", lambda library: burst(library, "job", "new-lock"), CLAIM + NEW_LOCK, **BURST),
        Use(
            "Python: new locks at once, as a member",
            burst("sluice", "job", "new-lock", is_member=True),
            CLAIM + NEW_LOCK,
            **BURST,
        ),
        *sdk("new workers at once", lambda library: burst(library, "tile:{new}", ""), CLAIM + NEW_LOCK, target=LINEAR),
    ],
    scenes.QUEUE: [
        cli("sluice queue full", pages(SNAPSHOT), samples=2),
        Use("sluice check", commands("sluice check", 1, (0, 1)), None, "queue", ("ratio of bytes", 1.2)),
        cli("sluice why pod-299", pages(SNAPSHOT + 2), samples=2),
        Use("sluice ui: first view", ui, None, "kubectl"),
        Use("Python: try once", calls("sluice", "try full"), DENIAL + BLOCKER),
        Use("pod: another limit", gate({"slots": BASELINE_KEY}), POD),
    ],
}


@dataclass
class Row:
    """The result of one use at one size."""

    scene: Scene
    use: Use
    size: int
    figures: Figures
    baseline: Figures | None
    usual: Figures | None
    """The figures at the usual size, if this row has ten times that."""

    @property
    def necessary(self) -> float | None:
        necessary = self.use.necessary
        return necessary(self.size) if callable(necessary) else necessary

    @property
    def quantities(self) -> dict[str, float]:
        figures = self.figures
        writes = (count for kind, count in figures.requests.items() if kind.split()[0] not in ("GET", "LIST", "WATCH"))
        quantities = {"requests": sum(figures.requests.values()), "writes": sum(writes)}
        if figures.first_block is not None and self.usual:
            quantities["first block"] = figures.first_block
        if self.use.target and self.use.target[0] == "share":
            return {**quantities, "share": figures.value}
        for name, other in (("ratio", self.baseline), ("growth", self.usual)):
            if other:
                quantities[name] = figures.value / other.value
                quantities[f"{name} of bytes"] = figures.received / max(other.received, 1)
        return quantities

    def bounds(self) -> Iterator[tuple[float, str]]:
        """Yields the factor by which the row exceeds each bound, and a description."""
        quantities = self.quantities
        requests = ("requests", 2 * self.necessary) if self.necessary else None
        bounds = [self.use.target, self.use.second_target, ("growth", 10), requests]
        for name, bound in filter(None, bounds):
            if name == "share" and self.size > self.scene.size:
                yield bound / max(quantities[name], 1e-9), f"share {quantities[name]:.2f} >= {bound:g}"
            elif name != "share" and name in quantities:
                yield quantities[name] / bound, f"{name} {quantities[name]:.2f} <= {bound:g}"

    def badness(self) -> tuple[float, float]:
        """Returns the sort key: the largest factor by which the row misses a bound, and then its ratio."""
        return max([1, *(factor for factor, _ in self.bounds())]), self.quantities.get("ratio", 0)

    def __str__(self) -> str:
        quantities = self.quantities
        value = f"{self.figures.value:.0%}" if "share" in quantities else f"{1e3 * self.figures.value:.3f} ms"
        ratio = f"{quantities['ratio']:.2f} {self.use.baseline:7}" if "ratio" in quantities else ""
        growth = f"{quantities['growth']:.2f}" if "growth" in quantities else ""
        necessary = "" if self.necessary is None else f"{self.necessary:g}"
        targets = [target for target in (self.use.target, self.use.second_target) if target and target[1]]
        measured_targets = sum(name in quantities for name, _ in targets)
        verdicts = [
            f"{text} {'MISSED' if factor > 1 else 'reached'}"
            for index, (factor, text) in enumerate(self.bounds())
            if factor > 1 or index < measured_targets
        ]
        columns = [self.use.name, f"{self.size} {self.scene.unit}", value, ratio, growth]
        columns += [f"{quantities['requests']:.2f}", necessary, f"{self.figures.received / 1e3:.1f}"]
        return FORMAT.format(*columns, "; ".join(verdicts))


FORMAT = "{:54} {:>20} {:>12} {:>15} {:>6} {:>8} {:>9} {:>9}  {}"


@contextmanager
def attempt(what: str, seconds: int, failures: list[str]) -> Iterator[None]:
    """Records an error or a timeout of the block, so that the other rows are still measured."""
    signal.alarm(seconds)
    try:
        yield
    except Exception as error:
        failures.append(f"FAILED {what}: {error!r}")
        print(failures[-1], file=sys.stderr)
    finally:
        signal.alarm(0)


def on_alarm(*_: object) -> None:
    raise RuntimeError("timed out")


def measure_scene(cluster: Cluster, scene: Scene, uses: list[Use], rust_worker: str, failures: list[str]) -> list[Row]:
    rows: list[Row] = []
    usual: dict[str, Figures] = {}

    def run(name: str, measure: Measure, size: int) -> Figures | None:
        figures = None
        with attempt(f"{scene.name}: {name}, {size} {scene.unit}", USE_SECONDS, failures), ExitStack() as stack:
            figures = measure(Run(cluster, scene, size, rust_worker, stack))
            requests = ", ".join(f"{count:.3g} {kind}" for kind, count in figures.requests.items())
            progress = f"{scene.name}: {name}, {size}: {figures.value:.3g}; {requests}"
            print(time.strftime("%T"), progress, file=sys.stderr)
        return figures

    for numbers in (range(scene.size), range(scene.size, 10 * scene.size)):
        size = numbers.stop
        is_grown = False
        with attempt(f"{scene.name}: setup of {size} {scene.unit}", SETUP_SECONDS, failures):
            if numbers.start == 0:
                cluster.create_namespace(scene.name)
                scenes.create(cluster, scene.name, [scenes.limit(BASELINE_KEY, 10)])
            scene.grow(cluster, scene.name, numbers)
            cluster.settled_requests(1)
            is_grown = True
        if not is_grown:
            break

        needed = {use.baseline for use in uses}
        baselines = {name: run(name, measure, size) for name, measure in BASELINES.items() if name in needed}
        for use in uses:
            if figures := run(use.name, use.measure, size):
                rows.append(Row(scene, use, size, figures, baselines.get(use.baseline), usual.get(use.name)))
                usual[use.name] = figures
    return rows


def main(rust_worker: str, pattern: str = "") -> int:
    started = time.monotonic()
    signal.signal(signal.SIGALRM, on_alarm)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    for program in (SLUICE, TESTENV, rust_worker):
        if not os.access(program, os.X_OK):
            sys.exit(f"failed to find the executable {program}; build it as benches/README.md describes")
    programs = subprocess.run([TESTENV, "build"], check=True, stdout=subprocess.PIPE, text=True).stdout
    os.environ["PATH"] += f":{Path(programs.splitlines()[0]).parent}"

    rows: list[Row] = []
    failures: list[str] = []
    with ExitStack() as stack:
        cluster = None
        for scene, all_uses in TABLE.items():
            uses = [use for use in all_uses if re.search(pattern, f"{scene.name}: {use.name}")]
            if uses and (cluster is None or scene.needs_new_cluster):
                stack.close()
                cluster = None
                with attempt(f"{scene.name}: start of a control plane", SETUP_SECONDS, failures):
                    cluster = Cluster(stack)
            if uses and cluster:
                rows += measure_scene(cluster, scene, uses, rust_worker, failures)

    print(FORMAT.format("use", "size", "mean", "ratio baseline", "growth", "requests", "necessary", "kB", "bounds"))
    print(*failures, *sorted(rows, key=Row.badness, reverse=True), sep="\n")
    print(
        f"{os.cpu_count()} cores, load average at the end {os.getloadavg()[0]:.1f}, {time.monotonic() - started:.0f} s"
    )
    return 1 if failures or not rows else 0


if __name__ == "__main__":
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    sys.exit(main(*sys.argv[1:]))
