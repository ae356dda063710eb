"""The values of docs/production.md."""

from pathlib import Path

from installation import NAMESPACE
from kube import run, wait_for
from workload import Load

VALUES = Path(__file__).parents[2] / "examples/values/production.yaml"


def define_prometheus_kind(cluster, kind):
    plural = f"{kind.lower()}s"
    name = f"{plural}.monitoring.coreos.com"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    spec = {
        "group": "monitoring.coreos.com",
        "scope": "Namespaced",
        "names": {"kind": kind, "plural": plural},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    cluster.request("POST", path, {"metadata": {"name": name}, "spec": spec})
    run(f"kubectl wait --for=condition=Established crd/{name}")


def test_production_values(cluster, installation, namespace):
    installation.ensure()
    for kind in ["ServiceMonitor", "PrometheusRule"]:
        define_prometheus_kind(cluster, kind)

    installation.upgrade(f"-f {VALUES}")
    try:
        installation.wait_until_healthy()
        assert installation.controller_nodes() == set(cluster.nodes)
        assert {pod["spec"]["priorityClassName"] for pod in installation.controllers()} == {"system-cluster-critical"}
        budget = f"/apis/policy/v1/namespaces/{NAMESPACE}/poddisruptionbudgets/sluice"
        wait_for("one allowed disruption", lambda: cluster.request("GET", budget)["status"]["disruptionsAllowed"] == 1)
        assert "SluiceNoLeader" in run(f"kubectl get prometheusrules -n {NAMESPACE} -o yaml").stdout
        with Load(namespace) as load:
            load.wait_for_progress()
        load.assert_limit_held()
    finally:
        installation.rollback()
