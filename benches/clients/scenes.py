"""The cluster states of `uses.py`. Each has its own namespace, and grows from a usual size to ten times that."""

import json
import subprocess
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from cluster import SLUICE, Cluster, Object, collection, eventually
from processes import kubectl

SHARED = {"allowedNamespaces": {"from": "All"}}


@dataclass(frozen=True)
class Scene:
    """A state with `size` of `unit`. `grow` adds the objects with the given numbers, first from 0."""

    name: str
    size: int
    unit: str
    grow: Callable[[Cluster, str, range], None]
    needs_new_cluster: bool = False


def limit(name: str, slots: int, **spec: object) -> Object:
    return {"kind": "ConcurrencyLimit", "metadata": {"name": name}, "spec": {"slots": slots, **spec}}


def rate(name: str, burst: int, per_second: int) -> Object:
    return limit(name, burst, decay={"slots": per_second, "perSeconds": 1})


def lock(name: str, **spec: object) -> Object:
    return {"kind": "Lock", "metadata": {"name": name}, "spec": spec}


def hold(name: str, *limits: str, **spec: object) -> Object:
    until = (datetime.now(UTC) + timedelta(hours=3)).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
    slots = [{"limit": key} for key in limits]
    spec = {"slots": slots, "session": name, "leaseDurationSeconds": 86_400, "renew": {"until": until}, **spec}
    return {"kind": "SlotClaim", "metadata": {"name": name}, "spec": spec}


def pod(name: str, annotations: dict[str, str], labels: dict[str, str] | None = None) -> Object:
    """Returns a pod that is never scheduled, so that only Sluice writes to it."""
    metadata = {"name": name, "labels": labels or {}}
    metadata["annotations"] = {f"sluice.dev/{key}": value for key, value in annotations.items()}
    spec = {"schedulerName": "none", "restartPolicy": "Never", "containers": [{"name": "main", "image": "none"}]}
    return {"kind": "Pod", "metadata": metadata, "spec": spec}


def job(name: str, annotations: dict[str, str]) -> Object:
    """Returns a whole Job. Kubernetes ignores a Job with `managedBy`, so it gets no pods."""
    template = pod(name, annotations)
    spec = {"managedBy": "example.com/none", "template": {"spec": template["spec"]}}
    return {"kind": "Job", "metadata": template["metadata"], "spec": spec}


def create(cluster: Cluster, namespace: str, manifests: Iterable[Object], *, is_waiting: bool = False) -> None:
    """Creates limits, locks or claims, and waits until the controller has processed the last one."""
    *others, last = manifests
    cluster.create_all(namespace, others)
    cluster.create(namespace, last)

    def is_processed() -> bool:
        path = f"{collection(last['kind'], namespace)}/{last['metadata']['name']}"
        status = json.loads(cluster.request("GET", path)).get("status", {})
        if last["kind"] == "SlotClaim":
            return status.get("phase") == ("Pending" if is_waiting else "Granted")
        return ("Ready", "True") in ((entry["type"], entry["status"]) for entry in status.get("conditions", []))

    eventually(f"{last['kind']} {last['metadata']['name']} to be processed", is_processed)


def grow_busy(cluster: Cluster, namespace: str, numbers: range) -> None:
    if numbers.start == 0:
        limits = [limit("db", 1_000), limit("one", 1), limit("full", 1), limit("spare", 5)]
        limits += [limit("named", 200, slotNames=["0..199"]), limit("fair", 1_000, sharing="Fair")]
        limits += [limit("tile", 1, perWorker={"maxWorkers": 1_000}), limit("warmup", 5, startup={"until": "Ready"})]
        limits += [limit("jobs", 1_000), limit("batch", 1_000), rate("api", 10_000, 10_000)]
        create(cluster, namespace, [*limits, lock("db"), lock("schema")])
        create(cluster, namespace, [hold("full", "full")])
        cluster.create_namespace("licences")
        create(cluster, "licences", [limit("matlab", 1_000, maxSlotsPerNamespace=500, **SHARED)])

    cluster.create_all(namespace, [job(f"job-{number}", {"slots": "batch=1"}) for number in numbers])
    keys = ("db", "named", "fair", "licences/matlab")
    schema = [{"lock": "schema", "mode": "Shared"}]
    holds = (hold(f"hold-{number}", *keys, f"tile:worker-{number}", locks=schema) for number in numbers)
    create(cluster, namespace, holds)


def grow_calls(cluster: Cluster, namespace: str, numbers: range) -> None:
    if numbers.start == 0:
        create(cluster, namespace, [limit("pool", 10), rate("api", 10_000, 10_000)])


def grow_refusals(cluster: Cluster, namespace: str, numbers: range) -> None:
    if numbers.start == 0:
        limits = [limit("full", 1), limit("tile", 1, perWorker={}), lock("taken"), limit("free", 1)]
        create(cluster, namespace, [*limits, limit("spent", 1, decay={"slots": 1, "perSeconds": 86_400})])
        create(cluster, namespace, [hold("full", "full", "tile:full", locks=[{"lock": "taken"}])])
        subprocess.run([SLUICE, "rate-limit", "spent"], env=cluster.environment(namespace), check=True)


