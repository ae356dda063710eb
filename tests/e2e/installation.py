"""The Helm release under test."""

from typing import Literal

from kube import Cluster, Json, run, wait_for

NAMESPACE = "sluice-system"
# How pods get their scheduling gate.
Mechanism = Literal["policies", "webhook"]


class Installation:
    """Installs and upgrades the chart with the commands of the README."""

    def __init__(self, cluster: Cluster, chart: str, image: str) -> None:
        self.cluster = cluster
        self.chart = chart
        self.image = image
        self.default_mechanism: Mechanism = "policies" if cluster.minor >= 36 else "webhook"
        self._mechanism: Mechanism | None = None

    def ensure(self, mechanism: Mechanism | None = None) -> None:
        """Makes sure that Sluice is installed with this mechanism, by default with the one that the chart selects."""
        mechanism = mechanism or self.default_mechanism
        if self._mechanism is None:
            # A packaged chart names its registry.
            registry = "" if self.chart.endswith(".tgz") else f"--set image.registry={self.image.rpartition('/')[0]}"
            run(f"helm install sluice {self.chart} -n {NAMESPACE} --create-namespace {registry} --wait")
            self._mechanism = self.default_mechanism
        if mechanism != self._mechanism:
            self.upgrade(f"--set admission.policy={'auto' if mechanism == 'policies' else 'webhook'}")
            if mechanism == "policies":
                # The upgrade that adds the policies keeps the webhook.
                self.upgrade()
            self._mechanism = mechanism
        self.wait_until_healthy()

    def upgrade(self, options: str = "") -> None:
        run(f"helm upgrade sluice {self.chart} -n {NAMESPACE} --reset-then-reuse-values {options} --wait")
        self.wait_for_rollout()

    def rollback(self) -> None:
        run(f"helm rollback sluice -n {NAMESPACE} --wait")
        self.wait_for_rollout()

    def uninstall(self) -> None:
        run(f"helm uninstall sluice -n {NAMESPACE} --wait")
        self._mechanism = None

    def scale(self, replicas: int) -> None:
        run(f"kubectl scale deployment/sluice -n {NAMESPACE} --replicas={replicas}")
        self.wait_for_rollout(replicas)

    def wait_for_rollout(self, replicas: int = 2) -> None:
        run(f"kubectl rollout status deployment/sluice -n {NAMESPACE} --timeout=120s")
        wait_for("the previous controllers to exit", lambda: len(self.controllers()) == replicas)

    def wait_until_healthy(self) -> None:
        try:
            wait_for("`sluice check` to pass", lambda: run("sluice check", check=False).returncode == 0, 60)
        except AssertionError as error:
            error.add_note(run("sluice check", check=False).stdout)
            raise

    def controllers(self) -> list[Json]:
        pods = self.cluster.pods(NAMESPACE)
        return [pod for pod in pods if "pod-template-hash" in pod["metadata"].get("labels", {})]

    def controller_nodes(self) -> set[str]:
        return {pod["spec"]["nodeName"] for pod in self.controllers()}

    def leader_node(self) -> str:
        node: str = self.leader()["spec"]["nodeName"]
        return node

    def kill_leader(self) -> None:
        """Sends SIGKILL to the leader's container, so that it cannot hand over. The kubelet restarts it."""
        pod = self.leader()
        container = pod["status"]["containerStatuses"][0]["containerID"].removeprefix("containerd://")
        self.cluster.on_node(pod["spec"]["nodeName"], f"ctr -n k8s.io tasks kill --signal SIGKILL {container}")

    def leader(self) -> Json:
        def find() -> Json | None:
            leases = self.cluster.request("GET", f"/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases")
            leader = leases["items"][0]["spec"].get("holderIdentity", "")
            pods = [pod for pod in self.controllers() if leader.startswith(pod["metadata"]["name"])]
            return pods[0] if pods else None

        return wait_for("a leader", find)
