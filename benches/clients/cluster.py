"""A control plane of `sluice-testenv` with Sluice installed, and the counts of its requests and bytes."""

import base64
import json
import os
import re
import socket
import ssl
import subprocess
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from http.client import HTTPResponse, HTTPSConnection
from pathlib import Path
from typing import Any

from processes import kubectl, start

ROOT = Path(__file__).resolve().parents[2]
SLUICE = os.environ.get("SLUICE_BINARY", str(ROOT / "target/release/sluice"))
TESTENV = os.environ.get("SLUICE_TESTENV_BINARY", str(ROOT / "target/debug/sluice-testenv"))
TIMEOUT_SECONDS = 300
SETUP_CONCURRENCY = 8
SETTLE_SECONDS = 0.15
"""Requests count as finished after this long without one."""

REQUESTS = re.compile(
    r'^apiserver_request_total\{.*,resource="(.*)",scope="(.*)",subresource="(.*)",verb="(.*)",.* (\S+)$', re.M
)
BACKGROUND = re.compile(
    r"""WATCH\ .*\ cluster
    | (WATCH|PUT|POST)\ leases\ .*
    | (POST|PATCH)\ events\ .*
    | (PUT|PATCH)\ nodes.*
    | \S+\ (configmaps|endpoints|endpointslices|limitranges|resourcequotas|serviceaccounts|services)\b.*
    | APPLY\ validatingadmissionpolicies/status\ .*
    | GET\ /(metrics|healthz|readyz|openapi|apis?)\b.*
    """,
    re.X,
)
"""The requests that no call waits for: watches and heartbeats of the controller and of Kubernetes, and events."""

Object = dict[str, Any]


