"""Nodes that are drained, partitioned or shut down."""

import re

import pytest
import recording
from installation import NAMESPACE
from kube import REPOSITORY, run, wait_for
from workload import Load, container, on, script

from programs import python, sluice_run


@pytest.fixture(autouse=True)
def installed(installation):
    installation.ensure()
    if len(installation.controller_nodes()) == 1:
        run(f"kubectl rollout restart deployment/sluice -n {NAMESPACE}")
        installation.wait_for_rollout()


def create_successor(namespace, holder, node):
    namespace.create_successor(f"next-{holder}", holder, **on(namespace.cluster.other_node(node)))


def test_drain_of_the_leaders_node(cluster, installation, namespace):
    node = installation.leader_node()
    slow = script(shutdown=3)
    holders = {
        "running": {"containers": [container(command=slow)]},
        "initializing": {"initContainers": [container("init", slow)], "restartPolicy": "Always"},
    }
    for name, spec in holders.items():
        namespace.create_limit(name, policy="Confirmed")
        namespace.create_pod(name, name, **spec, **on(node))
    for name in holders:
        namespace.wait_for_start(name)
        create_successor(namespace, name, node)

    with Load(namespace) as load:
        load.wait_for_progress()
        try:
            run(f"kubectl drain {node} --force --ignore-daemonsets --delete-emptydir-data --timeout=90s")
            installation.wait_for_rollout()
            load.wait_for_progress()
        finally:
            run(f"kubectl uncordon {node}")
    load.assert_limit_held()
    assert load.rejections == []
    for name in holders:
        namespace.assert_handover(name, f"next-{name}")

    # The drain has left both controllers on one node. `sluice check` reports it, and the next rollout separates them.
    other = cluster.other_node(node)
    assert installation.controller_nodes() == {other}
    assert other in run("sluice check").stdout
    installation.upgrade("--set-string controller.podAnnotations.rollout=after-drain")
    assert installation.controller_nodes() == set(cluster.nodes)


def test_partition_of_the_leaders_node(cluster, installation, namespace):
    node = installation.leader_node()
    namespace.allow_claims()
    pods = {"presumed": "Presumed", "confirmed": "Confirmed", "forced": "Confirmed", "forced-presumed": "Presumed"}
    programs = {"run": sluice_run("run", script()), "python": python("python")}
    for name, policy in pods.items():
        namespace.create_limit(name, policy=policy)
        namespace.create_pod(name, name, **on(node))
    for name, holder in programs.items():
        namespace.create_limit(name)
        namespace.create_pod(name, None, containers=[holder], **on(node))
    for name in [*pods, *programs]:
        namespace.wait_for_start(name)
        create_successor(namespace, name, node)

    # This pod cannot mount a volume, so its last report shows no sandbox. It starts during the partition.
    volume = namespace.directory / "volume"
    namespace.create_limit("stale", policy="Confirmed")
    namespace.create_pod(
        "stale",
        "stale",
        initContainers=[container("init", volumeMounts=[{"name": "late", "mountPath": "/late"}])],
        volumes=[{"name": "late", "hostPath": {"path": str(volume), "type": "Directory"}}],
        automountServiceAccountToken=False,
        **on(node),
    )
    wait_for("the kubelet's first report", lambda: (namespace.pod("stale") or {}).get("status", {}).get("startTime"))
    create_successor(namespace, "stale", node)

    kept = ["presumed", "confirmed", "forced", "stale"]
    with cluster.partitioned(node):
        volume.mkdir()
        namespace.wait_for_start("stale")
        for name in [*pods, "stale"]:
            namespace.delete_pod(name, force=name.startswith("forced"))
        # Some cluster tools mark the pods of unreachable nodes as failed.
        namespace.request("PATCH", "stale/status", {"status": {"phase": "Failed"}})

        # The other controller takes over. Programs stop working before their leases pass on.
        for name in programs:
            namespace.assert_handover(name, f"next-{name}")
        # Presumed accepts this overlap, as docs/concepts.md says.
        namespace.wait_for_start("next-forced-presumed")
        namespace.wait_for_work("forced-presumed", 1)

        wait_for(f"{node} to be not ready", lambda: not cluster.is_ready(node))
        namespace.wait_for_work("confirmed", 3)
        assert [name for name in kept if namespace.granted_at(f"next-{name}")] == []
        report = run("sluice check", check=False).stdout
        assert "AwaitingProof" in report
        assert f"{namespace.name}/stale" in report
        assert f"on node {node}, which is not ready" in namespace.run("sluice why next-stale", check=False)

    for name in kept:
        namespace.assert_handover(name, f"next-{name}")
        namespace.wait_for_removal(name)
    recording.save("partition", namespace, {f"partitioned-{name}": name for name in kept})


