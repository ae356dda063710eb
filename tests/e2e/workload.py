"""Test pods whose containers record when they run.

Each container appends the time to a file on a hostPath four times a second. Whether a limit held is decided from those
files, not from what Sluice or Kubernetes report.
"""

import itertools
import json
import threading
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from images import BUSYBOX
from kube import ApiError, Cluster, Json, now, run, wait_for

GATE = "sluice.dev/slots"
HEARTBEAT = 'beat() { read -r time _ </proc/uptime; echo "$time" >>"/shared/$POD"; }'


def script(*, seconds: float = 3600, code: int = 0, shutdown: float = 0, code_on_term: int = 143) -> str:
    """Returns a shell script that works for `seconds`, and for `shutdown` more seconds after SIGTERM."""
    return f"""{HEARTBEAT}
        left={int(seconds * 4)} code={code}
        trap 'left={int(shutdown * 4)} code={code_on_term}' TERM
        while beat; [ $((left -= 1)) -ge 0 ]; do sleep 0.25; done
        exit $code"""


def container(name: str = "main", command: str | list[str] | None = None, **fields: Any) -> Json:
    """Returns a container that runs a shell script, or a command given as a list."""
    return {
        "name": name,
        "image": BUSYBOX,
        "imagePullPolicy": "IfNotPresent",
        "command": command if isinstance(command, list) else ["sh", "-c", command or script()],
        "volumeMounts": [{"name": "shared", "mountPath": "/shared"}, *fields.pop("volumeMounts", [])],
        "env": [field_variable("POD", "metadata.name"), *fields.pop("env", [])],
        **fields,
    }


