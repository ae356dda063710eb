"""Installs, uses and uninstalls Sluice with the manual's recipes and a self-healing Argo CD."""

import json
import os
import shutil
import subprocess
import uuid
from pathlib import Path

import pytest
from argocd import ArgoCd
from cluster import HOLDER, Namespace, control_plane
from manual import REPOSITORY, example, snippet
from processes import DEADLINE_SECONDS, wait_for
from tools import Tool

HOOK = snippet("Argo CD", "yaml")
HEALTH_CHECK = example("argocd-health.yaml")
RELEASE = "prod-sluice"
"""Differs from the manual's name, because the names of the bindings start with it."""

LOCK = "{apiVersion: sluice.dev/v1alpha1, kind: Lock, metadata: {name: schema}}"
FAMILY = """
apiVersion: sluice.dev/v1alpha1
kind: ConcurrencyLimit
metadata: {name: gpu}
spec: {slots: 2, perWorker: {podLabel: sluice.dev/worker}}
"""
DEPLOYMENT = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: render}
spec:
  replicas: 4
  progressDeadlineSeconds: 10
  selector: {matchLabels: {app: render}}
  template:
    metadata:
      labels: {app: render, sluice.dev/worker: worker-1}
      annotations: {sluice.dev/slots: gpu}
    spec:
      containers: [{name: main, image: render}]
