"""Runs the snippets for Dagster: the run launcher with a daemon, and Pipes with `dagster asset materialize`."""

import json
import sqlite3
import time
from contextlib import closing

import pytest
from manual import example, snippet
from processes import wait_for
from tools import Tool

IMPORTS = "from dagster import job\n"

NO_TELEMETRY = "telemetry: {enabled: false}\n"


@pytest.fixture
def dagster(namespace, tmp_path):
    (tmp_path / "dagster.yaml").write_text(NO_TELEMETRY)
    with Tool("dagster", tmp_path) as tool:
        yield tool


def run_status(dagster):
    # The CLI takes seconds for each query.
    with closing(sqlite3.connect(dagster.home / "history/runs.db", timeout=60)) as database:
        return database.execute("select max(status) from runs").fetchone()[0]


def launch(dagster, namespace, code_changes, config_changes):
    (dagster.home / "example.py").write_text(IMPORTS + snippet("Dagster", "python", code_changes))
    config = {
        "job_namespace": namespace.name,
        "job_image": "example.com/train",
        "service_account_name": "default",
        "instance_config_map": "dagster-instance",
        "dagster_home": "/opt/dagster",
        "load_incluster_config": False,
    }
    launcher = json.dumps({"module": "dagster_k8s", "class": "K8sRunLauncher", "config": config})
    monitoring = snippet("Dagster", "yaml", {**config_changes, "}": ", poll_interval_seconds: 1}"})
    (dagster.home / "dagster.yaml").write_text(f"{NO_TELEMETRY}{monitoring}run_launcher: {launcher}\n")
    dagster.run("dagster", "job", "launch", "-f", "example.py", "-j", "train")
    return dagster.start("dagster-daemon", "run", "-f", "example.py")


def test_launcher_waits_and_starts(dagster, namespace):
    pod = namespace.wait_for_queued(launch(dagster, namespace, {}, {}))
    assert run_status(dagster) == "STARTING"
    namespace.grant(pod)


def test_launcher_gives_up(dagster, namespace):
    daemon = launch(dagster, namespace, {"23h55m": "5s"}, {"86400": "10"})
    daemon.wait_for_output("Run timed out due to taking longer than 10 seconds to start")
    wait_for("the failure of the run", lambda: run_status(dagster) == "FAILURE")
    namespace.wait_for_empty_queue()
    assert [pod["status"]["reason"] for pod in namespace.pods()] == ["SlotTimeout"]


def test_launcher_leaves_its_job_in_the_queue_without_on_timeout(dagster, namespace):
    without = {', "sluice.dev/timeout": "23h55m", "sluice.dev/on-timeout": "Fail"': ""}
    daemon = launch(dagster, namespace, without, {"86400": "5"})
    pod = namespace.wait_for_queued(daemon)
    daemon.wait_until("the failure of the run", lambda: run_status(dagster) == "FAILURE")
    namespace.grant(pod)


def materialize(dagster, namespace, changes, preamble=""):
    changes = {"context=context,": f"context=context, namespace={namespace.name!r},", **changes}
    (dagster.home / "example.py").write_text(preamble + example("dagster_pipes.py", changes))
    return dagster.start("dagster", "asset", "materialize", "-f", "example.py", "--select", "train")


def test_pipes_waits_longer_than_its_start_timeout_and_starts(dagster, namespace):
    # The simulated kubelets serve no logs.
    preamble = """
import dagster_k8s.pipes
dagster_k8s.pipes.PipesK8sPodLogsMessageReader.consume_pod_logs = lambda *_, **__: print("reading logs")
assert dagster_k8s.pipes.WAIT_TIMEOUT_FOR_READY == 5 * 3600
dagster_k8s.pipes.WAIT_TIMEOUT_FOR_READY = 8
"""
    run = materialize(dagster, namespace, {"Client().run": "Client(poll_interval=1.0).run"}, preamble)
    pod = namespace.wait_for_queued(run)
    run.wait_for_output("matlab is full; 1 of 1 slots are held")
    start_timeout = time.monotonic() + 8
    run.wait_until("the start timeout", lambda: time.monotonic() > start_timeout)
    namespace.grant(pod)
    run.wait_for_output("reading logs")
    namespace.terminate(pod)
    run.finish()
    assert run_status(dagster) == "SUCCESS"


def test_pipes_gives_up(dagster, namespace):
    log = materialize(dagster, namespace, {"24h": "3s"}).finish(succeeds=False)
    assert "Failure: no slots within" in log
    assert run_status(dagster) == "FAILURE"
    assert namespace.pods() == []


def test_pipes_hangs_without_the_subclass(dagster, namespace):
    changes = {"24h": "1s", "QueuedPipesK8sClient().run": "PipesK8sClient(poll_interval=1.0).run"}
    run = materialize(dagster, namespace, changes, "import logging\nlogging.basicConfig(level=logging.INFO)\n")
    run.wait_until("a failed pod", lambda: [pod for pod in namespace.pods() if pod["status"]["phase"] == "Failed"])
    waiting = "Waiting for pod init_container or container status"
    polls = run.output.count(waiting)
    run.wait_until("three more polls", lambda: run.output.count(waiting) >= polls + 3)
