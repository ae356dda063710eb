"""`sluice run` and the Python package inside pods, under the pod's ServiceAccount."""

import pytest
from kube import now
from workload import container, peak, script

from programs import LEASE_SECONDS, python, sluice_run


@pytest.fixture(autouse=True)
def one_slot(installation, namespace):
    installation.ensure()
    namespace.allow_claims()
    namespace.create_limit("one")


def test_commands_python_and_pods_share_a_limit(namespace):
    holders = {
        "run": sluice_run("one", script(seconds=2)),
        "run-pod": sluice_run("one", script(seconds=2), "--pod"),
        "python": python("one", seconds=2),
        "python-pod": python("one", seconds=2, pod=True),
    }
    for name, holder in holders.items():
        namespace.create_pod(name, None, containers=[holder])
    namespace.create_pod("annotated", "one", containers=[container(command=script(seconds=2))])
    for name in [*holders, "annotated"]:
        namespace.run(f"kubectl wait pod/{name} --for=jsonpath={{.status.phase}}=Succeeded --timeout=90s")
    intervals = namespace.intervals()
    assert (len(intervals), peak(intervals)) == (5, 1)


def test_run_as_process_1_forwards_sigterm_and_releases(namespace):
    namespace.create_pod("holder", None, containers=[sluice_run("one", script(shutdown=3))])
    namespace.wait_for_start("holder")
    namespace.create_successor("next", "one")
    deleted = now()
    namespace.delete_pod("holder")
    namespace.assert_handover("holder", "next")
    held = namespace.interval("holder")
    assert held.end > deleted + 2
    assert namespace.granted_at("next") < held.end + LEASE_SECONDS / 2


def test_the_slots_of_killed_programs_pass_on(namespace):
    """As process 1 without a handler, Python ignores SIGTERM, and is killed after the grace period."""
    holders = {"lease": python("lease"), "pod-ref": python("pod-ref", pod=True)}
    for name, holder in holders.items():
        namespace.create_limit(name)
        namespace.create_pod(name, None, containers=[holder], terminationGracePeriodSeconds=2)
    for name in holders:
        namespace.wait_for_start(name)
        namespace.create_successor(f"next-{name}", name)
        namespace.delete_pod(name)
    for name in holders:
        namespace.assert_handover(name, f"next-{name}")
    # docs/client-reference.md states these bounds. The controller reads the pod in podRef every 15 s.
    expiry = LEASE_SECONDS * 1.05 + 3
    assert namespace.granted_at("next-lease") < namespace.interval("lease").end + expiry
    assert namespace.granted_at("next-pod-ref") < namespace.interval("pod-ref").end + 15 + expiry
