"""Access to the cluster under test: its API, the history of its pods, and its nodes."""

import http.client
import itertools
import json
import shlex
import socket
import subprocess
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

REPOSITORY = Path(__file__).resolve().parents[2]
Json = dict[str, Any]


def now() -> float:
    """Returns the time on the clock of /proc/uptime, which the host shares with all nodes and containers."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def wait_for[T](description: str, condition: Callable[[], T | None], timeout: float = 90) -> T:
    """Polls until the condition returns a true value, and returns that value."""
    deadline = now() + timeout
    while not (result := condition()):
        assert now() < deadline, f"timed out after {timeout} s waiting for {description}"
        time.sleep(0.25)
    return result


def run(command: str, *, stdin: str | None = None, check: bool = True) -> subprocess.CompletedProcess[str]:
    """Runs a command in the repository's root. Its standard error is merged into its output."""
    result = subprocess.run(
        shlex.split(command),
        cwd=REPOSITORY,
        input=stdin or "",
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=400,
        check=False,
    )
    assert not check or result.returncode == 0, f"{command} exited with {result.returncode}:\n{result.stdout}"
    return result


class ApiError(Exception):
    """The API server rejected a request."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(f"{code}: {message}")
        self.code = code


@dataclass(frozen=True)
class Version:
    """One version of a pod, as the watch delivered it."""

    received: float
    deleted: bool
    pod: Json


class Cluster:
    """The cluster in KUBECONFIG. Requests go through `kubectl proxy`, because a process per request is too slow."""

    def __init__(self, directory: Path, node_exec: str) -> None:
        self._socket = directory / "api.sock"
        self._node_exec = node_exec
        self._proxy = subprocess.Popen(["kubectl", "proxy", f"--unix-socket={self._socket}"], stdout=subprocess.DEVNULL)
        wait_for("kubectl proxy", self._socket.exists)
        self._history: dict[tuple[str, str], list[Version]] = defaultdict(list)
        version = self.request("GET", "/api/v1/pods?limit=1")["metadata"]["resourceVersion"]
        self._watch = threading.Thread(target=self._record, args=[version], daemon=True)
        self._watch.start()
        self.minor = int(self.request("GET", "/version")["minor"].rstrip("+"))
        nodes = self.request("GET", "/api/v1/nodes?labelSelector=!node-role.kubernetes.io/control-plane")["items"]
        self.nodes: list[str] = [node["metadata"]["name"] for node in nodes]
        assert len(self.nodes) == 2, f"the suite needs exactly two worker nodes, found {self.nodes}"

    def close(self) -> None:
        self._proxy.terminate()
        self._proxy.wait()

    def _send(
        self, method: str, path: str, body: Json | None = None, timeout: float | None = 60
    ) -> http.client.HTTPResponse:
        connection = http.client.HTTPConnection("localhost")
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(timeout)
        connection.sock.connect(str(self._socket))
        media_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        connection.request(method, path, json.dumps(body) if body else None, {"Content-Type": media_type})
        return connection.getresponse()

    def _record(self, since: str) -> None:
        # The API server closes a watch that falls behind, as after the deletion of hundreds of large pods.
        while True:
            path = f"/api/v1/pods?watch=true&resourceVersion={since}&timeoutSeconds=86400"
            try:
                response = self._send("GET", path, timeout=None)
            except OSError:
                # The proxy has exited. Until the suite ends, `history` and `pods` report that.
                return
            for line in response:
                event = json.loads(line)
                assert event["type"] != "ERROR", event
                metadata = event["object"]["metadata"]
                since = metadata["resourceVersion"]
                version = Version(now(), event["type"] == "DELETED", event["object"])
                self._history[metadata["namespace"], metadata["name"]].append(version)

    def request(self, method: str, path: str, body: Json | None = None) -> Json:
        with self._send(method, path, body) as response:
            content: Json = json.load(response)
        if response.status >= 400:
            raise ApiError(response.status, content["message"])
        return content

    def history(self, namespace: str, name: str) -> list[Version]:
        assert self._watch.is_alive(), "the pod watch has ended"
        return list(self._history.get((namespace, name), []))

    def pods(self, namespace: str) -> list[Json]:
        """Returns the pods that exist, from the watch."""
        assert self._watch.is_alive(), "the pod watch has ended"
        latest = [versions[-1] for key, versions in list(self._history.items()) if key[0] == namespace and versions]
        return [version.pod for version in latest if not version.deleted]

    def other_node(self, node: str) -> str:
        return next(name for name in self.nodes if name != node)

    def is_ready(self, node: str) -> bool:
        conditions = self.request("GET", f"/api/v1/nodes/{node}")["status"]["conditions"]
        return any(it["type"] == "Ready" and it["status"] == "True" for it in conditions)

    def is_tainted_unreachable(self, node: str) -> bool:
        taints = self.request("GET", f"/api/v1/nodes/{node}")["spec"].get("taints", [])
        return any(taint["key"] == "node.kubernetes.io/unreachable" for taint in taints)

    def on_node(self, node: str, command: str) -> str:
        return run(f"{self._node_exec} {node} {command}").stdout

    def load_image(self, archive: Path) -> None:
        for node in self.nodes:
            with archive.open("rb") as content:
                command = [*shlex.split(self._node_exec), node, "ctr", "-n", "k8s.io", "images", "import", "-"]
                subprocess.run(command, stdin=content, stdout=subprocess.DEVNULL, check=True)

    def tag_image(self, name: str, alias: str) -> None:
        for node in self.nodes:
            self.on_node(node, f"ctr -n k8s.io images tag --force {name} {alias}")

    @contextmanager
    def api_outage(self) -> Iterator[None]:
        """Refuses all connections to the API server from both nodes and their pods, including the controllers."""
        rules = [f"{chain} -p tcp --dport 6443 -j REJECT --reject-with tcp-reset" for chain in ["OUTPUT", "FORWARD"]]
        for node, rule in itertools.product(self.nodes, rules):
            self.on_node(node, f"iptables -w -I {rule}")
        try:
            yield
        finally:
            for node, rule in itertools.product(self.nodes, rules):
                self.on_node(node, f"iptables -w -D {rule}")

    @contextmanager
    def partitioned(self, node: str) -> Iterator[None]:
        """Drops all traffic between a node and the rest of the cluster. Its containers keep running."""
        rules = ["PREROUTING -i eth0 -j DROP", "POSTROUTING -o eth0 -j DROP"]
        for rule in rules:
            self.on_node(node, f"iptables -w -t mangle -I {rule}")
        try:
            yield
        finally:
            for rule in rules:
                self.on_node(node, f"iptables -w -t mangle -D {rule}")
            wait_for(f"{node} to be ready", lambda: self.is_ready(node))
            # The taint outlasts the partition by a few seconds, and would evict the next test's pods.
            wait_for(f"{node} to lose its taint", lambda: not self.is_tainted_unreachable(node))
