"""Access to the test control plane, and the steps that the tests of all tools share."""

import json
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from processes import DEADLINE_SECONDS, Process, free_port, wait_for

Json = dict[str, Any]

HOLDER = "holder"
"""The pod that holds the only slot of the limit `matlab`."""


@dataclass(frozen=True)
class Cluster:
    """The control plane, as its administrator."""

    binary: str
    kubeconfig: Path

    def kubectl(self, *arguments: str, stdin: str | None = None) -> str:
        """Runs kubectl and returns its standard output."""
        command = [self.binary, f"--kubeconfig={self.kubeconfig}", *arguments]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=DEADLINE_SECONDS)
        assert done.returncode == 0, f"{command}: {done.stderr}"
        return done.stdout

    def write_kubeconfig(self, path: Path, namespace: str, account: str) -> None:
        """Writes a kubeconfig for a ServiceAccount."""
        token = self.kubectl("create", "token", account, "-n", namespace, "--duration=8h").strip()
        own = Cluster(self.binary, Path(shutil.copy(self.kubeconfig, path)))
        own.kubectl("config", "set-credentials", "account", f"--token={token}")
        own.kubectl("config", "set-context", "--current", "--user=account", f"--namespace={namespace}")

    @contextmanager
    def controller(self, directory: Path, release: str) -> Iterator[None]:
        """Runs the controller of a release, whose pods the simulated kubelets do not run."""
        self.write_kubeconfig(directory / "kubeconfig", "sluice-system", release)
        command = [os.environ["SLUICE"], "controller", "--lease-namespace=sluice-system", f"--lease-name={release}"]
        command += [f"--{kind}-addr=127.0.0.1:{free_port()}" for kind in ("metrics", "health")]
        controller = Process(command, {"KUBECONFIG": str(directory / "kubeconfig")}, directory / "controller.log")
        try:
            yield
        finally:
            controller.stop()

    def wait_for_gating(self) -> None:
        """Waits until admission gates pods."""
        self.kubectl("wait", "--for=create", "serviceaccount/default")
        probe = ("run", "probe", "--image=probe", "--annotations=sluice.dev/slots=probe", "--dry-run=server", "-ojson")

        def is_gated() -> bool:
            # Until the mutating policy is active, the validating policy may deny the pod.
            pod = subprocess.run([self.binary, f"--kubeconfig={self.kubeconfig}", *probe], capture_output=True).stdout
            return bool(pod and json.loads(pod)["spec"].get("schedulingGates"))

        wait_for("the admission policies", is_gated)


@contextmanager
def control_plane(directory: Path) -> Iterator[Cluster]:
    """Runs a control plane without Sluice."""
    testenv = os.environ["SLUICE_TESTENV"]
    kubectl = subprocess.check_output([testenv, "build"], text=True).splitlines()[0]
    plane = Process([testenv, "up"], dict(os.environ), directory / "testenv.log")
    try:
        found = plane.wait_until("a kubeconfig", lambda: re.search(r"export KUBECONFIG=(.+)\n", plane.output))
        yield Cluster(kubectl, Path(found[1]))
    finally:
        plane.stop()


@dataclass(frozen=True)
class Namespace:
    """A test's namespace, with the limit `matlab` and the ServiceAccount `engine`."""

    cluster: Cluster
    name: str

    def kubectl(self, *arguments: str) -> str:
        """Runs kubectl in this namespace."""
        return self.cluster.kubectl("-n", self.name, *arguments)

    def sluice(self, *arguments: str) -> str:
        """Runs the CLI in this namespace."""
        command = [os.environ["SLUICE"], *arguments, "-n", self.name, f"--kubeconfig={self.cluster.kubeconfig}"]
        return subprocess.check_output(command, text=True, timeout=DEADLINE_SECONDS)

    def pods(self) -> list[Json]:
        """Returns the pods that the tool has created."""
        pods = json.loads(self.kubectl("get", "pods", "-o", "json"))["items"]
        return [pod for pod in pods if pod["metadata"]["name"] != HOLDER]

    def queued(self) -> list[str]:
        """Returns the names of the pods that are waiting for `matlab`."""
        gated = [pod for pod in self.pods() if pod["spec"].get("schedulingGates")]
        queue = self.sluice("queue", "matlab", "-o", "json") if gated else ""
        return [name for pod in gated if (name := pod["metadata"]["name"]) in queue]

    def wait_for_queued(self, tool: Process) -> str:
        """Waits until the tool has a pod in the queue, and returns its name."""
        [pod] = tool.wait_until("a waiting pod", self.queued)
        return pod

    def wait_for_phase(self, pod: str, phase: str) -> None:
        """Waits until a pod has this phase."""
        get = ("get", "pod", pod, "-o", "jsonpath={.status.phase}")
        wait_for(f"pod {pod} to be {phase}", lambda: self.kubectl(*get) == phase)

    def terminate(self, pod: str) -> None:
        """Lets a running pod succeed."""
        self.kubectl("annotate", "pod", pod, "testenv.sluice.dev/run-for=0s")

    def grant(self, pod: str) -> None:
        """Frees the slot, and checks that a waiting pod starts with it."""
        assert self.queued() == [pod]
        self.terminate(HOLDER)
        self.wait_for_phase(pod, "Running")
        assert pod in self.sluice("holders", "matlab", "-o", "json")

    def wait_for_empty_queue(self) -> None:
        """Checks that the tool's pods have left the queue without starting."""
        wait_for("an empty queue", lambda: not self.queued())
        assert not any(pod["spec"].get("nodeName") for pod in self.pods())
