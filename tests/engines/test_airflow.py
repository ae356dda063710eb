"""Runs the snippets for Airflow: the operator with `airflow dags test`, and the executor with a scheduler."""

import json
import re
import shutil
import sqlite3
import textwrap
from contextlib import closing

import pytest
from manual import snippet
from processes import wait_for
from tools import Tool

REQUEST = '"sluice.dev/slots": "matlab"'
FAIL_AFTER_5S = REQUEST + ', "sluice.dev/timeout": "5s", "sluice.dev/on-timeout": "Fail"'
WAITING = "matlab is full; 1 of 1 slots are held"

DAG = """\
from datetime import timedelta
from airflow.providers.cncf.kubernetes.operators.pod import KubernetesPodOperator
from airflow.sdk import DAG, task
from kubernetes.client import models as k8s

# The simulated kubelets serve no logs.
defaults = dict(namespace={namespace!r}, in_cluster=False, get_logs=False, startup_check_interval_seconds=1)
with DAG("example", default_args=defaults, is_paused_upon_creation=False):
{code}
"""

plain_and_deferrable = pytest.mark.parametrize("deferrable", [False, True], ids=["plain", "deferrable"])


def new_airflow(home):
    tool = Tool("airflow", home)
    tool.environment["AIRFLOW__CORE__LOAD_EXAMPLES"] = "false"
    return tool


@pytest.fixture(scope="module")
def database(tmp_path_factory):
    with new_airflow(tmp_path_factory.mktemp("database")) as tool:
        tool.run("airflow", "db", "migrate")
    return tool.home


@pytest.fixture
def airflow(database, namespace, tmp_path):
    for file in database.glob("airflow.db*"):
        shutil.copy(file, tmp_path)
    with new_airflow(tmp_path) as tool:
        yield tool


def write_dag(airflow, namespace, code):
    (airflow.home / "dags").mkdir()
    text = DAG.format(namespace=namespace.name, code=textwrap.indent(code, "    "))
    (airflow.home / "dags/example.py").write_text(text)


def task_state(airflow):
    # The CLI takes seconds for each query.
    with closing(sqlite3.connect(airflow.home / "airflow.db", timeout=60)) as database:
        latest_try = database.execute("select state from task_instance order by try_number desc").fetchone()
    return latest_try and latest_try[0]


def start_operator(airflow, namespace, deferrable, changes):
    changes = {"deferrable=True": f"deferrable={deferrable}", **changes}
    write_dag(airflow, namespace, snippet("Airflow", "python", changes))
    return airflow.start("airflow", "dags", "test", "example")


@plain_and_deferrable
def test_operator_waits_and_starts(airflow, namespace, deferrable):
    run = start_operator(airflow, namespace, deferrable, {})
    pod = namespace.wait_for_queued(run)
    run.wait_for_output(WAITING)
    assert ("Pausing task as DEFERRED" in run.output) == deferrable
    namespace.grant(pod)
    namespace.terminate(pod)
    run.finish()
    assert task_state(airflow) == "success"


@plain_and_deferrable
@pytest.mark.parametrize(
    ("changes", "logged"),
    [
        pytest.param({"86400": "5"}, "Pod took too long to be scheduled", id="schedule_timeout"),
        pytest.param(
            {REQUEST: FAIL_AFTER_5S}, "Event: .*no slots within .* the pod fails: .* is full", id="on_timeout"
        ),
        pytest.param(
            {"86400": "86400, execution_timeout=timedelta(seconds=20)"},
            "AirflowTaskTimeout|execution_timeout deadline",
            id="execution_timeout",
        ),
    ],
)
def test_operator_gives_up(airflow, namespace, deferrable, changes, logged):
    log = start_operator(airflow, namespace, deferrable, changes).finish(succeeds=False)
    assert WAITING in log
    assert re.search(logged, log)
    assert task_state(airflow) == "failed"
    wait_for("the deletion of the pod", lambda: not namespace.pods())


def test_operator_retries_with_a_new_pod(airflow, namespace):
    run = start_operator(airflow, namespace, False, {"86400": "10, retries=1, retry_delay=timedelta(0)"})
    first = namespace.wait_for_queued(run)
    run.wait_until("a second pod", lambda: namespace.queued() not in ([], [first]))
    run.finish(succeeds=False)
    assert task_state(airflow) == "failed"


@pytest.mark.parametrize("key", ["sluice.dev/slot", "sluice.io/slots"])
def test_operator_logs_the_denial_of_a_misspelt_key(airflow, namespace, key):
    run = start_operator(airflow, namespace, False, {"sluice.dev/slots": key})
    assert f"annotation {key} is unknown" in run.finish(succeeds=False)
    assert not namespace.pods()


def test_operator_logs_the_denial_to_an_administrator(airflow, namespace):
    shutil.copy(namespace.cluster.kubeconfig, airflow.home / "kubeconfig")
    run = start_operator(airflow, namespace, False, {"sluice.dev/slots": "sluice.dev/slot"})
    assert "annotation sluice.dev/slot is unknown and has no effect" in run.finish(succeeds=False)


def start_scheduler(airflow, namespace, code_changes, config_changes):
    heading = "Airflow's KubernetesExecutor"
    write_dag(airflow, namespace, snippet(heading, "python", code_changes) + "train()\n")
    (airflow.home / "airflow.cfg").write_text(snippet(heading, "ini", config_changes))
    template = {"kind": "Pod", "metadata": {}, "spec": {"containers": [{"name": "base", "image": "airflow"}]}}
    (airflow.home / "pod.json").write_text(json.dumps(template))
    airflow.environment |= {
        "AIRFLOW__CORE__EXECUTOR": "KubernetesExecutor",
        "AIRFLOW__API_AUTH__JWT_SECRET": "x" * 64,
        "AIRFLOW__KUBERNETES_EXECUTOR__IN_CLUSTER": "false",
        "AIRFLOW__KUBERNETES_EXECUTOR__NAMESPACE": namespace.name,
        "AIRFLOW__KUBERNETES_EXECUTOR__POD_TEMPLATE_FILE": str(airflow.home / "pod.json"),
        "AIRFLOW__SCHEDULER__TASK_QUEUED_TIMEOUT_CHECK_INTERVAL": "1",
    }
    airflow.run("airflow", "dags", "reserialize")
    airflow.run("airflow", "dags", "trigger", "example")
    return airflow.start("airflow", "scheduler", "--skip-serve-logs")


def test_executor_waits_and_starts(airflow, namespace):
    pod = namespace.wait_for_queued(start_scheduler(airflow, namespace, {}, {}))
    assert task_state(airflow) == "queued"
    namespace.grant(pod)


def test_executor_gives_up_after_three_pods(airflow, namespace):
    scheduler = start_scheduler(airflow, namespace, {}, {"86400": "10"})
    pods = set()

    def has_failed():
        pods.update(namespace.queued())
        return task_state(airflow) == "failed"

    scheduler.wait_until("the failure of the task", has_failed)
    assert len(pods) == 3
    namespace.wait_for_empty_queue()