"""


def whole_job(name, annotations=None, **spec):
    """Returns a Job that requests the lock as a whole."""
    template = {"spec": {"restartPolicy": "Never", "containers": [{"name": "main", "image": "job"}]}}
    metadata = {"name": name, "annotations": {"sluice.dev/locks": "schema", **(annotations or {})}}
    spec["template"] = template
    return json.dumps({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec})


def count_pods(namespace):
    """Returns how many unfinished pods were admitted, and how many are gated. The holder is not counted."""
    pods = [pod for pod in namespace.pods() if pod["status"]["phase"] != "Succeeded"]
    gated = sum(1 for pod in pods if pod["spec"].get("schedulingGates"))
    return {"admitted": len(pods) - gated, "gated": gated}


def wait_for_pods(namespace, admitted, gated):
    """Waits for these numbers of pods, and fails as soon as more are admitted."""

    def has_pods():
        found = count_pods(namespace)
        assert found["admitted"] <= admitted, found
        return found == {"admitted": admitted, "gated": gated}

    wait_for(f"{admitted} admitted and {gated} gated pods", has_pods)


def field(namespace, resource, path):
    return namespace.kubectl("get", resource, "--ignore-not-found", "-o", f"jsonpath={{{path}}}")


@pytest.fixture(scope="module")
def argo(tmp_path_factory):
    directory = tmp_path_factory.mktemp("argocd")
    with control_plane(directory) as cluster, Tool("gitops", directory) as tool:
        argo = ArgoCd(cluster, tool, HEALTH_CHECK)
        shutil.copytree(REPOSITORY / "charts", argo.repository(RELEASE) / "charts")
        argo.commit(RELEASE, {})
        yield argo


@pytest.fixture
def namespace(argo, tmp_path):
    """Installs Sluice, and returns a namespace in which a pod holds the lock of a separate Application."""
    changes = {
        "name: sluice\n": f"name: {RELEASE}\n",
        "https://git.example.com/team/sluice.git": argo.repository(RELEASE).as_uri(),
    }
    argo.apply(snippet("Rendered manifests and GitOps", "yaml", changes))
    argo.wait_for_sync(RELEASE)
    argo.cluster.wait_for_gating()

    with argo.cluster.controller(tmp_path, RELEASE):
        namespace = Namespace(argo.cluster, f"test-{uuid.uuid4().hex[:8]}")
        argo.cluster.kubectl("create", "namespace", namespace.name)
        argo.create(f"{namespace.name}-locks", namespace.name, {"lock.yaml": LOCK})
        argo.wait_for_health(f"{namespace.name}-locks", "Lock", "Healthy")
        namespace.kubectl("run", HOLDER, "--image=holder", "--restart=Never", "--annotations=sluice.dev/locks=schema")
        namespace.wait_for_phase(HOLDER, "Running")
        yield namespace


def test_first_sync_migrates_under_the_lock_and_then_limits_each_worker(argo, namespace):
    files = {"hook.yaml": HOOK, "gpu.yaml": FAMILY, "render.yaml": DEPLOYMENT}
    argo.create(namespace.name, namespace.name, {**files, "kustomization.yaml": json.dumps({"resources": [*files]})})
    wait_for_pods(namespace, admitted=0, gated=1)
    [migration] = [pod["metadata"]["name"] for pod in namespace.pods()]

    namespace.terminate(HOLDER)
    namespace.wait_for_phase(migration, "Running")
    assert migration in namespace.sluice("holders", "lock/schema")
    assert not namespace.kubectl("get", "deployments", "-o", "name")

    namespace.terminate(migration)
    argo.wait_for_sync(namespace.name)
    wait_for_pods(namespace, admitted=2, gated=2)
    argo.wait_for_health(namespace.name, "ConcurrencyLimit", "Healthy")
    argo.wait_for_health(namespace.name, "Deployment", "Degraded")
    assert count_pods(namespace) == {"admitted": 2, "gated": 2}


def test_self_heal_reverts_only_the_fields_in_git(argo, namespace):
    argo.create(namespace.name, namespace.name, {"gpu.yaml": FAMILY, "render.yaml": DEPLOYMENT})
    wait_for_pods(namespace, admitted=2, gated=2)
    argo.push(namespace.name, {"gpu.yaml": FAMILY.replace("slots: 2", "slots: 3")})
    wait_for_pods(namespace, admitted=3, gated=1)

    namespace.sluice("pause", "gpu")
    namespace.sluice("set", "slots", "gpu", "1")
    wait_for("self-heal", lambda: field(namespace, "climit/gpu", ".spec.slots") == "3")
    argo.wait_for_sync(namespace.name)
    assert field(namespace, "climit/gpu", ".spec.mode") == "Paused"
    assert field(namespace, "climit/gpu--worker-1", ".status.inUse") == "3"


@pytest.mark.parametrize("server_side", ["false", "true"])
def test_whole_job_without_suspend_survives_syncs(argo, namespace, server_side):
    argo.create(namespace.name, namespace.name, {"job.json": whole_job("load")}, f"ServerSideApply={server_side}")
    argo.wait_for_sync(namespace.name)
    argo.push(namespace.name, {"job.json": whole_job("load", backoffLimit=1)})
    assert field(namespace, "job/load", ".spec.suspend") == "true"

    namespace.terminate(HOLDER)
    wait_for_pods(namespace, admitted=1, gated=0)
    argo.push(namespace.name, {"job.json": whole_job("load", backoffLimit=2)})
    assert field(namespace, "job/load", ".spec.suspend") == "false"
    assert count_pods(namespace) == {"admitted": 1, "gated": 0}


def test_self_heal_does_not_start_a_timed_out_job(argo, namespace):
    # Self-heal races with the deadline of one second, and backs off for each Application. So there are several.
    names = [f"{namespace.name}-{number}" for number in range(4)]
    for number, name in enumerate(names):
        timeout = {"sluice.dev/timeout": f"{15 + 3 * number}s", "sluice.dev/on-timeout": "Fail"}
        job = whole_job(name, timeout, parallelism=2, activeDeadlineSeconds=3600)
        argo.create(name, namespace.name, {"job.json": job})

    def has_failed(name):
        assert not namespace.pods()
        return "Failed" in field(namespace, f"job/{name}", ".status.conditions[*].type").split()

    wait_for("the Jobs to fail", lambda: all(has_failed(name) for name in names))
    for name in names:
        wait_for("self-heal", lambda name=name: field(namespace, f"job/{name}", ".spec.parallelism") == "2")
        argo.wait_for_sync(name)
    assert not namespace.pods()


def test_uninstall_leaves_nothing_waiting(argo, namespace, tmp_path):
    files = {"gpu.yaml": FAMILY, "render.yaml": DEPLOYMENT, "job.json": whole_job("load")}
    argo.create(namespace.name, namespace.name, files)
    argo.wait_for_sync(namespace.name)
    wait_for_pods(namespace, admitted=2, gated=2)

    script = snippet("Without the cleanup Job", "sh", {"application sluice": f"application {RELEASE}"})
    programs = [str(Path(program).parent) for program in (os.environ["SLUICE"], argo.cluster.binary)]
    environment = {"PATH": ":".join([*programs, os.defpath]), "KUBECONFIG": str(argo.cluster.kubeconfig)}
    subprocess.run(["sh", "-ec", script], cwd=tmp_path, env=environment, check=True, timeout=DEADLINE_SECONDS)

    namespace.kubectl("run", "later", "--image=later", "--annotations=sluice.dev/locks=schema")
    wait_for_pods(namespace, admitted=6, gated=0)
    assert not namespace.kubectl("get", "mutatingadmissionpolicybindings,validatingadmissionpolicybindings", "-oname")
    assert field(namespace, "climit/gpu", ".spec.slots") == "2"
    roles = namespace.kubectl("get", "clusterroles", "-lapp.kubernetes.io/part-of=sluice", "-oname").split()
    assert [role.rpartition("-")[2] for role in roles] == ["claimer"]
