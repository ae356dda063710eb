"""Containers whose processes acquire a slot directly, unprivileged and with a read-only root file system."""

from images import TOOLS
from kube import Json
from workload import container, field_variable

LEASE_SECONDS = 15

PYTHON = """
import os, time, sluice

client = sluice.Client(pod={pod})
heartbeats = open("/shared/" + os.environ["POD"], "a", buffering=1)
with client.concurrency("{limit}", lease={lease}) as slots:
    for _ in range({beats}):
        slots.check()
        print(time.clock_gettime(time.CLOCK_BOOTTIME), file=heartbeats)
        time.sleep(0.25)
"""

# Records the start, the duration and the outcome of each call.
SERVICE = """
import os, time, sluice

client = sluice.Client(if_unavailable="proceed")
calls = open("/shared/" + os.environ["POD"] + ".calls", "a", buffering=1)
now = lambda: time.clock_gettime(time.CLOCK_BOOTTIME)
while True:
    start = now()
    with client.concurrency("{limit}", lease={lease}, on_loss="continue") as slots:
        print(start, now() - start, int(slots.bypassed), file=calls)
    time.sleep(0.25)
"""


def program(command: list[str]) -> Json:
    variables = [
        field_variable("SLUICE_POD_NAME", "metadata.name"),
        field_variable("SLUICE_POD_UID", "metadata.uid"),
        {"name": "SLUICE_CONTAINER", "value": "main"},
    ]
    security = {"runAsUser": 65532, "readOnlyRootFilesystem": True, "capabilities": {"drop": ["ALL"]}}
    return container(command=command, image=TOOLS, env=variables, securityContext=security)


def sluice_run(limit: str, script: str, *options: str) -> Json:
    lease = f"--lease={LEASE_SECONDS}s"
    return program(["sluice", "run", "--slots", limit, lease, *options, "--", "sh", "-c", script])


def python(limit: str, seconds: int = 3600, pod: bool = False) -> Json:
    return program(["python", "-c", PYTHON.format(limit=limit, lease=LEASE_SECONDS, beats=seconds * 4, pod=pod)])


def service(limit: str) -> Json:
    return program(["python", "-c", SERVICE.format(limit=limit, lease=LEASE_SECONDS)])
