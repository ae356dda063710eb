"""Starts the test control plane with install.yaml and a controller, and gives each test a namespace."""

import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest
from cluster import HOLDER, Cluster, Namespace, control_plane
from manual import REPOSITORY


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """The control plane, with Sluice installed and running."""
    directory = tmp_path_factory.mktemp("cluster")
    with control_plane(directory) as cluster:
        install(cluster)
        with cluster.controller(directory, "sluice"):
            yield cluster


def install(cluster: Cluster) -> None:
    """Applies install.yaml and the tools' role, and waits until admission gates pods."""
    manifests = (REPOSITORY / "install.yaml").read_text().replace("replace-with-your-registry.invalid", "localhost")
    cluster.kubectl("apply", "--server-side", "-f", "-", stdin=manifests)
    cluster.kubectl("wait", "--for=condition=Established", "crd", "--all")
    verbs, resources = "get,list,watch,create,patch,delete", "pods,pods/log,jobs,jobs/status,events,namespaces"
    cluster.kubectl("create", "clusterrole", "engine", f"--verb={verbs}", f"--resource={resources}")
    cluster.wait_for_gating()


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
