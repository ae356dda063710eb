"""Startup limits and pod rules, and the two recipes that use them."""

import re
from contextlib import contextmanager

import pytest
from kube import REPOSITORY, run, wait_for
from workload import HEARTBEAT, container, is_gated, peak, script

# Records heartbeats while it is starting, and then passes its readiness probe.
SLOW_START = f"""{HEARTBEAT}
    trap exit TERM
    left=12
    while beat; [ $((left -= 1)) -ge 0 ]; do sleep 0.25; done
    touch /ready
    while :; do sleep 0.5; done"""


@pytest.fixture(scope="module", autouse=True)
def installed(installation):
    installation.ensure()


def slow_container():
    probe = {"exec": {"command": ["test", "-e", "/ready"]}, "periodSeconds": 1, "failureThreshold": 1}
    return container(command=SLOW_START, readinessProbe=probe)


def holders(namespace):
    return namespace.run("kubectl get climit/warmup -o jsonpath={.status.leases[*].name}").split()


def is_ready(pod):
    return any(it["type"] == "Ready" and it["status"] == "True" for it in pod["status"].get("conditions", []))


@contextmanager
def recipe(heading, installation, namespace, directory, labels):
    """Runs a recipe's commands, and installs its values until the block exits. Pods with these labels must match."""
    section = (REPOSITORY / "docs/pod-rules.md").read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    commands, values = (re.search(f"```{it}\n(.*?)```", section, re.DOTALL)[1] for it in ["sh", "yaml"])
    for line in commands.splitlines():
        command = line.replace("$NAMESPACE", namespace.name)
        run(command if "sluice-system/" in line else f"{command} -n {namespace.name}")
    (directory / "rules.yaml").write_text(values)
    installation.upgrade(f"-f {directory}/rules.yaml")
    probe = {"metadata": {"name": "probe", "labels": labels}, "spec": namespace.pod_spec()}
    try:
        installation.wait_until_healthy()
        wait_for("the rule to take effect", lambda: is_gated(namespace.request("POST", "?dryRun=All", probe)))
        yield
    finally:
        installation.upgrade("--set-json admission.podRules=[]")


def test_one_rule_paces_all_deployments_across_a_failover_and_a_rollout(installation, namespace, tmp_path):
    def roll_out():
        for name in ["shop", "search"]:
            namespace.run(f"kubectl rollout status deployment/{name} --timeout=180s")

    with recipe(
        "Protect a database from a mass restart", installation, namespace, tmp_path, {"pod-template-hash": "x"}
    ):
        namespace.run("sluice set slots warmup 2")
        for name in ["shop", "search"]:
            pod = namespace.pod_spec(containers=[slow_container()], restartPolicy="Always", hostNetwork=True)
            template = {"metadata": {"labels": {"app": name}}, "spec": pod}
            strategy = {"rollingUpdate": {"maxSurge": 3, "maxUnavailable": 0}}
            spec = {"replicas": 3, "strategy": strategy, "selector": {"matchLabels": {"app": name}}}
            manifest = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}}
            namespace.apply({**manifest, "spec": {**spec, "template": template}})
        wait_for("a pod to start", namespace.intervals)
        installation.kill_leader()
        roll_out()
        namespace.run("kubectl rollout restart deployment/shop deployment/search")
        roll_out()
        assert (len(namespace.intervals()), peak(namespace.intervals())) == (12, 2)
        assert not namespace.events("StartupTimeout")


def test_failed_probe_and_container_restart_create_no_lease(namespace):
    namespace.run("sluice create warmup --slots 1 --until-ready")
    namespace.create_pod("web", "warmup", containers=[slow_container()], restartPolicy="Always")
    wait_for("the pod to be Ready", lambda: (it := namespace.pod("web")) and is_ready(it))
    wait_for("the release", lambda: not holders(namespace))
    version = namespace.run("kubectl get climit/warmup -o jsonpath={.status.lastToken}")
    run(f"kubectl exec -n {namespace.name} web -- rm /ready")
    wait_for("the probe to fail", lambda: not is_ready(namespace.pod("web")))
    run(f"kubectl exec -n {namespace.name} web -- kill 1", check=False)

    def is_ready_again():
        assert not holders(namespace)
        return is_ready(namespace.pod("web"))

    wait_for("the container to restart", is_ready_again)
    assert namespace.run("kubectl get climit/warmup -o jsonpath={.status.lastToken}") == version


def test_unpullable_image_times_out_and_unblocks_the_next_pod(namespace):
    namespace.run("sluice create warmup --slots 1 --until-ready --startup-timeout 8s")
    namespace.create_pod("broken", "warmup", containers=[container(image="missing", imagePullPolicy="Never")])
    granted = wait_for("the first grant", lambda: namespace.granted_at("broken"))
    namespace.create_successor("next", "warmup")
    assert namespace.wait_for_start("next") - granted > 7
    [event] = wait_for("the event", lambda: namespace.events("StartupTimeout"))
    assert event["involvedObject"]["name"] == "broken"


def test_rule_limits_the_jobs_of_an_operator(installation, new_namespace, namespace, tmp_path):
    labels = {"app.kubernetes.io/created-by": "volsync"}
    other = new_namespace()
    with recipe("Limit an operator's backup Jobs", installation, namespace, tmp_path, labels):
        for team, name in [(team, name) for team in [namespace, other] for name in "abc"]:
            pod = team.pod_spec(containers=[container(command=script(seconds=3))], hostNetwork=True)
            spec = {"template": {"metadata": {"labels": labels}, "spec": pod}}
            team.apply({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": name}, "spec": spec})
        for team in [namespace, other]:
            team.run("kubectl wait jobs --all --for=condition=Complete --timeout=120s")
        assert peak(namespace.intervals() + other.intervals()) == 2
        assert "pod rule volsync applies to 6 pods" in run("sluice check").stdout
    other.delete()
