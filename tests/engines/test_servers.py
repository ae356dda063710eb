"""Runs the recipes of docs/python.md under real web servers, and sends each SIGTERM during a request."""

import http.client
import os
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import pytest
from manual import REPOSITORY, snippet
from processes import DEADLINE_SECONDS, free_port
from tools import Tool

STOP_SECONDS = 9
"""The limit for a server's exit, and for the successor's wait. `close()` waits 10 s for a lock that is still held."""

# A request holds a pooled slot until the test lets it finish.
COMMON = """
import pathlib, time, sluice

assert sluice.look("db")  # connects the master, if it imports the application
DB = sluice.concurrency("db", timeout=60)

def work():
    pathlib.Path("started").touch()
    while not pathlib.Path("finish").exists():
        time.sleep(0.05)
"""

ROUTES = """
import asyncio

@app.get("/ready")
async def ready():
    pass

@app.get("/work")
async def handle():
    for _ in range(2):
        async with DB:
            pass
    async with DB as slots:
        await asyncio.to_thread(work)
        return slots.state
"""

# Inside the manual's lifespan, one worker holds a lock and the others wait for it.
SCHEDULER = """
async def hold_lock():
    async with sluice.lock("scheduler", lease=15):
        await asyncio.Event().wait()

@asynccontextmanager
async def with_scheduler(app):
    async with lifespan(app):
        task = asyncio.create_task(hold_lock())
        yield
        task.cancel()
        await asyncio.wait([task])

app.router.lifespan_context = with_scheduler
"""

ASGI = snippet("uvicorn", "python") + SCHEDULER + ROUTES

WSGI = """
def app(environ, start):
    state = ""
    if environ["PATH_INFO"] == "/work":
        sluice.lock("scheduler").acquire()  # until the worker exits
        for _ in range(2):
            with DB:
                pass
        with DB as slots:
            work()
            state = slots.state
    start("200 OK", [])
    return [f'"{state}"'.encode()]
"""

# The master pools a slot while it imports the application.
CLOSING_MASTER = """
for _ in range(3):
    with DB:
        pass
sluice.client().close()
"""

UVICORN = ["-m", "uvicorn", "app:app", "--host=127.0.0.1", "--port={port}"]
GUNICORN = ["-m", "gunicorn", "app:app", "--bind=127.0.0.1:{port}", "--workers=2"]
UVICORN_WORKER = [*GUNICORN, "-k", "uvicorn_worker.UvicornWorker"]
UWSGI = ["-c", "import pyuwsgi; pyuwsgi.run()", "--ini=uwsgi.ini", "--http-socket=127.0.0.1:{port}", "--need-app"]
UWSGI += ["--module=app:app", "--processes=2"]

SERVERS = {
    "uvicorn": (ASGI, UVICORN),
    "uvicorn-workers": (ASGI, [*UVICORN, "--workers=2", "--timeout-worker-healthcheck=60"]),
    "uvicorn-reload": (ASGI, [*UVICORN, "--reload"]),
    "uvicorn-run": (ASGI, ["-c", "import app, uvicorn; uvicorn.run(app.app, host='127.0.0.1', port={port})"]),
    "gunicorn-uvicorn": (ASGI, UVICORN_WORKER),
    "gunicorn-uvicorn-preload": (ASGI, [*UVICORN_WORKER, "--preload"]),
    "gunicorn-preload": (WSGI, [*GUNICORN, "--preload"]),
    "uwsgi": (WSGI, UWSGI),
    "uwsgi-threads": (WSGI, [*UWSGI, "--threads=2"]),
    "uwsgi-closing-master": (CLOSING_MASTER + WSGI, UWSGI),
}


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """A directory from which `sluice` can be imported."""
    site = tmp_path_factory.mktemp("site")
    shutil.copytree(REPOSITORY / "python/sluice", site / "sluice")
    shutil.copy(os.environ["SLUICE_PYTHON_LIBRARY"], site / "sluice/_sluice.abi3.so")
    return site


@pytest.fixture
def servers(namespace, site, tmp_path):
    account = f"--serviceaccount={namespace.name}:engine"
    namespace.kubectl("create", "rolebinding", "claimer", "--clusterrole=sluice-claimer", account)
    namespace.sluice("create", "db", "--slots=1")
    namespace.sluice("create", "lock/scheduler")
    with Tool("servers", tmp_path) as tool:
        tool.environment["PYTHONPATH"] = f"{site}:{tmp_path}"
        yield tool


def get(port, path):
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=DEADLINE_SECONDS)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read()


def is_ready(port):
    with suppress(ConnectionError):
        return get(port, "/ready")


@pytest.mark.parametrize("name", SERVERS)
def test_sigterm_finishes_the_request_and_releases_everything(servers, namespace, name):
    application, arguments = SERVERS[name]
    (servers.home / "app.py").write_text(COMMON + application)
    (servers.home / "uwsgi.ini").write_text(snippet("uWSGI", "ini"))
    port = free_port()
    server = servers.start("python", *(argument.format(port=port) for argument in arguments))
    server.wait_until("a response", lambda: is_ready(port))

    with ThreadPoolExecutor() as threads:
        request = threads.submit(get, port, "/work")
        try:
            server.wait_until("a running request", (servers.home / "started").exists)
            holders = ("get", "slock", "scheduler", "-o", "jsonpath={.status.leases[*].name}")
            server.wait_until("a holder of the lock", lambda: namespace.kubectl(*holders))
            server.terminate()
            # The request must outlast the signal, which a master passes on to its workers.
            time.sleep(2)
        finally:
            (servers.home / "finish").touch()
        assert request.result() == (200, b'"held"'), server.output

    finished = time.monotonic()
    server.wait_for_exit()
    assert time.monotonic() - finished < STOP_SECONDS, server.output

    # The successor is a pod, because a client on this host would release the idle claims of a dead process.
    requests = ("--annotations=sluice.dev/slots=db", "--annotations=sluice.dev/locks=scheduler")
    namespace.kubectl("run", "successor", "--image=successor", "--restart=Never", *requests)
    namespace.kubectl("wait", "pod/successor", "--for=condition=PodScheduled", f"--timeout={STOP_SECONDS}s")


LIFESPAN_TESTS = """
import asyncio

async def test():
    async with app.router.lifespan_context(app):
        async with sluice.concurrency("embedded-only"):
            pass

for _ in range(2):
    sluice.use(sluice.embedded({"embedded-only": 1}))
    asyncio.run(test())
try:
    asyncio.run(test())
except sluice.ClientClosed:
    print("closed")
"""


def test_lifespan_runs_again_only_with_a_new_client(servers):
    assert servers.run("python", "-c", snippet("uvicorn", "python") + LIFESPAN_TESTS) == "closed\n"