def field_variable(name: str, path: str) -> Json:
    return {"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}}


def on(node: str) -> Json:
    return {"nodeSelector": {"kubernetes.io/hostname": node}}


def is_gated(pod: Json) -> bool:
    return {"name": GATE} in pod["spec"].get("schedulingGates", [])


@dataclass(frozen=True)
class Interval:
    """The first and the last heartbeat of a pod's containers."""

    start: float
    end: float


def peak(intervals: Iterable[Interval]) -> int:
    """Returns the largest number of intervals that overlap."""
    changes = sorted(change for it in intervals for change in [(it.start, 1), (it.end, -1)])
    return max(itertools.accumulate(step for _, step in changes), default=0)


class Namespace:
    """A namespace for one test, with a directory for heartbeats."""

    def __init__(self, cluster: Cluster, name: str, shared: Path) -> None:
        self.cluster = cluster
        self.name = name
        self.directory = shared / name
        self.directory.mkdir()
        self.directory.chmod(0o777)
        self._path = f"/api/v1/namespaces/{name}"
        cluster.request("POST", "/api/v1/namespaces", {"metadata": {"name": name}})
        wait_for("the default ServiceAccount", lambda: cluster.request("GET", f"{self._path}/serviceaccounts")["items"])

    def run(self, command: str, check: bool = True) -> str:
        """Runs kubectl or sluice in this namespace, and returns its output."""
        return run(f"{command} -n {self.name}", check=check).stdout

    def apply(self, manifest: Json) -> None:
        run(f"kubectl apply -n {self.name} -f -", stdin=json.dumps(manifest))

    def create_limit(self, name: str, slots: int = 1, policy: str = "Presumed", **spec: Any) -> None:
        limit = {
            "apiVersion": "sluice.dev/v1alpha1",
            "kind": "ConcurrencyLimit",
            "metadata": {"name": name},
            "spec": {"slots": slots, "releasePolicy": policy, **spec},
        }
        self.cluster.request("POST", f"/apis/sluice.dev/v1alpha1/namespaces/{self.name}/concurrencylimits", limit)

    def allow_claims(self) -> None:
        """Lets programs in the namespace's pods acquire slots, with the command of docs/scripts.md."""
        self.run(f"kubectl create rolebinding claims --clusterrole=sluice-claimer --serviceaccount={self.name}:default")

    def pod_spec(self, **fields: Any) -> Json:
        shared = {"name": "shared", "hostPath": {"path": str(self.directory)}}
        return {
            "restartPolicy": "Never",
            "containers": [container()],
            "volumes": [shared, *fields.pop("volumes", [])],
            **fields,
        }

    def create_pod(self, name: str, slots: str | None, **fields: Any) -> Json:
        metadata = {"name": name, "annotations": {"sluice.dev/slots": slots} if slots else {}}
        return self.request("POST", "", {"metadata": metadata, "spec": self.pod_spec(**fields)})

    def create_successor(self, name: str, slots: str, **fields: Any) -> Json:
        """Creates a pod that only records its start. The host's network saves the cost of setting one up."""
        return self.create_pod(
            name, slots, containers=[container(command=script(seconds=0))], hostNetwork=True, **fields
        )

    def request(self, method: str, pod: str, body: Json | None = None) -> Json:
        return self.cluster.request(method, f"{self._path}/pods/{pod}".rstrip("/"), body)

    def delete_pod(self, name: str, force: bool = False) -> None:
        self.request("DELETE", name + ("?gracePeriodSeconds=0" if force else ""))

    def pod(self, name: str) -> Json | None:
        versions = self.cluster.history(self.name, name)
        return versions[-1].pod if versions and not versions[-1].deleted else None

    def pods(self) -> list[Json]:
        return self.cluster.pods(self.name)

    def granted_at(self, name: str) -> float | None:
        """Returns when the watch first delivered the pod without its gate."""
        return next((it.received for it in self.cluster.history(self.name, name) if not is_gated(it.pod)), None)

    def events(self, reason: str) -> list[Json]:
        events: list[Json] = self.cluster.request("GET", f"{self._path}/events?fieldSelector=reason={reason}")["items"]
        return events

    def interval(self, name: str) -> Interval | None:
        file = self.directory / name
        times = [float(line) for line in file.read_text().split()] if file.exists() else []
        return Interval(min(times), max(times)) if times else None

    def intervals(self, prefix: str = "") -> list[Interval]:
        return [it for file in self.directory.glob(f"{prefix}*") if (it := self.interval(file.name))]

    def wait_for_start(self, name: str, timeout: float = 90) -> float:
        return wait_for(f"pod {name} to start", lambda: self.interval(name), timeout).start

    def wait_for_removal(self, name: str) -> None:
        wait_for(f"pod {name} to be removed", lambda: self.pod(name) is None)

    def wait_for_work(self, name: str, seconds: float) -> None:
        """Waits until a pod has kept running for this much longer."""
        until = now() + seconds
        wait_for(f"pod {name} to keep running", lambda: (it := self.interval(name)) and it.end > until, seconds + 30)

    def assert_handover(self, holder: str, successor: str) -> None:
        """Waits for the successor, and checks that it was not even granted before the holder's last heartbeat."""
        start = self.wait_for_start(successor)
        self.wait_for_work_to_stop(holder)
        granted = wait_for(f"the grant of {successor}", lambda: self.granted_at(successor))
        held = self.interval(holder)
        assert held is None or held.end < min(start, granted), f"{holder} ran {held}, {successor} from {start}"

    def wait_for_work_to_stop(self, name: str) -> None:
        wait_for(f"pod {name} to stop", lambda: (it := self.interval(name)) is None or it.end < now() - 1)

    def delete(self) -> None:
        self.run("kubectl delete jobs,deployments,pods --all --grace-period=1 --wait=false")
        self.cluster.request("DELETE", self._path)


class Load:
    """Keeps a queue of short pods in front of a limit with two slots, and records every rejected creation."""

    SLOTS = 2
    PODS = 6

    def __init__(self, namespace: Namespace) -> None:
        self.namespace = namespace
        self.rejections: list[str] = []
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._refill)

    def __enter__(self) -> Self:
        self.namespace.create_limit("load", self.SLOTS, "Confirmed")
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()

    def _refill(self) -> None:
        numbers = itertools.count()
        work = [container(command=script(seconds=3, shutdown=1))]
        while not self._stop.wait(0.3):
            pods = [pod for pod in self.namespace.pods() if pod["metadata"]["name"].startswith("load-")]
            is_full = sum(pod["status"]["phase"] in ("Pending", "Running") for pod in pods) >= self.PODS
            # While the queue is full, a dry run still exercises admission.
            options = "?dryRun=All" if is_full else ""
            metadata = {"name": f"load-{next(numbers)}", "annotations": {"sluice.dev/slots": "load"}}
            pod = {"metadata": metadata, "spec": self.namespace.pod_spec(containers=work, hostNetwork=True)}
            try:
                self.namespace.request("POST", options, pod)
            except ApiError as error:
                self.rejections.append(str(error))

    def wait_for_progress(self) -> None:
        """Waits until every slot has been passed on at least once more."""
        since = now()

        def started() -> int:
            return sum(it.start > since for it in self.namespace.intervals("load-"))

        wait_for("queued pods to start", lambda: started() > self.SLOTS)

    def assert_limit_held(self) -> None:
        assert peak(self.namespace.intervals("load-")) == self.SLOTS
