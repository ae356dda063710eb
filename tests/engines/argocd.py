"""Runs Argo CD's application controller and repository server, with Git repositories on the local disk."""

import json
import os
import subprocess
import textwrap
from collections.abc import Callable
from pathlib import Path

from cluster import Cluster, Json
from processes import free_port, wait_for
from tools import Tool

LABELS = {"app.kubernetes.io/part-of": "argocd"}
"""Argo CD reads only the ConfigMaps and Secrets with this label."""


def crd(kind: str) -> Json:
    """Returns a CRD without a schema. Argo CD writes the status with the object, so it has no subresource."""
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.argoproj.io"},
        "spec": {
            "group": "argoproj.io",
            "scope": "Namespaced",
            "names": {"kind": kind, "plural": plural},
            "versions": [{"name": "v1alpha1", "served": True, "storage": True, "schema": schema}],
        },
    }


class ArgoCd:
    """Argo CD with an administrator's permissions, as it is usually installed."""

    def __init__(self, cluster: Cluster, tool: Tool, settings: str) -> None:
        """Starts Argo CD. `settings` is the data of the ConfigMap `argocd-cm`, as YAML."""
        routes = Path("/proc/net/route").read_text().splitlines()[1:]
        assert not routes, "Argo CD listens on every address; run .ci/engines, which creates a network namespace"
        self.cluster = cluster
        self._tool = tool
        self._configure(settings)
        self._start()

    def _configure(self, settings: str) -> None:
        self.cluster.kubectl("create", "namespace", "argocd")
        for kind in ("Application", "AppProject"):
            self.apply(json.dumps(crd(kind)))
        self.cluster.kubectl("wait", "--for=condition=Established", "crd", "--all")

        project = {
            "sourceRepos": ["*"],
            "destinations": [{"server": "*", "namespace": "*"}],
            "clusterResourceWhitelist": [{"group": "*", "kind": "*"}],
        }
        self._apply_resource("AppProject", "default", project)
        metadata = {"name": "argocd-secret", "labels": LABELS}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": {"server.secretkey": "-"}}
        self.apply(json.dumps(secret))
        metadata = {"name": "argocd-cm", "labels": LABELS}
        data = textwrap.indent(settings, "  ")
        self.apply(f"apiVersion: v1\nkind: ConfigMap\nmetadata: {json.dumps(metadata)}\ndata:\n{data}")

    def _start(self) -> None:
        tool, redis, repo = self._tool, free_port(), free_port()
        tool.environment |= {
            "KUBECONFIG": str(self.cluster.kubeconfig),
            "ARGOCD_FAKE_IN_CLUSTER": "true",
            "ARGOCD_GPG_ENABLED": "false",
            "TMPDIR": str(tool.home),
        }
        server = tool.start("redis-server", "--bind", "127.0.0.1", "--port", str(redis), "--save", "")
        server.wait_for_output("Ready to accept connections")

        cache = f"--redis=127.0.0.1:{redis}"
        tool.environment["ARGOCD_BINARY_NAME"] = "argocd-repo-server"
        server = tool.start("argocd", cache, "--address=127.0.0.1", f"--port={repo}", "--disable-tls")
        server.wait_for_output("listening on")
        tool.environment["ARGOCD_BINARY_NAME"] = "argocd-application-controller"
        repo_server = (f"--repo-server=127.0.0.1:{repo}", "--repo-server-plaintext")
        tool.start("argocd", cache, "--namespace=argocd", *repo_server, "--persist-resource-health")

    def _apply_resource(self, kind: str, name: str, spec: Json) -> None:
        resource = {"apiVersion": "argoproj.io/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec}
        self.apply(json.dumps(resource))

    def apply(self, manifest: str) -> None:
        """Applies a manifest in Argo CD's namespace."""
        self.cluster.kubectl("apply", "-n", "argocd", "-f", "-", stdin=manifest)

    def repository(self, name: str) -> Path:
        """Returns the directory of an Application's repository."""
        return self._tool.home / "git" / name

    def commit(self, name: str, files: dict[str, str]) -> str:
        """Writes these files to a repository, commits all its files, and returns the commit's hash."""
        directory = self.repository(name)
        directory.mkdir(parents=True, exist_ok=True)
        for file, text in files.items():
            (directory / file).write_text(text)

        def git(*arguments: str) -> str:
            command = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com", *arguments]
            return subprocess.check_output(command, cwd=directory, env={"PATH": os.environ["PATH"]}, text=True)

        git("init", "--quiet", "--initial-branch=main")
        git("add", "--all")
        git("commit", "--quiet", "--allow-empty", "--message=change")
        return git("rev-parse", "HEAD").strip()

    def create(self, name: str, namespace: str, files: dict[str, str], *options: str) -> None:
        """Creates a self-healing Application for a new repository, with these sync options."""
        self.commit(name, files)
        spec = {
            "project": "default",
            "source": {"repoURL": self.repository(name).as_uri(), "path": "."},
            "destination": {"server": "https://kubernetes.default.svc", "namespace": namespace},
            "syncPolicy": {"automated": {"prune": True, "selfHeal": True}, "syncOptions": list(options)},
        }
        self._apply_resource("Application", name, spec)

    def push(self, name: str, files: dict[str, str]) -> None:
        """Commits a change, and waits until Argo CD has synced it."""
        revision = self.commit(name, files)
        self.cluster.kubectl("annotate", "application", name, "-n", "argocd", "argocd.argoproj.io/refresh=normal")
        self.wait_until(name, f"revision {revision}", lambda status: status["sync"]["revision"] == revision)
        self.wait_for_sync(name)

    def wait_until(self, name: str, description: str, condition: Callable[[Json], bool]) -> None:
        """Waits until an Application's status has all the fields that `condition` reads, and satisfies it."""

        def check() -> bool:
            application = json.loads(self.cluster.kubectl("get", "application", name, "-n", "argocd", "-ojson"))
            try:
                return condition(application["status"])
            except KeyError:
                return False

        wait_for(f"Application {name}: {description}; see {self._tool.home}", check)

    def wait_for_sync(self, name: str) -> None:
        """Waits until an Application's last sync has succeeded, and nothing differs from Git."""

        def is_synced(status: Json) -> bool:
            return status["sync"]["status"] == "Synced" and status["operationState"]["phase"] == "Succeeded"

        self.wait_until(name, "a successful sync", is_synced)

    def wait_for_health(self, name: str, kind: str, health: str) -> None:
        """Waits until an Application's only object of this kind has this health."""

        def has_health(status: Json) -> bool:
            found = [resource["health"]["status"] for resource in status["resources"] if resource["kind"] == kind]
            return found == [health]

        self.wait_until(name, f"a {health} {kind}", has_health)
