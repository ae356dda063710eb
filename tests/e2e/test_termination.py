"""Each way in which a pod can terminate, in each phase, under both release policies.

In every scenario a holder and a successor share one slot. The scenarios run concurrently, and each test reports one.
"""

import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import pytest
import recording
from kube import Json, now, wait_for
from workload import HEARTBEAT, Namespace, container, script

CONCURRENCY = 20
SETTLE_SECONDS = 10
# Containers keep working after SIGTERM, so that an early release shows as an overlap.
SLOW = script(shutdown=4)
MISSING_IMAGE = {"image": "localhost/missing:1", "imagePullPolicy": "Never"}
MISSING_VOLUME = {"volumes": [{"name": "secret", "secret": {"secretName": "missing"}}]}
MAIN = container(command=SLOW)
MOUNTS = container(command=SLOW, volumeMounts=[{"name": "secret", "mountPath": "/secret"}])
INIT = container("init", SLOW)
SIDECAR = container("sidecar", SLOW, restartPolicy="Always")
NEVER_STARTED = {"startupProbe": {"exec": {"command": ["false"]}, "periodSeconds": 600}}
CRASH = script(seconds=0, code=1)


def statuses(pod: Json) -> list[Json]:
    return [status for kind in recording.STATUSES for status in pod["status"].get(kind, [])]


def waiting(reason: str) -> Callable[[Json], bool]:
    return lambda pod: any(it["state"].get("waiting", {}).get("reason") == reason for it in statuses(pod))


def running(name: str) -> Callable[[Json], bool]:
    return lambda pod: any(it["name"] == name and "running" in it["state"] for it in statuses(pod))


def restarted(pod: Json) -> bool:
    return any(it["restartCount"] for it in statuses(pod))


def unschedulable(pod: Json) -> bool:
    return any(it.get("reason") == "Unschedulable" for it in pod["status"].get("conditions", []))


@dataclass(frozen=True)
class Phase:
    """A pod spec, and the condition under which the pod has reached the phase."""

    spec: Json
    reached: Callable[[Json], bool]


def initializing(init: Json, reached: Callable[[Json], bool], **spec) -> Phase:
    return Phase({"initContainers": [init], "containers": [MAIN], **spec}, reached)


PHASES = {
    "unscheduled": Phase({"nodeSelector": {"missing": "label"}}, unschedulable),
    "mounting": Phase({"containers": [MOUNTS], **MISSING_VOLUME}, waiting("ContainerCreating")),
    "pulling": Phase({"containers": [MAIN | MISSING_IMAGE]}, waiting("ErrImageNeverPull")),
    "init-mounting": initializing(INIT, waiting("PodInitializing"), containers=[MOUNTS], **MISSING_VOLUME),
    "init-pulling": initializing(INIT | MISSING_IMAGE, waiting("ErrImageNeverPull")),
    "init": initializing(INIT, running("init")),
    "init-exit-0": initializing(container("init", script(shutdown=4, code_on_term=0)), running("init")),
    "init-always": initializing(INIT, running("init"), restartPolicy="Always"),
    "init-crash-loop": initializing(container("init", CRASH), restarted, restartPolicy="Always"),
    "sidecar-starting": initializing(SIDECAR | NEVER_STARTED, running("sidecar")),
    "running": Phase({"containers": [MAIN]}, running("main")),
    "sidecar": initializing(SIDECAR, running("main")),
    "crash-loop": Phase({"containers": [container(command=CRASH)], "restartPolicy": "Always"}, restarted),
}


def evict(namespace: Namespace, name: str) -> None:
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
    namespace.request("POST", f"{name}/eviction", eviction)


def debug_and_delete(namespace: Namespace, name: str) -> None:
    debuggers = [container("debug", SLOW), container("missing") | MISSING_IMAGE]
    namespace.request("PATCH", f"{name}/ephemeralcontainers", {"spec": {"ephemeralContainers": debuggers}})
    wait_for("the ephemeral container", lambda: running("debug")(namespace.pod(name)))
    namespace.delete_pod(name)


CAUSES = {
    "deleted": Namespace.delete_pod,
    "evicted": evict,
    "force-deleted": lambda namespace, name: namespace.delete_pod(name, force=True),
    "deadline": lambda namespace, name: namespace.request("PATCH", name, {"spec": {"activeDeadlineSeconds": 1}}),
}


