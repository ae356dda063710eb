"""Saves pod statuses reported by real kubelets to tests/data/kubelet, as fixtures for `cargo test`."""

import json
import os

from kube import REPOSITORY, Json
from workload import Namespace, is_gated

CONTAINERS = ["initContainers", "containers", "ephemeralContainers"]
STATUSES = ["initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses"]
CONDITIONS = ["PodReadyToStartContainers", "Ready", "DisruptionTarget"]
STATE_FIELDS = ["reason", "exitCode"]


def pick(source: Json, *fields: str) -> Json:
    return {field: source[field] for field in fields if field in source}


def trim(pod: Json) -> Json:
    """Drops the fields that do not bear on termination, such as times, addresses and IDs."""
    status = pick(pod["status"], "phase", "reason", "message")
    conditions = [it for it in pod["status"].get("conditions", []) if it["type"] in CONDITIONS]
    status["conditions"] = [pick(it, "type", "status", "reason", "observedGeneration") for it in conditions]
    for kind, containers in pick(pod["status"], *STATUSES).items():
        status[kind] = [
            {"name": it["name"], "state": {name: pick(state, *STATE_FIELDS) for name, state in it["state"].items()}}
            for it in containers
        ]
    spec = pick(pod["spec"], "nodeName", "restartPolicy")
    for kind, containers in pick(pod["spec"], *CONTAINERS).items():
        spec[kind] = [pick(it, "name", "restartPolicy") for it in containers]
    metadata = pick(pod["metadata"], "generation", "deletionTimestamp", "deletionGracePeriodSeconds")
    if "deletionTimestamp" in metadata:
        metadata["deletionTimestamp"] = "2000-01-01T00:00:00Z"
    return {"metadata": metadata, "spec": spec, "status": status}


def save(file: str, namespace: Namespace, scenarios: dict[str, str]) -> None:
    """With SLUICE_BLESS set, writes each distinct version of the pods, which are given by scenario name."""
    if not os.environ.get("SLUICE_BLESS"):
        return
    lines: list[Json] = []
    for scenario, name in scenarios.items():
        interval = namespace.interval(name)
        previous = None
        for version in namespace.cluster.history(namespace.name, name):
            pod = trim(version.pod)
            if pod != previous and not is_gated(version.pod) and "nodeName" in pod["spec"]:
                ran_later = interval is not None and interval.end > version.received
                lines.append({"scenario": scenario, "ranLater": ran_later, "pod": pod})
            previous = pod
    path = REPOSITORY / f"tests/data/kubelet/1.{namespace.cluster.minor}/{file}.jsonl"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("".join(json.dumps(line, separators=(",", ":")) + "\n" for line in lines))