def test_a_deployment_recovers_from_a_lost_node_only_with_a_timeout(cluster, installation, namespace):
    survivor = installation.leader_node()
    node = cluster.other_node(survivor)
    namespace.create_limit("timeout", terminatingTimeoutSeconds=5)
    namespace.create_limit("plain")
    preferred = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}]}
    spec = namespace.pod_spec(
        restartPolicy="Always",
        terminationGracePeriodSeconds=5,
        affinity={
            "nodeAffinity": {
                "preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "preference": preferred}]
            }
        },
        # Kubernetes evicts the pods of a lost node after five minutes by default.
        tolerations=[{"key": "node.kubernetes.io/unreachable", "effect": "NoExecute", "tolerationSeconds": 1}],
    )
    for name in ["timeout", "plain"]:
        template = {"metadata": {"labels": {"app": name}, "annotations": {"sluice.dev/slots": name}}, "spec": spec}
        deployment = {"selector": {"matchLabels": {"app": name}}, "template": template}
        namespace.apply({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": deployment})
    wait_for("both pods to start", lambda: len(namespace.intervals()) == 2)
    old = {pod["metadata"]["labels"]["app"]: pod for pod in namespace.pods()}
    assert {pod["spec"]["nodeName"] for pod in old.values()} == {node}

    with cluster.partitioned(node):
        wait_for("the replacement to start", lambda: len(namespace.intervals("timeout-")) == 2, 180)
        # The timeout accepts this overlap, as docs/failures.md says.
        namespace.wait_for_work(old["timeout"]["metadata"]["name"], 1)
        released = wait_for("the warning", lambda: namespace.events("PresumedRelease"))
        assert [it["involvedObject"]["name"] for it in released] == ["timeout"]

        assert len(namespace.intervals("plain-")) == 1
        release = f"sluice release plain -n {namespace.name} --holder {old['plain']['metadata']['uid']} --force"
        assert f"on node {node}, which is not ready" in namespace.run("sluice why climit/plain")
        assert f"on node {node}, which is not ready" in run("sluice check", check=False).stdout
        run(f"{release} --reason drill")
        wait_for("the other replacement to start", lambda: len(namespace.intervals("plain-")) == 2)
    installation.wait_for_rollout()


def test_a_node_that_is_out_of_service_releases_its_slots(cluster, installation, namespace):
    node = cluster.other_node(installation.leader_node())
    stop = namespace.directory / "stop"
    namespace.create_limit("holder", policy="Confirmed")
    work = f"(until [ -e /shared/stop ]; do sleep 0.25; done; kill 1) & {script()}"
    namespace.create_pod("holder", "holder", containers=[container(command=work)], **on(node))
    namespace.wait_for_start("holder")
    create_successor(namespace, "holder", node)

    taint = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute"
    try:
        with cluster.partitioned(node):
            stop.touch()
            wait_for(f"{node} to be not ready", lambda: not cluster.is_ready(node))
            assert namespace.granted_at("next-holder") is None
            run(f"kubectl taint node {node} {taint}")
            namespace.assert_handover("holder", "next-holder")
            namespace.wait_for_removal("holder")
    finally:
        run(f"kubectl taint node {node} {taint}-", check=False)
    recording.save("out-of-service", namespace, {"out-of-service": "holder"})
    installation.wait_for_rollout()


def test_following_the_advice_for_a_lost_node_causes_no_overlap(cluster, installation, namespace):
    survivor = installation.leader_node()
    node = cluster.other_node(survivor)
    # While its marker exists, a pod behaves as if its node were powered off.
    is_off = "[ -e /shared/off-$POD ]"
    work = [container(command=f"! {is_off} || exit 1; (until {is_off}; do sleep 0.25; done; kill 1) & {script()}")]
    namespace.create_limit("service", policy="Confirmed")
    namespace.create_limit("job")
    run(f"kubectl cordon {survivor}")
    try:
        namespace.create_pod("service", "service", containers=work, restartPolicy="Always")
        metadata = {"name": "job", "annotations": {"sluice.dev/slots": "job"}}
        spec = {"template": {"spec": namespace.pod_spec(containers=work)}}
        namespace.apply({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec})
        namespace.wait_for_start("service")
        wait_for("the Job's pod to start", lambda: namespace.intervals("job-"))
        namespace.run("kubectl wait --for=condition=Ready pods --all")
    finally:
        run(f"kubectl uncordon {survivor}")
    markers = [namespace.directory / f"off-{pod['metadata']['name']}" for pod in namespace.pods()]
    for holder in ["service", "job"]:
        create_successor(namespace, holder, node)

    def advice(holder):
        """Returns the first command in the runbook's section that `sluice why` links to."""
        report = namespace.run(f"sluice why climit/{holder}", check=False)
        # `sluice holders` is also suggested for a healthy limit, and changes nothing.
        assert re.findall("run `(?!sluice holders)([^`]+)`", report) == []
        if not (link := re.search(r"docs/runbook\.md#([a-z-]+)", report)):
            return None
        assert f"on node {node}, which" in report
        heading = link[1].replace("-", " ")
        runbook = (REPOSITORY / "docs/runbook.md").read_text()
        command = re.search(rf"^## {heading}$.*?^\$ (.*?)$", runbook, re.IGNORECASE | re.MULTILINE | re.DOTALL)[1]
        return command.replace("NODE", node)

    try:
        with cluster.partitioned(node):
            for marker in markers:
                marker.touch()
            command = wait_for("advice for the Job", lambda: advice("job"), 120)
            assert advice("service") == command
            run(command)
            namespace.assert_handover("service", "next-service")
            wait_for("the Job's replacement pod", lambda: len(namespace.intervals("job-")) == 2)
    finally:
        run(f"kubectl taint node {node} node.kubernetes.io/out-of-service-", check=False)
    for marker in markers:
        marker.unlink()
    [replacement] = [it["metadata"]["name"] for it in namespace.pods() if it["status"]["phase"] == "Running"]
    namespace.wait_for_work(replacement, 20)
    namespace.assert_handover("service", "next-service")
    assert namespace.granted_at("next-job") is None
    namespace.run("kubectl delete job job")
    namespace.assert_handover(replacement, "next-job")
    installation.wait_for_rollout()
