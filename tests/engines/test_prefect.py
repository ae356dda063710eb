"""Runs the snippet for Prefect with a server and a Kubernetes worker."""

import json
import urllib.error
import urllib.request
from contextlib import suppress
from http import HTTPStatus

import pytest
from manual import snippet
from processes import free_port, wait_for
from tools import Tool

# The CLI would fetch the template from Prefect's online registry.
WRITE_TEMPLATE = """
import json, pathlib
from prefect_kubernetes import KubernetesWorker
pathlib.Path("template.json").write_text(json.dumps(KubernetesWorker.get_default_base_job_template()))
"""


class Server:
    """A running Prefect server."""

    def __init__(self, tool):
        port = free_port()
        self.url = f"http://127.0.0.1:{port}/api"
        process = tool.start("prefect", "server", "start", "--host=127.0.0.1", f"--port={port}", "--no-ui")
        tool.run("python", "-c", WRITE_TEMPLATE)
        self.template = (tool.home / "template.json").read_text()
        process.wait_until("a healthy server", self.is_healthy)

    def is_healthy(self):
        with suppress(OSError):
            return self.request("health")

    def request(self, path, body=None):
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"{self.url}/{path}", data, {"Content-Type": "application/json"})

        def attempt():
            try:
                with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
                    return json.load(response)
            except urllib.error.HTTPError as error:
                # The server's SQLite database is locked. Prefect's client retries too.
                if error.code != HTTPStatus.SERVICE_UNAVAILABLE:
                    raise

        return wait_for(f"a response to {path}", attempt)

    def state(self, run):
        return self.request(f"flow_runs/{run}")["state"]


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with Tool("prefect", tmp_path_factory.mktemp("server")) as tool:
        yield Server(tool)


@pytest.fixture
def prefect(server, namespace, tmp_path):
    with Tool("prefect", tmp_path) as tool:
        tool.environment |= {
            "PREFECT_API_URL": server.url,
            "PREFECT_INTEGRATIONS_KUBERNETES_OBSERVER_NAMESPACES": namespace.name,
        }
        yield tool


def submit(server, prefect, namespace, changes):
    """Creates a work pool and a flow run, and returns the run's ID and the worker."""
    name, template = namespace.name, json.loads(server.template)
    configuration = template["job_configuration"]
    configuration["job_manifest"]["spec"]["template"] |= json.loads("{" + snippet("Prefect", "json", changes) + "}")
    # The manual states that the worker ignores this setting.
    configuration["pod_watch_timeout_seconds"] = 1
    server.request("work_pools/", {"name": name, "type": "kubernetes", "base_job_template": template})
    deployment = {
        "name": name,
        "flow_id": server.request("flows/", {"name": "train"})["id"],
        "work_pool_name": name,
        "entrypoint": "example.py:train",
        "job_variables": {"image": "example.com/train", "namespace": name},
    }
    deployment = server.request("deployments/", deployment)["id"]
    run = server.request(f"deployments/{deployment}/create_flow_run", {"state": {"type": "SCHEDULED"}})["id"]
    return run, prefect.start("prefect", "worker", "start", f"--pool={name}", "--install-policy=never")


def test_worker_waits_and_starts(server, prefect, namespace):
    run, worker = submit(server, prefect, namespace, {})
    pod = namespace.wait_for_queued(worker)
    worker.wait_until("InfrastructurePending", lambda: server.state(run)["name"] == "InfrastructurePending")
    namespace.grant(pod)
    assert server.state(run)["type"] == "PENDING"


def test_worker_gives_up(server, prefect, namespace):
    run, worker = submit(server, prefect, namespace, {"24h": "5s"})
    worker.wait_until("a crashed run", lambda: server.state(run)["type"] == "CRASHED")
    assert server.state(run)["message"] == "No active or succeeded pods found for any job"
    namespace.wait_for_empty_queue()
    assert [pod["status"]["reason"] for pod in namespace.pods()] == ["SlotTimeout"]
