"""Starts the test control plane with install.yaml and a controller, and gives each test a namespace."""

import json
import os
import re
import subprocess
import uuid
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from cluster import HOLDER, Cluster, Namespace
from manual import REPOSITORY
from processes import Process, free_port, wait_for


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """The control plane, with Sluice installed and running."""
    directory, testenv = tmp_path_factory.mktemp("cluster"), os.environ["SLUICE_TESTENV"]
    kubectl = subprocess.check_output([testenv, "build"], text=True).splitlines()[0]
    with ExitStack() as running:
        plane = Process([testenv, "up"], dict(os.environ), directory / "testenv.log")
        running.callback(plane.stop)
        found = plane.wait_until("a kubeconfig", lambda: re.search(r"export KUBECONFIG=(.+)\n", plane.output))
        cluster = Cluster(kubectl, Path(found[1]))
        install(cluster)
        cluster.write_kubeconfig(directory / "kubeconfig", "sluice-system", "sluice")
        command = [os.environ["SLUICE"], "controller", "--lease-namespace=sluice-system", "--lease-name=sluice"]
        command += [f"--{kind}-addr=127.0.0.1:{free_port()}" for kind in ("metrics", "health")]
        controller = Process(command, {"KUBECONFIG": str(directory / "kubeconfig")}, directory / "controller.log")
        running.callback(controller.stop)
        yield cluster


def install(cluster: Cluster) -> None:
    """Applies install.yaml and the tools' role, and waits until admission gates pods."""
    manifests = (REPOSITORY / "install.yaml").read_text().replace("replace-with-your-registry.invalid", "localhost")
    cluster.kubectl("apply", "--server-side", "-f", "-", stdin=manifests)
    cluster.kubectl("wait", "--for=condition=Established", "crd", "--all")
    verbs, resources = "get,list,watch,create,patch,delete", "pods,pods/log,jobs,jobs/status,events,namespaces"
    cluster.kubectl("create", "clusterrole", "engine", f"--verb={verbs}", f"--resource={resources}")
    cluster.kubectl("wait", "--for=create", "serviceaccount/default")
    probe = ("run", "probe", "--image=probe", "--annotations=sluice.dev/slots=probe", "--dry-run=server", "-o", "json")

    def is_gated() -> bool:
        # Until the mutating policy is active, the validating policy may deny the pod.
        command = [cluster.binary, f"--kubeconfig={cluster.kubeconfig}", *probe]
        pod = subprocess.run(command, capture_output=True).stdout
        return bool(pod and json.loads(pod)["spec"].get("schedulingGates"))

    wait_for("the admission policies", is_gated)


@pytest.fixture
def namespace(cluster: Cluster, tmp_path: Path) -> Namespace:
    """A namespace whose limit `matlab` is full. Writes the kubeconfig of an ordinary account to `tmp_path`."""
    namespace = Namespace(cluster, f"test-{uuid.uuid4().hex[:8]}")
    cluster.kubectl("create", "namespace", namespace.name)
    namespace.kubectl("create", "serviceaccount", "engine")
    account = f"--serviceaccount={namespace.name}:engine"
    cluster.kubectl("create", "clusterrolebinding", namespace.name, "--clusterrole=engine", account)
    cluster.write_kubeconfig(tmp_path / "kubeconfig", namespace.name, "engine")
    namespace.kubectl("wait", "--for=create", "serviceaccount/default")
    namespace.sluice("create", "matlab", "--slots=1")
    namespace.kubectl("run", HOLDER, "--image=holder", "--restart=Never", "--annotations=sluice.dev/slots=matlab")
    namespace.wait_for_phase(HOLDER, "Running")
    return namespace