def eventually(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting for {what}")
        time.sleep(0.2)


def collection(kind: str, namespace: str | None) -> str:
    """Returns the URL path of a kind's objects."""
    sluice = "apis/sluice.dev/v1alpha1"
    groups = {"ConcurrencyLimit": sluice, "Lock": sluice, "SlotClaim": sluice, "Job": "apis/batch/v1"}
    scope = f"/namespaces/{namespace}" if namespace else ""
    return f"/{groups.get(kind, 'api/v1')}{scope}/{kind.lower()}s"


class Relay:
    """A TCP relay that counts the bytes that clients receive. The API server does not count them by client."""

    def __init__(self, upstream: int, stack: ExitStack) -> None:
        self._listener = stack.enter_context(socket.create_server(("127.0.0.1", 0), backlog=1024))
        self.port = self._listener.getsockname()[1]
        self.received: list[int] = []
        threading.Thread(target=self._accept, args=(upstream,), daemon=True).start()

    def _accept(self, upstream: int) -> None:
        with suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                server = socket.create_connection(("127.0.0.1", upstream))
                threading.Thread(target=self._copy, args=(client, server, False), daemon=True).start()
                threading.Thread(target=self._copy, args=(server, client, True), daemon=True).start()

    def _copy(self, source: socket.socket, sink: socket.socket, is_counted: bool) -> None:
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
            while chunk := source.recv(1 << 18):
                if is_counted:
                    self.received.append(len(chunk))
                sink.sendall(chunk)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


class Cluster:
    """A control plane with fsync, `install.yaml` and one controller, which all stop when the stack closes."""

    def __init__(self, stack: ExitStack) -> None:
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        plane = start([TESTENV, "up", "--fsync"], stack, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        assert plane.stdout
        kubeconfig = plane.stdout.readline().strip().removeprefix("export KUBECONFIG=")
        if not kubeconfig:
            raise RuntimeError(f"failed to start a control plane; run `{TESTENV} up` for the cause")
        os.environ.update(KUBECONFIG=kubeconfig, KUBECACHEDIR=str(self.folder))

        config = json.loads(kubectl("config", "view", "--raw", "--flatten", "--output=json"))
        self._cluster = config["clusters"][0]["cluster"]
        self._port = int(self._cluster["server"].rsplit(":", 1)[1])
        self._tls = ssl.create_default_context()
        self._tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
        self._tls.load_verify_locations(cadata=base64.b64decode(self._cluster["certificate-authority-data"]).decode())
        self._connections = threading.local()
        self.relay = Relay(self._port, stack)

        kubectl("apply", "--server-side", "--filename", str(ROOT / "install.yaml"))
        kubectl("create", "serviceaccount", "bench")
        kubectl(
            "create", "clusterrolebinding", "bench", "--clusterrole=cluster-admin", "--serviceaccount=default:bench"
        )
        self._token = self.token("default", "bench")
        eventually("the policies to gate a pod", self._are_policies_enforced)

        self.log = self.folder / "controller.log"
        flags = ["--log-format=json", "--lease-namespace=sluice-system", "--lease-name=sluice"]
        # A default lease of 3 s would expire while a scene's setup saturates the machine.
        flags += ["--lease-duration-seconds=60", "--renew-deadline-seconds=40", "--retry-period-seconds=5"]
        environment = self._environment(self._port, "sluice-system", self.token("sluice-system", "sluice"))
        log = stack.enter_context(self.log.open("w"))
        self.controller = start([SLUICE, "controller", *flags], stack, env=environment, stdout=log, stderr=log)

    def _are_policies_enforced(self) -> bool:
        metadata = {"name": "probe", "annotations": {"sluice.dev/slots": "probe"}}
        pod = {"metadata": metadata, "spec": {"containers": [{"name": "main", "image": "none"}]}}
        claim = {"metadata": {"name": "probe"}, "spec": {"slots": [{"limit": "probe"}]}}
        try:
            self.create("default", {"kind": "SlotClaim", **claim}, "?dryRun=All")
            return "schedulingGates" in self.create("default", {"kind": "Pod", **pod}, "?dryRun=All")["spec"]
        except RuntimeError:
            return False

    @staticmethod
    def token(namespace: str, account: str) -> str:
        return kubectl("create", "token", account, "--namespace", namespace, "--duration=3h").strip()

    def environment(self, namespace: str, token: str | None = None) -> dict[str, str]:
        """Returns the environment of a measured client, which is an administrator unless it has another token."""
        return self._environment(self.relay.port, namespace, token or self._token)

    def _environment(self, port: int, namespace: str, token: str) -> dict[str, str]:
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "bench", "cluster": {**self._cluster, "server": f"https://127.0.0.1:{port}"}}],
            "users": [{"name": "bench", "user": {"token": token}}],
            "contexts": [{"name": "bench", "context": {"cluster": "bench", "user": "bench", "namespace": namespace}}],
            "current-context": "bench",
        }
        with tempfile.NamedTemporaryFile("w", dir=self.folder, delete=False) as file:
            json.dump(config, file)
        prefect = {"PREFECT_HOME": str(self.folder), "DO_NOT_TRACK": "1", "PREFECT_SERVER_ANALYTICS_ENABLED": "false"}
        return {**os.environ, "KUBECONFIG": file.name, "TERM": "xterm", **prefect}

    def connect(self) -> HTTPSConnection:
        return HTTPSConnection("127.0.0.1", self._port, context=self._tls, timeout=TIMEOUT_SECONDS)

    def send(self, connection: HTTPSConnection, method: str, path: str, body: Object | None = None) -> HTTPResponse:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": kind}
        connection.request(method, path, json.dumps(body).encode() if body else None, headers)
        response = connection.getresponse()
        if response.status >= 300:
            raise RuntimeError(f"failed to {method} {path}: {response.read().decode()}")
        return response

    def request(self, method: str, path: str, body: Object | None = None) -> str:
        # A failed request may leave its connection unusable, so only a successful one returns it.
        connection = vars(self._connections).pop("idle", None) or self.connect()
        text = self.send(connection, method, path, body).read().decode()
        self._connections.idle = connection
        return text

    def create(self, namespace: str | None, manifest: Object, query: str = "") -> Object:
        path = collection(manifest["kind"], namespace)
        version = collection(manifest["kind"], None).split("/", 2)[2].rsplit("/", 1)[0]
        return json.loads(self.request("POST", path + query, {"apiVersion": version, **manifest}))

    def create_all(self, namespace: str, manifests: Iterable[Object]) -> None:
        with ThreadPoolExecutor(SETUP_CONCURRENCY) as pool:
            list(pool.map(lambda manifest: self.create(namespace, manifest), manifests))

    def create_namespace(self, name: str) -> None:
        self.create(None, {"kind": "Namespace", "metadata": {"name": name}})
        accounts = collection("ServiceAccount", name)
        eventually("the default ServiceAccount", lambda: json.loads(self.request("GET", accounts))["items"])

    def requests(self) -> Counter[str]:
        """Returns `apiserver_request_total` by verb and resource, without `BACKGROUND`."""
        counts: Counter[str] = Counter()
        for resource, scope, subresource, verb, count in REQUESTS.findall(self.request("GET", "/metrics")):
            kind = f"{verb} {resource}/{subresource.lstrip('/')}".rstrip("/")
            if not BACKGROUND.fullmatch(f"{kind} {scope}"):
                counts[kind] += int(float(count))
        return counts

    def settled_requests(self, seconds: float = SETTLE_SECONDS) -> Counter[str]:
        """Returns the counts once they have not changed for this long."""
        deadline = time.monotonic() + TIMEOUT_SECONDS
        previous, counts = None, self.requests()
        while counts != previous and time.monotonic() < deadline:
            time.sleep(seconds)
            previous, counts = counts, self.requests()
        return counts
