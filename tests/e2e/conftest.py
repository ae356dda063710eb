"""Fixtures of the end-to-end suite, which `.ci/e2e` starts.

The suite runs against any disposable cluster with two worker nodes that use containerd and share this host's kernel.
It needs KUBECONFIG; kubectl, helm and sluice on the PATH; and these variables:

  SLUICE_E2E_DIRECTORY   contains the output of images.py, and `shared`, which every node has at the same path
  SLUICE_E2E_NODE_EXEC   a command that runs its remaining arguments on the node named first, such as `docker exec -i`
  SLUICE_E2E_IMAGE       the OCI archive under test
  SLUICE_E2E_IMAGE_NAME  the name under which the chart refers to it; by default the archive's own
  SLUICE_E2E_CHART       the chart's directory or package
"""

import itertools
import json
import os
import tarfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

pytest.register_assert_rewrite("workload")

from installation import NAMESPACE, Installation  # noqa: E402
from kube import Cluster, run  # noqa: E402
from workload import Namespace  # noqa: E402

DIRECTORY = Path(os.environ["SLUICE_E2E_DIRECTORY"])
# The first installation is the quick start's, and the uninstall comes last, so that Sluice is installed only once.
ORDER = [
    "quick_start",
    "termination",
    "programs",
    "named_slots",
    "startup",
    "old_cluster",
    "production",
    "nodes",
    "outage",
    "admission",
    "lifecycle",
]
NUMBERS = itertools.count(1)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items.sort(key=lambda item: ORDER.index(item.path.stem.removeprefix("test_")))


@pytest.fixture(scope="session")
def cluster() -> Iterator[Cluster]:
    cluster = Cluster(DIRECTORY, os.environ["SLUICE_E2E_NODE_EXEC"])
    yield cluster
    cluster.close()


@pytest.fixture(scope="session")
def installation(cluster: Cluster) -> Installation:
    archive = Path(os.environ["SLUICE_E2E_IMAGE"])
    for image in [archive, DIRECTORY / "busybox.tar", DIRECTORY / "tools.tar"]:
        cluster.load_image(image)
    with tarfile.open(archive) as layout:
        index = layout.extractfile("index.json")
        assert index is not None
        annotations = json.load(index)["manifests"][0]["annotations"]
    # skopeo writes only the second one.
    name = annotations.get("io.containerd.image.name") or annotations["org.opencontainers.image.ref.name"]
    alias = os.environ.get("SLUICE_E2E_IMAGE_NAME") or name
    if alias != name:
        cluster.tag_image(name, alias)
    return Installation(cluster, os.environ["SLUICE_E2E_CHART"], alias)


@pytest.fixture(scope="session")
def new_namespace(cluster: Cluster) -> Callable[[], Namespace]:
    return lambda: Namespace(cluster, f"test-{next(NUMBERS)}", DIRECTORY / "shared")


@pytest.fixture
def namespace(new_namespace: Callable[[], Namespace]) -> Iterator[Namespace]:
    namespace = new_namespace()
    yield namespace
    # pytest shows this output if the test failed.
    print(namespace.run("kubectl get pods -o wide", check=False))
    print(namespace.run("kubectl get concurrencylimits,slotclaims", check=False))
    print(run(f"kubectl logs -n {NAMESPACE} -l app.kubernetes.io/name=sluice --prefix --tail=30", check=False).stdout)
    namespace.delete()