def grow_bursts(cluster: Cluster, namespace: str, numbers: range) -> None:
    if numbers.start == 0:
        create(cluster, namespace, [limit("tile", 1, perWorker={"maxWorkers": 1_000})])
        binding = ["admin", "--clusterrole=admin", f"--serviceaccount={namespace}:default"]
        kubectl("create", "rolebinding", *binding, f"--namespace={namespace}")


def grow_rates(cluster: Cluster, namespace: str, numbers: range) -> None:
    """Creates a separate limit for each use, so that each starts with a full bucket."""
    size = numbers.stop
    create(cluster, namespace, [rate(f"{name}-{size}", size // 10, size) for name in ("process", "processes")])


def grow_single_slot(cluster: Cluster, namespace: str, numbers: range) -> None:
    create(cluster, namespace, [rate(f"process-{numbers.stop}", 1, numbers.stop)])


def grow_workers(cluster: Cluster, namespace: str, numbers: range) -> None:
    if numbers.start == 0:
        create(cluster, namespace, [limit("tile", 1, perWorker={"maxWorkers": 1_000})])
    # `worker-0` remains free for the handovers. A hold for ten workers needs a tenth of the claims.
    groups = [numbers[start : start + 10] for start in range(0, len(numbers), 10)]
    keys = {group.start: [f"tile:worker-{number}" for number in group if number > 0] for group in groups}
    create(cluster, namespace, [hold(f"hold-{first}", *workers) for first, workers in keys.items()])


def grow_waiting_workers(cluster: Cluster, namespace: str, numbers: range) -> None:
    if numbers.start == 0:
        create(cluster, namespace, [limit("tile", 2, perWorker={"maxWorkers": 1})])
        create(cluster, namespace, [hold("active", "tile:worker-0")])
    holds = [hold(f"hold-{number}", f"tile:tenant-{number}") for number in numbers]
    create(cluster, namespace, holds, is_waiting=True)


def grow_holds(cluster: Cluster, namespace: str, numbers: range) -> None:
    if numbers.start == 0:
        create(cluster, namespace, [limit("db", 2_000)])
    create(cluster, namespace, [hold(f"hold-{number}", "db") for number in numbers])


def grow_locks(cluster: Cluster, namespace: str, numbers: range) -> None:
    """Creates unrelated locks beside a limit on which the pods of the namespace `team` queue."""
    if numbers.start == 0:
        create(cluster, namespace, [limit("gpu", 1, **SHARED)])
        cluster.create_namespace("team")
        for role, scope in (("view", "team"), ("sluice-viewer", namespace)):
            binding = [role, f"--clusterrole={role}", "--serviceaccount=team:default", f"--namespace={scope}"]
            kubectl("create", "rolebinding", *binding)
        for number in range(30):
            cluster.create("team", pod(f"pod-{number:02}", {"slots": f"{namespace}/gpu"}))
    create(cluster, namespace, [lock(f"customer-{number}", idleSeconds=3_600) for number in numbers])


def grow_queue(cluster: Cluster, namespace: str, numbers: range) -> None:
    if numbers.start == 0:
        create(cluster, namespace, [limit("full", 1)])
        create(cluster, namespace, [hold("full", "full")])
    cluster.create_all(namespace, [pod(f"pod-{number}", {"slots": "full"}) for number in numbers])

    def is_queued() -> bool:
        full = json.loads(cluster.request("GET", f"{collection('ConcurrencyLimit', namespace)}/full"))
        return full["status"].get("waiting") == numbers.stop

    eventually("the pods to be queued", is_queued)


BUSY = Scene("busy", 10, "holders", grow_busy)
CALLS = Scene("calls", 100, "calls", grow_calls)
EMBEDDED = Scene("embedded", 60, "workers", lambda *_: None)
EMBEDDED_TASKS = Scene("embedded-tasks", 2_000, "tasks", lambda *_: None)
REFUSALS = Scene("refusals", 100, "calls", grow_refusals)
RATES = Scene("rates", 100, "per second", grow_rates)
SINGLE_SLOT = Scene("single-slot", 5, "per second", grow_single_slot)
WAITS = Scene("waits", 1, "s of waiting", lambda *_: None)
WORKERS = Scene("workers", 100, "workers", grow_workers)
WAITING_WORKERS = Scene("waiting-workers", 100, "waiting workers", grow_waiting_workers)
HOLDS = Scene("holds", 100, "holds", grow_holds)
# The controller is still writing the statuses of the waiting claims of earlier scenes.
LOCKS = Scene("locks", 200, "other locks", grow_locks, needs_new_cluster=True)
BURSTS = Scene("bursts", 100, "keys", grow_bursts, needs_new_cluster=True)
# `sluice check` reads the whole cluster.
QUEUE = Scene("queue", 300, "waiting pods", grow_queue, needs_new_cluster=True)
