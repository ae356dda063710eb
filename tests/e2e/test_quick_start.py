"""The README's "Install" and docs/quick-start.md."""

import subprocess

from kube import run, wait_for
from workload import is_gated


def test_quick_start(installation, namespace):
    assert "FAILED" not in run("sluice check --pre").stdout
    installation.ensure()
    assert len(installation.controller_nodes()) == 2

    def counts():
        pods = namespace.pods()
        return sum(pod["status"]["phase"] == "Running" for pod in pods), sum(map(is_gated, pods))

    namespace.run("kubectl apply -f examples/limits.yaml")
    namespace.run("kubectl apply -f examples/job.yaml")
    wait_for("3 running and 21 gated pods", lambda: counts() == (3, 21))
    row = ["matlab", "3", "3", "21", "Active", "True"]
    wait_for(str(row), lambda: namespace.run("kubectl get climit matlab --no-headers").split()[:6] == row)
    wait_for("an event for a waiting pod", lambda: namespace.events("WaitingForSlots"))
    assert "WaitingForSlots" in namespace.run("sluice why job/simulate", check=False)
    assert "simulate-" in namespace.run("sluice queue matlab")

    namespace.run("kubectl scale climit/matlab --replicas=8")
    wait_for("8 running pods", lambda: counts()[0] == 8)

    log = namespace.directory / "log"
    command = ["sluice", "lock", "production", "-n", namespace.name, "--"]
    command += ["sh", "-c", 'echo start >>"$0"; sleep 2; echo end >>"$0"', log]
    terminals = [subprocess.Popen(command) for _ in range(2)]
    assert [terminal.wait(60) for terminal in terminals] == [0, 0]
    assert log.read_text().split() == ["start", "end", "start", "end"]
