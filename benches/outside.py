"""A database with 100 connections that Jobs share with other clients: measures rejections and utilization.

    python benches/outside.py [SLOTS]    # by default 80, with reports; 25 for a fixed safe number without them

`pgbench` is the other user, with 10 to 70 connections. It takes up to 15 more while a pod runs, which SLOTS has to
leave free: with 87 slots it is sometimes rejected, the pods never. 200 pods of five connections each wait for a limit.
The nodes of the test control plane start no processes, so this script opens the connections of each running pod, as
another user.

It needs PostgreSQL and pgbench, `kubectl` and `sluice` in the path, and the KUBECONFIG of `sluice-testenv up`, with
Sluice installed there and a controller running.
"""

import contextlib
import http.client
import json
import os
import pwd
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

CONNECTIONS = 100
# PostgreSQL reserves three of them for its superuser.
USABLE = CONNECTIONS - 3
EACH = 5
JOBS = 200
HOLDS = 5.0
# Seconds between closing a pod's connections and its termination.
MARGIN = 0.5
OUTSIDE = (10, 70)
STEP_EVERY = 2.0
PORT = 25432
API = 25433
LIMITS = "/apis/sluice.dev/v1alpha1/namespaces/{}/concurrencylimits"


class Database:
    """A PostgreSQL server of this run, with its own user if this one is root."""

    def __init__(self, folder: str) -> None:
        self.folder = folder
        self.user = pwd.getpwnam("postgres") if os.geteuid() == 0 else None
        if self.user:
            os.chown(folder, self.user.pw_uid, self.user.pw_gid)
        data = f"{folder}/data"
        self.run("initdb", "-D", data, "-A", "trust", "-U", "postgres")
        options = f"-c max_connections={CONNECTIONS} -c listen_addresses= -p {PORT} -k {folder}"
        self.run("pg_ctl", "-w", "-D", data, "-l", f"{folder}/log", "-o", options, "start")
        self.environment = {
            **os.environ,
            "PGHOST": folder,
            "PGPORT": str(PORT),
            "PGUSER": "postgres",
            "PGDATABASE": "postgres",
        }
        for statement in ("create user jobs", "create user people", "grant pg_read_all_data to people"):
            subprocess.run(["psql", "-qc", statement], env=self.environment, check=True)
        subprocess.run(["pgbench", "-iq"], env=self.environment, check=True, capture_output=True)

    def run(self, program: str, *arguments: str) -> None:
        found = sorted(Path("/usr/lib/postgresql").glob(f"*/bin/{program}"))
        command = [str(found[-1]) if found else program, *arguments]
        user, group = (self.user.pw_uid, self.user.pw_gid) if self.user else (None, None)
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL, cwd=self.folder, user=user, group=group)

    def connect(self, user: str) -> socket.socket | None:
        """Opens a connection as a client does. Returns `None` if the server rejects it."""
        client = socket.socket(socket.AF_UNIX)
        start = (196608).to_bytes(4, "big") + f"user\0{user}\0database\0postgres\0\0".encode()
        with contextlib.suppress(ConnectionError):
            client.connect(f"{self.folder}/.s.PGSQL.{PORT}")
            client.sendall((len(start) + 4).to_bytes(4, "big") + start)
            if client.recv(1) == b"R":
                return client
        client.close()
        return None

    def used(self) -> int:
        """Returns the number of connections, excluding the superuser's."""
        query = "select count(*) from pg_stat_activity where usename in ('jobs', 'people')"
        command = ["psql", "-Atc", query]
        return int(subprocess.run(command, env=self.environment, check=True, capture_output=True).stdout)

    def stop(self) -> None:
        self.run("pg_ctl", "-D", f"{self.folder}/data", "-m", "immediate", "stop")