@dataclass(frozen=True)
class Scenario:
    phase: Phase
    terminate: Callable[[Namespace, str], object] | None = None
    # The reason that the kubelet must report for the pod or a container, if the pod terminates without a request.
    reason: str | None = None


def spontaneous(reason: str, **spec) -> Scenario:
    return Scenario(Phase(spec, lambda _: True), reason=reason)


SCENARIOS = {
    f"{phase}-{cause}": Scenario(PHASES[phase], terminate)
    for phase in PHASES
    for cause, terminate in CAUSES.items()
    # Only a kubelet enforces the deadline.
    if (phase, cause) != ("unscheduled", "deadline")
} | {
    "debugged-deleted": Scenario(PHASES["running"], debug_and_delete),
    "succeeded": spontaneous("Completed", containers=[container(command=script(seconds=3))]),
    "failed": spontaneous("Error", containers=[container(command=script(seconds=3, code=1))]),
    "init-failed": spontaneous("Error", initContainers=[container("init", script(seconds=3, code=1))]),
    "sidecar-succeeded": spontaneous(
        "Completed", initContainers=[SIDECAR], containers=[container(command=script(seconds=1))]
    ),
    "out-of-memory": spontaneous(
        "OOMKilled",
        containers=[
            container(
                command=f"{HEARTBEAT}; beat; sleep 2; beat; exec dd if=/dev/zero of=/dev/null bs=200M",
                resources={"limits": {"memory": "32Mi"}},
            )
        ],
    ),
    "disk-full": spontaneous(
        "Evicted",
        volumes=[{"name": "scratch", "emptyDir": {"sizeLimit": "1Mi"}}],
        containers=[
            container(
                command=f"dd if=/dev/zero of=/scratch/file bs=1M count=2; {SLOW}",
                volumeMounts=[{"name": "scratch", "mountPath": "/scratch"}],
            )
        ],
    ),
    "rejected": spontaneous("SysctlForbidden", securityContext={"sysctls": [{"name": "kernel.msgmax", "value": "1"}]}),
}
CASES = [(name, policy) for name in SCENARIOS for policy in ["Presumed", "Confirmed"]]


def holder_name(name: str, policy: str) -> str:
    return f"{name}.{policy.lower()}"


def is_unconfirmed(name: str, policy: str) -> bool:
    """Without the finalizer, a force-deleted pod is gone before its kubelet can report anything."""
    return policy == "Presumed" and name.endswith("force-deleted") and not name.startswith("unscheduled")


def has_terminated(pod: Json | None) -> bool:
    return pod is None or pod["status"]["phase"] in ("Succeeded", "Failed")


def play(namespace: Namespace, name: str, policy: str) -> None:
    scenario, holder = SCENARIOS[name], holder_name(name, policy)
    limit, successor = holder.replace(".", "-"), f"next.{holder}"
    namespace.create_limit(limit, policy=policy)
    namespace.create_pod(holder, limit, **scenario.phase.spec)
    wait_for("the holder's grant", lambda: namespace.granted_at(holder))
    namespace.create_successor(successor, limit)
    wait_for("the holder to reach its phase", lambda: scenario.phase.reached(namespace.pod(holder)))

    if scenario.terminate:
        assert namespace.granted_at(successor) is None
        requested = now()
        scenario.terminate(namespace, holder)
    # A kubelet that is waiting for a volume notices a deadline only after two minutes.
    wait_for("the holder to terminate", lambda: has_terminated(namespace.pod(holder)), 200)
    if scenario.reason:
        pod = namespace.pod(holder)
        reasons = [it["state"].get("terminated", {}).get("reason") for it in statuses(pod)]
        assert scenario.reason in [pod["status"].get("reason"), *reasons]

    if is_unconfirmed(name, policy):
        assert namespace.wait_for_start(successor) > requested + SETTLE_SECONDS
    else:
        namespace.assert_handover(holder, successor)
    if name.endswith(("deleted", "evicted")):
        namespace.wait_for_removal(holder)
    namespace.delete_pod(successor)


