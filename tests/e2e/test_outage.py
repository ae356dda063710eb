"""An API server that no node can reach for two minutes, as during a control plane upgrade."""

from kube import now, wait_for
from workload import script

from programs import service, sluice_run

OUTAGE_SECONDS = 120


def read_calls(namespace):
    """Returns the start, the wait and whether it was bypassed, for each call of the service."""
    file = namespace.directory / "service.calls"
    lines = file.read_text().splitlines(keepends=True) if file.exists() else []
    rows = [line.split() for line in lines if line.endswith("\n")]
    return [(float(start), float(wait), bypassed == "1") for start, wait, bypassed in rows]


def test_work_survives_an_api_outage(cluster, installation, namespace):
    installation.ensure()
    namespace.allow_claims()
    late = "until [ -e /shared/go ]; do sleep 0.25; done; sluice run --slots late --if-unavailable proceed -- sh -c"
    late += " 'echo $SLUICE_BYPASSED >/shared/ran'; timeout 3 nc $KUBERNETES_SERVICE_HOST 443; echo $? >/shared/nc"
    holders = {
        "default": sluice_run("default", script()),
        "continue": sluice_run("continue", script(), "--on-loss=continue"),
        "service": service("service"),
        "late": {**sluice_run("late", ""), "command": ["sh", "-c", late]},
    }
    for name, holder in holders.items():
        namespace.create_limit(name)
        namespace.create_pod(name, None, containers=[holder])
    namespace.create_limit("annotated")
    namespace.create_pod("annotated", "annotated")
    for name in ["default", "continue", "annotated"]:
        namespace.wait_for_start(name)
    namespace.run("kubectl wait pod/late --for=condition=Ready --timeout=90s")
    wait_for("a limited call", lambda: [it for it in read_calls(namespace) if not it[2]])
    namespace.create_successor("next", "continue")

    with cluster.api_outage():
        began = now()
        (namespace.directory / "go").touch()
        namespace.wait_for_work("continue", OUTAGE_SECONDS)
        assert (namespace.directory / "ran").read_text() == "1\n"
        assert namespace.interval("default").end < began + 15
    ended = now()

    installation.wait_until_healthy()
    wait_for("limiting to resume", lambda: [it for it in read_calls(namespace) if it[0] > ended and not it[2]])
    wait_for("the command to be counted", lambda: "held again" in namespace.run("kubectl logs continue", check=False))
    for name in ["continue", "annotated"]:
        namespace.wait_for_work(name, 5)
    # The controllers were cut off too, so the claim never expired.
    assert namespace.granted_at("next") is None

    # The nodes are disconnected one at a time, so the call that detects the outage can start before `began`.
    calls = read_calls(namespace)
    during = [(start, wait, bypassed) for start, wait, bypassed in calls if began < start + wait and start < ended]
    # Some pod networks lose the TCP reset. The server is then silent, for which docs/failures.md has a longer wait.
    is_refused = {"1\n": True, "143\n": False}[(namespace.directory / "nc").read_text()]
    longest = max(wait for _, wait, _ in during)
    assert longest < 2.5 if is_refused else 5 <= longest < 6.5, longest
    assert all(bypassed and wait < 0.5 for start, wait, bypassed in during if began + 20 < start < ended - 5)
    assert len(during) > OUTAGE_SECONDS * 2
    assert namespace.run("kubectl logs service").count("proceeding without slots") == 1
    wait_for("the probes to be deleted", lambda: "probe-" not in namespace.run("kubectl get slotclaims"))
    for node in cluster.nodes:
        wait_for(f"{node} to be ready", lambda node=node: cluster.is_ready(node))
