"""Named slots, checked with file locks that the containers take themselves."""

import pytest
from images import TOOLS
from installation import NAMESPACE
from kube import REPOSITORY, run, wait_for
from workload import container, field_variable, is_gated, on

NAMES = ["amber", "birch", "cedar"]
PODS = 24
CONTENDED = 75
# The nodes share one kernel, so flock works across them. BusyBox has no flock applet. The kernel holds the lock until
# the process exits, which the test delays for as long as the file `hold-NAME` exists.
WORK = f"""
import fcntl, os, sys, time

name = os.environ["SLOT"]
lock = open("/shared/lock-" + name, "a", buffering=1)
try:
    fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
except BlockingIOError:
    sys.exit({CONTENDED})
print(os.environ["POD"], file=lock)
time.sleep(2)
while os.path.exists("/shared/hold-" + name):
    time.sleep(0.1)
"""


@pytest.fixture(autouse=True)
def installed(installation):
    installation.ensure()


def create_worker(namespace, pod, slots, variable, node):
    work = container(command=["python", "-c", WORK], image=TOOLS, env=[variable])
    namespace.create_pod(pod, slots, containers=[work], hostNetwork=True, **on(node))


def users(namespace, name):
    """Returns the pods that have locked a name, in order."""
    file = namespace.directory / f"lock-{name}"
    return file.read_text().split() if file.exists() else []


def exit_codes(namespace):
    finished = [pod for pod in namespace.pods() if pod["status"]["phase"] in ("Succeeded", "Failed")]
    return {
        pod["metadata"]["name"]: pod["status"]["containerStatuses"][0]["state"]["terminated"]["exitCode"]
        for pod in finished
    }


def test_no_name_is_shared_while_the_leader_is_killed(cluster, installation, namespace):
    namespace.run(f"sluice create staging --names {','.join(NAMES)}")
    # One holder outlives the failover, so the new leader has to skip a name that it did not assign.
    hold = namespace.directory / "hold-amber"
    hold.touch()
    variable = field_variable("SLOT", "metadata.annotations['sluice.dev/slot-names.staging']")
    pods = [f"worker-{number}" for number in range(PODS)]
    for number, pod in enumerate(pods):
        create_worker(namespace, pod, "staging", variable, cluster.nodes[number % 2])
    wait_for("the first handovers", lambda: users(namespace, "amber") and len(exit_codes(namespace)) >= 2)

    def epoch():
        return int(namespace.run("kubectl get climit staging -o jsonpath={.status.epoch}"))

    previous_epoch = epoch()
    installation.kill_leader()
    waiting = sum(map(is_gated, namespace.pods()))
    assert waiting >= PODS // 2
    wait_for("grants by the next leader", lambda: sum(map(is_gated, namespace.pods())) <= waiting - 2 * len(NAMES))
    assert epoch() > previous_epoch
    hold.unlink()

    wait_for("all pods to finish", lambda: len(exit_codes(namespace)) == PODS, 180)
    assert exit_codes(namespace) == dict.fromkeys(pods, 0)
    assert all(users(namespace, name) for name in NAMES)
    assert sorted(pod for name in NAMES for pod in users(namespace, name)) == sorted(pods)
    run(f"kubectl rollout status deployment/sluice -n {NAMESPACE} --timeout=120s")


def test_a_shared_name_is_detected(cluster, namespace):
    """Shows that the test above can fail: two pods on different nodes get the same name without Sluice."""
    (namespace.directory / "hold-amber").touch()
    variable = {"name": "SLOT", "value": "amber"}
    create_worker(namespace, "first", None, variable, cluster.nodes[0])
    wait_for("the first pod to take the lock", lambda: users(namespace, "amber"))
    create_worker(namespace, "second", None, variable, cluster.nodes[1])
    assert wait_for("the second pod to exit", lambda: exit_codes(namespace)) == {"second": CONTENDED}


def test_each_pod_of_the_example_mounts_the_secret_of_its_name(namespace):
    example = (REPOSITORY / "examples/named-slots.yaml").read_text()
    # One pod per name is enough.
    run(f"kubectl apply -n {namespace.name} -f -", stdin=example.replace(": 12\n", ": 3\n"))
    wait_for("the Job to finish", lambda: len(exit_codes(namespace)) == len(NAMES))
    logs = namespace.run("kubectl logs -l job-name=e2e").splitlines()
    assert sorted(logs) == [f"testing {name} at https://{name}.example.com" for name in NAMES]


def test_mount_of_the_example_survives_an_update_of_a_secret(namespace):
    example = (REPOSITORY / "examples/named-slots.yaml").read_text().replace(": 12\n", ": 3\n")
    # A second mount of the whole volume shows when the kubelet has applied the update.
    example = example.replace("volumeMounts: [", "volumeMounts: [{name: staging, mountPath: /all}, ")
    example = example.replace(
        "'echo ", "'echo started; until grep -q updated /all/birch/url; do sleep 1; done; sleep 1; echo "
    )
    run(f"kubectl apply -n {namespace.name} -f -", stdin=example)

    def logs():
        return namespace.run("kubectl logs -l job-name=e2e", check=False).splitlines()

    wait_for("the pods to start", lambda: logs().count("started") == len(NAMES))
    namespace.run("""kubectl patch secret staging-birch -p '{"stringData":{"url":"updated"}}'""")
    # An update of a pod makes its kubelet refresh the volumes.
    namespace.run("kubectl annotate pods --all example.com/refresh=1")
    wait_for("the Job to finish", lambda: len(exit_codes(namespace)) == len(NAMES), timeout=150)
    assert {f"testing {name} at https://{name}.example.com" for name in NAMES} <= set(logs())