@pytest.fixture(scope="module")
def outcomes(installation, new_namespace, request):
    installation.ensure()
    namespace = new_namespace()
    tests = [item for item in request.session.items if item.module is request.module]
    selected = [tuple(item.callspec.params.values()) for item in tests if "outcomes" in item.fixturenames]
    with ThreadPoolExecutor(CONCURRENCY) as pool:
        slowest_first = sorted(selected, key=lambda case: not case[0].endswith("mounting-deadline"))
        futures = {case: pool.submit(play, namespace, *case) for case in slowest_first}
    if len(selected) == len(CASES):
        recording.save("termination", namespace, {name: holder_name(name, "Confirmed") for name in SCENARIOS})
    yield namespace, futures
    namespace.delete()


@pytest.mark.parametrize(("name", "policy"), CASES)
def test_the_slot_passes_on_after_the_containers_have_stopped(outcomes, name, policy):
    namespace, futures = outcomes
    holder = holder_name(name, policy)
    print(*(recording.trim(it.pod) for it in namespace.cluster.history(namespace.name, holder)[-3:]), sep="\n")
    futures[name, policy].result()

    def presumed():
        limits = [event["involvedObject"]["name"] for event in namespace.events("PresumedRelease")]
        return holder.replace(".", "-") in limits

    if is_unconfirmed(name, policy):
        wait_for("the event PresumedRelease", presumed)
    else:
        assert not presumed()


def start_job(namespace: Namespace, name: str, **pod) -> str:
    """Starts a whole Job that holds the limit of the same name, and returns the name of its pod."""
    metadata = {"name": name, "annotations": {"sluice.dev/slots": name}}
    spec = {"template": {"spec": namespace.pod_spec(**pod)}}
    namespace.apply({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec})
    return wait_for(f"the pod of {name} to start", lambda: next(namespace.directory.glob(f"{name}-*"), None)).name


def test_force_deletion_of_a_terminating_pod_causes_no_overlap(installation, namespace):
    installation.ensure()
    # These containers work until the kubelet kills them: before 1.38, at the end of the first grace period.
    stubborn = {"containers": [container(command=script(shutdown=3600))], "terminationGracePeriodSeconds": 60}
    jobs = ["background", "foreground", "failing"]
    for name in ["pod", "ordinary", *jobs]:
        namespace.create_limit(name)
    namespace.create_pod("pod", "pod", **stubborn)
    forced = {"pod": "pod"} | {name: start_job(namespace, name, **stubborn) for name in jobs}
    ordinary = start_job(namespace, "ordinary", containers=[MAIN], terminationGracePeriodSeconds=3600)
    namespace.wait_for_start("pod")
    for name in ["ordinary", *forced]:
        namespace.create_successor(f"next-{name}", name)

    namespace.delete_pod("pod")
    namespace.run("kubectl delete job background ordinary")
    namespace.run("kubectl delete job foreground --cascade=foreground --wait=false")
    namespace.run("""kubectl patch job failing --patch '{"spec": {"activeDeadlineSeconds": 1}}'""")
    for pod in forced.values():
        wait_for(f"{pod} to be deleted", lambda pod=pod: "deletionTimestamp" in namespace.pod(pod)["metadata"])
    namespace.wait_for_work("pod", 5)
    for pod in forced.values():
        namespace.delete_pod(pod, force=True)
    forced_at = now()

    def is_reported(holder: str) -> bool:
        pattern = rf"{holder}, but may run until its grace period ends; released within \d+"
        return any(re.search(pattern, event["message"]) for event in namespace.events("WaitingForSlots"))

    wait_for("the event about the pod", lambda: is_reported(r"by pod \(deleted"))
    wait_for("the event about the Job", lambda: is_reported(f"its pod {forced['background']} was deleted"))
    why = namespace.run("sluice why next-pod", check=False)
    assert re.search(rf"pod {namespace.name}/pod holds .* \(released within \d+", " ".join(why.split())), why
    # This Job's pod has terminated, so its hour of grace does not count.
    namespace.assert_handover(ordinary, "next-ordinary")

    installation.kill_leader()
    for name, pod in forced.items():
        namespace.assert_handover(pod, f"next-{name}")
        if namespace.cluster.minor < 38:
            assert namespace.interval(pod).end > forced_at + SETTLE_SECONDS, "the kubelet shortened the grace period"
    installation.wait_for_rollout()
