#!/usr/bin/env python3
"""Builds all tests, runs the executables concurrently, and prints the wall and CPU time of each.

  tests/suite.py           all tests but the longest
  tests/suite.py --fast    those that need no control plane

`tests/run` installs the tools and then calls this. Cargo runs executables one after another, which leaves the cores
idle while the integration tests wait for leases to expire.
"""

import enum
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
import tomllib
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent


class Kind(enum.Enum):
    """What a job needs from the machine."""

    # Tests with deadlines that use most of two cores. They come first, and only background jobs run beside them.
    EXCLUSIVE = enum.auto()
    # Other tests with deadlines. They follow, REAL_TIME_JOBS at a time.
    REAL_TIME = enum.auto()
    # CPU-bound tests without deadlines. They run throughout, one after another, only while a core is idle.
    BACKGROUND = enum.auto()


REAL_TIME_JOBS = 2


@dataclass(frozen=True)
class Job:
    """One run of a test executable. Without `prefixes`, it runs the tests that no other job selects."""

    target: str
    kind: Kind
    # The name prefixes of the tests that need a control plane.
    control_plane: tuple[str, ...] = ()
    prefixes: tuple[str, ...] = ()
    label: str = ""

    @property
    def name(self) -> str:
        return f"{self.target} ({self.label})" if self.label else self.target


ALL = ("",)
OFFLINE_INTEGRATION_TESTS = (
    "chart::gates::",
    "chart::install::install_manifests_match",
    "chart::keys::",
    "chart::platforms::",
    "chart::rbac::",
    "chart::render::",
    "chart::values::",
    "cli::named_slots_page::example_file_contains",
    "cli::recipes::locks::migration_image",
    "cli::report_scripts::",
    "crds::every_rule_has_both_cases",
    "crds::named::clients_reject",
    "docs::",
    "metrics::alerts_fire",
    "purity::",
    "release::",
    "sdk::holder_log::",
    "sdk_docs::",
    "support::",
)
# These assert a latency or a rate, which an API server that serves ten other tests cannot guarantee.
LATENCY_TESTS = (
    "faults::hung::",
    "scenarios::fault_isolation::unpatchable_pods",
    "sdk::dead_process::idle_claim_of_a_stopped_process",
    "sdk::reuse::busy_client",
    "sdk::reuse::pooled_claim_serves",
    "sdk::reuse_rate::clients_use_the_full_rate",
    "sdk::reuse_rate::two_rates",
)
DOCTESTS = "doctests"
# Jobs of one kind start in this order, so the slow ones come first. An executable that is not listed is a real-time job
# without a control plane.
JOBS = [
    Job("it", Kind.EXCLUSIVE, control_plane=ALL),
    Job("it", Kind.EXCLUSIVE, control_plane=ALL, prefixes=LATENCY_TESTS, label="latency"),
    Job("chaos", Kind.EXCLUSIVE, control_plane=ALL),
    Job("python", Kind.REAL_TIME, control_plane=("control_plane",)),
    Job("testenv", Kind.REAL_TIME, control_plane=ALL),
    Job("sim", Kind.REAL_TIME, control_plane=ALL, prefixes=("contract::",), label="contract"),
    Job("sluice_chaos", Kind.REAL_TIME, control_plane=("proxy::tests::",)),
    Job("sim", Kind.BACKGROUND),
    Job("it", Kind.BACKGROUND, prefixes=OFFLINE_INTEGRATION_TESTS, label="no control plane"),
    Job("small", Kind.BACKGROUND),
    Job("workloads", Kind.BACKGROUND),
    Job("histories", Kind.BACKGROUND),
    Job("sluice_core", Kind.BACKGROUND),
]


@dataclass(frozen=True)
class Executable:
    """A command that runs tests, and its package's directory."""

    command: list[str]
    directory: Path


@dataclass(frozen=True)
class Result:
    """The outcome of a job. `cpu_seconds` includes only the child processes that the executable waited for."""

    name: str
    passed: bool
    wall_seconds: float
    cpu_seconds: float


def build() -> dict[str, Executable]:
    """Builds what `cargo test` builds, and returns the executables by target name."""
    command = ["cargo", "test", "--no-run", "--message-format=json-render-diagnostics"]
    cargo = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True)
    if cargo.returncode != 0:
        sys.exit(cargo.returncode)
    executables = {DOCTESTS: Executable(["cargo", "test", "--quiet", "--no-fail-fast", "--doc", "--"], ROOT)}
    for message in map(json.loads, cargo.stdout.splitlines()):
        if message["reason"] == "compiler-artifact" and message["profile"]["test"]:
            name = message["target"]["name"]
            if name in executables:
                sys.exit(f"tests/suite.py: two test targets are named {name}; rename one")
            executables[name] = Executable([message["executable"]], Path(message["manifest_path"]).parent)
    return executables


