"""The chart's controller under its real memory limit, beside large pods that never mention Sluice."""

from kube import run, wait_for


def test_controller_survives_a_sweep_of_large_unrelated_pods(cluster, installation, namespace):
    installation.ensure()
    variables = [{"name": f"APP_SETTING_{i}", "value": f"value-of-setting-{i}"} for i in range(20)]
    variables += [
        {"name": f"APP_SECRET_{i}", "valueFrom": {"secretKeyRef": {"name": "app", "key": f"key-{i}"}}}
        for i in range(70)
    ]
    containers = [{"name": f"c{i}", "image": "none", "env": variables} for i in range(3)]
    for number in range(500):
        namespace.create_pod(f"web-{number}", None, containers=containers, schedulerName="nobody")
    namespace.create_limit("db")

    # Only a sweep finds a pod without the label, and this one is listed after the others.
    installation.scale(0)
    try:
        run(f"kubectl annotate pod web-99 -n {namespace.name} sluice.dev/slots=db")
    finally:
        installation.scale(2)
    wait_for("the sweep", lambda: "sluice.dev/managed" in namespace.pod("web-99")["metadata"].get("labels", {}))
    cluster.request("DELETE", f"/api/v1/namespaces/{namespace.name}/pods")
    namespace.create_successor("next", "db")
    namespace.wait_for_start("next")

    for pod in installation.controllers():
        assert pod["spec"]["containers"][0]["resources"]["limits"]["memory"] == "256Mi"
        assert pod["status"]["containerStatuses"][0]["restartCount"] == 0
