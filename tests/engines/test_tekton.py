"""Runs the commands and annotations of the pipeline recipe in Tekton's order, without Tekton."""

import re

from manual import example, snippet
from processes import wait_for

PIPELINE = example("tekton-pipeline.yaml")


def step(verb, run):
    """Returns the arguments of the recipe's step with this verb, for one run."""
    [arguments] = re.findall(rf"command: \[/sluice, ({verb}, .*)\]", PIPELINE)
    return arguments.replace("$(params.id)", run).split(", ")


def start_run(namespace, run):
    """Runs the `lock` task, and creates the pod of the `deploy` task, which ignores its deletion for ten minutes."""
    namespace.sluice(*step("hold", run))

    task = PIPELINE.split("kind: Task\n")[1]
    requests = re.findall(r'(sluice\.dev/[a-z-]+): "([a-z-]+)"', task)
    annotations = [f"--annotations={key}={value}" for key, value in requests]
    annotations.append("--annotations=testenv.sluice.dev/stop-after=600s")
    namespace.kubectl("run", run, "--image=deploy", "--restart=Never", *annotations)


def test_next_run_deploys_only_after_the_cancelled_pod_has_stopped(namespace):
    for command in snippet("Tekton", "sh").splitlines():
        namespace.sluice(*command.split()[1:])
    start_run(namespace, "cancelled")
    namespace.wait_for_phase("cancelled", "Running")

    # Tekton runs `finally` without waiting for the pod that it has deleted.
    namespace.kubectl("delete", "pod", "cancelled", "--wait=false", "--grace-period=600")
    namespace.sluice(*step("release", "cancelled"))
    start_run(namespace, "next")

    reasons = ("get", "events", "--field-selector=involvedObject.name=next", "-o", "jsonpath={.items[*].reason}")
    wait_for("the next pod to wait or start", lambda: namespace.kubectl(*reasons))
    assert namespace.kubectl("get", "pod", "next", "-o", "jsonpath={.spec.schedulingGates}")

    # Sluice waits for the first grace period, so a force deletion would not end the ten minutes.
    namespace.sluice("release", "lock/production-pods", "--holder=cancelled", "--force", "--reason=test")
    namespace.wait_for_phase("next", "Running")