def all_jobs(executables: dict[str, Executable]) -> list[Job]:
    """Returns jobs that together run every test exactly once."""
    if unknown := {job.target for job in JOBS} - executables.keys():
        sys.exit(f"tests/suite.py: JOBS lists targets that do not exist: {', '.join(sorted(unknown))}")
    complete = {job.target for job in JOBS if not job.prefixes}
    return JOBS + [Job(target, Kind.REAL_TIME) for target in sorted(executables.keys() - complete)]


def filters(job: Job, executable: Executable, fast: bool) -> list[str]:
    """Returns the arguments that select a job's tests. They are exact names, because libtest matches any substring."""
    excluded = job.control_plane if fast else ()
    if not job.prefixes:
        excluded += tuple(prefix for other in JOBS if other.target == job.target for prefix in other.prefixes)
    if not job.prefixes and not excluded:
        return []
    listing = subprocess.check_output([*executable.command, "--list", "--format=terse"], text=True)
    names = [line.removesuffix(": test") for line in listing.splitlines()]
    if unused := [prefix for prefix in job.prefixes + excluded if not any(name.startswith(prefix) for name in names)]:
        sys.exit(f"tests/suite.py: no test of {job.target} starts with {', '.join(unused)}; update JOBS")
    selected = (name for name in names if name.startswith(job.prefixes or ALL) and not name.startswith(excluded))
    return ["--exact", *selected]


OUTPUT_LOCK = threading.Lock()


def run(job: Job, executable: Executable, arguments: list[str], environment: dict[str, str]) -> Result:
    """Runs a job as Cargo would, and prints its output in one piece when it exits."""
    priority = ["chrt", "--idle", "0"] if job.kind is Kind.BACKGROUND else []
    command = [*priority, *executable.command, *arguments]
    started = time.monotonic()
    with tempfile.TemporaryFile() as output:
        process = subprocess.Popen(
            command,
            cwd=executable.directory,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
        )
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        result = Result(job.name, process.returncode == 0, time.monotonic() - started, usage.ru_utime + usage.ru_stime)
        output.seek(0)
        with OUTPUT_LOCK:
            print(f"     Running {job.name}\n{output.read().decode(errors='replace')}", flush=True)
    return result


def report(results: list[Result], wall_seconds: float) -> None:
    print(f"{'wall':>6} {'CPU':>6}  executable")
    for result in sorted(results, key=lambda result: -result.wall_seconds):
        verdict = "" if result.passed else "  FAILED"
        print(f"{result.wall_seconds:4.0f} s {result.cpu_seconds:4.0f} s  {result.name}{verdict}")
    print(f"{wall_seconds:4.0f} s {sum(result.cpu_seconds for result in results):4.0f} s  in total, without the build")


def main() -> None:
    if sys.argv[1:] not in ([], ["--fast"]):
        sys.exit("usage: tests/suite.py [--fast]")
    fast = bool(sys.argv[1:])
    executables = build()
    jobs = [job for job in all_jobs(executables) if not (fast and job.control_plane == ALL)]
    arguments = {job: filters(job, executables[job.target], fast) for job in jobs}
    environment = tomllib.loads((ROOT / ".cargo/config.toml").read_text())["env"] | dict(os.environ)
    if fast:
        environment["SLUICE_TESTENV_DISABLED"] = "1"
    pools = {kind: ThreadPoolExecutor(REAL_TIME_JOBS if kind is Kind.REAL_TIME else 1) for kind in Kind}

    def start(kind: Kind) -> list[Future[Result]]:
        selected = (job for job in jobs if job.kind is kind)
        return [pools[kind].submit(run, job, executables[job.target], arguments[job], environment) for job in selected]

    started = time.monotonic()
    try:
        futures = start(Kind.BACKGROUND)
        futures += wait(start(Kind.EXCLUSIVE)).done
        futures += start(Kind.REAL_TIME)
        results = [future.result() for future in futures]
    finally:
        # Ctrl-C reaches the running executables. This keeps the queued ones from starting.
        for pool in pools.values():
            pool.shutdown(wait=False, cancel_futures=True)
    report(results, time.monotonic() - started)
    sys.exit(0 if all(result.passed for result in results) else 1)


if __name__ == "__main__":
    main()