class ExternalClients:
    """Clients outside the cluster, whose number of connections rises and falls between two bounds."""

    def __init__(self, database: Database) -> None:
        self.database = database
        self.rejected = 0
        self.running: list[subprocess.Popen[bytes]] = []
        self.stopped = threading.Event()
        self.thread = threading.Thread(target=self.move)
        self.thread.start()

    def move(self) -> None:
        least, most = (bound // EACH for bound in OUTSIDE)
        grows = True
        while not self.stopped.wait(STEP_EVERY if len(self.running) >= least else 0):
            self.rejected += EACH * sum(it.poll() is not None for it in self.running)
            self.running = [it for it in self.running if it.poll() is None]
            grows = len(self.running) < most if grows else len(self.running) <= least
            if grows:
                command = ["pgbench", "-n", "-S", "-c", str(EACH), "-R", "10", "-T", "3600"]
                environment = {**self.database.environment, "PGUSER": "people"}
                quiet = subprocess.DEVNULL
                self.running.append(subprocess.Popen(command, env=environment, stdout=quiet))
            else:
                last = self.running.pop(0)
                last.terminate()
                last.wait()

    def stop(self) -> None:
        self.stopped.set()
        self.thread.join()
        for program in self.running:
            program.kill()
            program.wait()


def call(method: str, path: str, body: dict[str, Any], kind: str = "application/json") -> dict[str, Any]:
    connection = http.client.HTTPConnection("127.0.0.1", API)
    connection.request(method, path, json.dumps(body), {"Content-Type": kind})
    response = connection.getresponse()
    found: dict[str, Any] = json.loads(response.read())
    if response.status >= 300:
        raise SystemExit(f"{method} {path}: {found.get('message')}")
    return found


def pods(namespace: str) -> Iterator[dict[str, Any]]:
    """Each version of each pod of a namespace."""
    connection = http.client.HTTPConnection("127.0.0.1", API)
    connection.request("GET", f"/api/v1/namespaces/{namespace}/pods?watch=true")
    response = connection.getresponse()
    while line := response.readline():
        yield json.loads(line)["object"]


class Jobs:
    """Pods that need connections. Those of each pod are opened when it runs, and closed before it terminates."""

    def __init__(self, database: Database, namespace: str) -> None:
        self.database = database
        self.begun: set[str] = set()
        self.rejected = 0
        self.done = threading.Semaphore(0)
        self.lock = threading.Lock()
        self.opened: dict[str, float] = {}
        threading.Thread(target=self.watch, args=[namespace], daemon=True).start()

    def watch(self, namespace: str) -> None:
        for pod in pods(namespace):
            name = pod["metadata"]["name"]
            if not pod["spec"].get("schedulingGates"):
                self.opened.setdefault(name, time.monotonic())
            if pod["status"].get("phase") == "Running" and name not in self.begun:
                self.begun.add(name)
                threading.Thread(target=self.work, daemon=True).start()

    def work(self) -> None:
        connections = [self.database.connect("jobs") for _ in range(EACH)]
        held = [it for it in connections if it]
        with self.lock:
            self.rejected += len(held) < EACH
        time.sleep(HOLDS)
        for connection in held:
            connection.close()
        self.done.release()


def pod(name: str, limit: str, slots: int) -> dict[str, Any]:
    annotations = {"sluice.dev/slots": f"{limit}={slots}", "testenv.sluice.dev/run-for": f"{HOLDS + MARGIN}s"}
    container = {"name": "job", "image": "none"}
    return {
        "metadata": {"name": name, "annotations": annotations},
        "spec": {"restartPolicy": "Never", "containers": [container]},
    }


def handed_over(namespace: str, jobs: Jobs) -> float:
    """The median time from a report to the next open gate, in milliseconds."""
    limits = LIMITS.format(namespace)
    took = []
    for number in range(10):
        name = f"next-{number}"
        report = {"metadata": {"name": name, "annotations": {"sluice.dev/outside": "1 2026-01-01T00:00:00Z"}}}
        call(
            "POST",
            limits,
            {"apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit", "spec": {"slots": 1}, **report},
        )
        call("POST", f"/api/v1/namespaces/{namespace}/pods", pod(name, name, 1))
        time.sleep(2)
        begun = time.monotonic()
        report["metadata"]["annotations"] = {"sluice.dev/outside": "0 2026-01-01T00:00:01Z"}
        call("PATCH", f"{limits}/{name}", report, "application/merge-patch+json")
        while name not in jobs.opened:
            time.sleep(0.001)
        took.append(1000 * (jobs.opened[name] - begun))
    return statistics.median(took)


def measure(database: Database, namespace: str, slots: int) -> None:
    reports = slots > USABLE - OUTSIDE[1]
    spec = {"slots": slots, "order": "Strict"}
    limit = {"apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit", "metadata": {"name": "database"}}
    call("POST", LIMITS.format(namespace), {**limit, "spec": spec})
    external, jobs = ExternalClients(database), Jobs(database, namespace)
    reporter = None
    if reports:
        query = "select 'people', count(*) from pg_stat_activity where usename = 'people'"
        command = [
            "sluice",
            "report",
            "database",
            "-n",
            namespace,
            "--every",
            "1s",
            "--",
            "psql",
            "-XAtF ",
            "-c",
            query,
        ]
        reporter = subprocess.Popen(command, env=database.environment, stdout=subprocess.DEVNULL)
        time.sleep(3)
    for number in range(JOBS):
        call("POST", f"/api/v1/namespaces/{namespace}/pods", pod(f"job-{number}", "database", EACH))
    used = []
    for _ in range(JOBS):
        while not jobs.done.acquire(timeout=0.1):
            # Only while some pods still wait for connections.
            if len(jobs.begun) < JOBS:
                used.append(database.used())
    if reporter:
        reporter.terminate()
        reporter.wait()
    external.stop()
    share = statistics.mean(used) / USABLE
    print(f"slots {slots}, reports: {'yes' if reports else 'no'}")
    print(f"  Jobs rejected: {jobs.rejected} of {JOBS}; pgbench connections rejected: {external.rejected}")
    print(f"  used while Jobs wait: {share:.0%} of {USABLE} connections")
    if reports:
        print(f"  from a report to the next open gate, median: {handed_over(namespace, jobs):.0f} ms")


def main() -> None:
    slots = int(sys.argv[1]) if len(sys.argv) > 1 else 80
    namespace = f"outside-{os.getpid()}"
    proxy = subprocess.Popen(["kubectl", "proxy", f"--port={API}"], stdout=subprocess.DEVNULL)
    with tempfile.TemporaryDirectory() as folder:
        database = Database(folder)
        try:
            time.sleep(1)
            call("POST", "/api/v1/namespaces", {"metadata": {"name": namespace}})
            measure(database, namespace, slots)
        finally:
            subprocess.run(["kubectl", "delete", "namespace", namespace, "--wait=false"], stdout=subprocess.DEVNULL)
            proxy.terminate()
            proxy.wait()
            database.stop()


if __name__ == "__main__":
    main()
