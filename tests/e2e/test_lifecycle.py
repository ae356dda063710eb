"""Upgrade, rollback and uninstall while pods are queued."""

import json

from installation import NAMESPACE
from kube import run, wait_for
from workload import Load, is_gated


def test_upgrade_and_rollback(cluster, installation, namespace):
    # Calls to the webhook can fail during a rollout, so it is the harder case.
    installation.ensure("webhook")
    upgraded = f"{installation.image.rpartition(':')[0]}:next"
    cluster.tag_image(installation.image, upgraded)

    def assert_running(image):
        assert {pod["spec"]["containers"][0]["image"] for pod in installation.controllers()} == {image}
        assert installation.controller_nodes() == set(cluster.nodes)

    with Load(namespace) as load:
        load.wait_for_progress()
        installation.upgrade("--set image.tag=next")
        assert_running(upgraded)
        load.wait_for_progress()
        installation.rollback()
        assert_running(installation.image)
        load.wait_for_progress()
        # After a cluster upgrade to 1.36, the next two upgrades replace the webhook with the policies.
        installation.ensure()
        load.wait_for_progress()
    load.assert_limit_held()
    assert load.rejections == []


def test_uninstall(installation, namespace):
    installation.ensure()
    with Load(namespace) as load:
        load.wait_for_progress()
        refusal = run(f"helm uninstall sluice -n {NAMESPACE}", check=False)
        assert refusal.returncode != 0, refusal.stdout
        assert "sluice ungate-all" in run(f"kubectl logs job/sluice-cleanup -n {NAMESPACE}").stdout
        load.wait_for_progress()
        load.assert_limit_held()

        revision = json.loads(run(f"helm history sluice -n {NAMESPACE} -o json").stdout)[-1]["revision"]
        run(f"helm rollback sluice {revision} -n {NAMESPACE} --wait")
        installation.upgrade(f"--set cleanup.maxWaitingPods={Load.PODS}")
        installation.uninstall()
        load.wait_for_progress()
    assert load.rejections == []

    def leftovers():
        return [
            pod["metadata"]["name"] for pod in namespace.pods() if is_gated(pod) or pod["metadata"].get("finalizers")
        ]

    assert leftovers() == []
    wait_for(
        "the release's objects to be removed",
        lambda: not run(f"kubectl get pods,jobs -n {NAMESPACE} -o name").stdout,
    )
    assert "load" in namespace.run("kubectl get concurrencylimits -o name")
