"""Replaces the webhook with the mutating policies in one sync of Argo CD."""

import json
import shutil
import subprocess

from argocd import ArgoCd
from cluster import control_plane
from manual import REPOSITORY, example
from processes import DEADLINE_SECONDS, wait_for
from tools import Tool

RULE = {"name": "shop", "namespaceSelector": {}, "podSelector": {"matchLabels": {"app": "shop"}}, "slots": ["gpu"]}


def application(argo, policy):
    values = {"image": {"registry": "registry.invalid"}, "admission": {"policy": policy, "podRules": [RULE]}}
    spec = {
        "project": "default",
        "source": {"repoURL": argo.repository("sluice").as_uri(), "path": "charts/sluice"},
        "destination": {"server": "https://kubernetes.default.svc", "namespace": "sluice-system"},
        "syncPolicy": {"automated": {"prune": True}, "syncOptions": ["CreateNamespace=true"]},
    }
    spec["source"]["helm"] = {"valuesObject": values}
    metadata = {"name": "sluice"}
    return json.dumps({"apiVersion": "argoproj.io/v1alpha1", "kind": "Application", "metadata": metadata, "spec": spec})


def create_selected_pod(cluster):
    """Returns the pod as it would be stored, or the denial."""
    command = [cluster.binary, f"--kubeconfig={cluster.kubeconfig}", "run", "probe", "--image=probe", "-lapp=shop"]
    command += ["--dry-run=server", "-oyaml"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_SECONDS)
    return done.stdout + done.stderr


def test_no_pod_misses_its_rule_when_policies_replace_the_webhook(tmp_path):
    with control_plane(tmp_path) as cluster, Tool("gitops", tmp_path) as tool:
        argo = ArgoCd(cluster, tool, example("argocd-health.yaml"))
        shutil.copytree(REPOSITORY / "charts", argo.repository("sluice") / "charts")
        argo.commit("sluice", {})
        argo.apply(application(argo, "webhook"))
        argo.wait_for_sync("sluice")
        # No controller runs, so the webhook denies the pods for which it is called.
        denial = 'failed calling webhook "'
        wait_for("the webhook", lambda: denial in create_selected_pod(cluster))

        def is_gated():
            outcome = create_selected_pod(cluster)
            assert "schedulingGates" in outcome or denial in outcome, outcome
            return denial not in outcome

        argo.apply(application(argo, "auto"))
        wait_for("the policies", is_gated)
        argo.wait_for_sync("sluice")

        # The probes can miss a short gap, but the order of the changes is recorded.
        status = json.loads(cluster.kubectl("get", "application", "sluice", "-n", "argocd", "-ojson"))["status"]
        changes = [(change["kind"], change["name"]) for change in status["operationState"]["syncResult"]["resources"]]
        order = [
            ("MutatingAdmissionPolicyBinding", "sluice-gate"),
            ("Deployment", "sluice"),
            ("MutatingWebhookConfiguration", "sluice-gate"),
            ("Service", "sluice-webhook"),
        ]
        assert [change for change in changes if change in order] == order
