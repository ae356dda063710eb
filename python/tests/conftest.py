"""Test backends: embedded limits, and a real control plane if `SLUICE_KUBECTL` is set."""

import _thread
import json
import os
import signal
import subprocess
import time
import uuid
import zlib
from collections.abc import Iterator
from typing import Any, Protocol

import pytest

import sluice

TIMEOUT = 30.0
"""The timeout for every wait, in seconds."""


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Shuffles the tests deterministically: a worker runs adjacent tests serially, and those are often all slow."""
    items.sort(key=lambda item: zlib.crc32(item.nodeid.encode()))


class Backend(Protocol):
    """A backend that provides limits and locks."""

    def create(self, limits: dict[str, Any], locks: tuple[str, ...] = ()) -> None:
        """Creates limits. A key such as `"gpu:*"` is a family, and a non-numeric value is a spec."""

    def client(self, **options: Any) -> sluice.Client:
        """Returns an independent client, as if in another process."""


class Embedded:
    """Limits and locks in this process."""

    def __init__(self) -> None:
        self.first = sluice.embedded()

    def create(self, limits: dict[str, Any], locks: tuple[str, ...] = ()) -> None:
        self.first.define(limits, locks)

    def client(self, **options: Any) -> sluice.Client:
        return sluice.Client(_embedded=self.first, **options)


class Cluster:
    """A namespace on the control plane, created along with its first objects."""

    def __init__(self) -> None:
        self.namespace = f"python-{uuid.uuid4().hex[:12]}"
        self.missing = [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace}}]

    def apply(self, *objects: dict[str, Any]) -> None:
        text = json.dumps({"apiVersion": "v1", "kind": "List", "items": [*self.missing, *objects]})
        self.missing = []
        command = [os.environ["SLUICE_KUBECTL"], "create", "--validate=false", "-f", "-"]
        subprocess.run(command, input=text, text=True, check=True, stdout=subprocess.DEVNULL)

    def object(self, kind: str, key: str, spec: dict[str, Any]) -> dict[str, Any]:
        metadata = {"name": key.replace(":", "--"), "namespace": self.namespace}
        return {"apiVersion": "sluice.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec}

    def create(self, limits: dict[str, Any], locks: tuple[str, ...] = ()) -> None:
        objects = [self.object("Lock", key, {}) for key in locks]
        for key, value in limits.items():
            spec = json.loads(sluice._limits.spec(value))
            if key.endswith(":*"):
                key, spec = key[:-2], {**spec, "perWorker": {}}
            objects.append(self.object("ConcurrencyLimit", key, spec))
        self.apply(*objects)

    def client(self, **options: Any) -> sluice.Client:
        return sluice.Client(**{"namespace": self.namespace, "lease": 600, **options})


@pytest.fixture(params=["embedded", "cluster"])
def backend(request: pytest.FixtureRequest) -> Backend:
    """Runs the test once against each backend."""
    if request.param == "embedded":
        return Embedded()
    if "SLUICE_KUBECTL" not in os.environ:
        pytest.skip("`tests/run --test python` runs it on a control plane")
    return Cluster()


@pytest.fixture
def client(backend: Backend) -> Iterator[sluice.Client]:
    """A client that is also the module's default client."""
    with backend.client() as client:
        yield client


class Interrupted(Exception):
    """Raised by the signal handler of the `interrupts` fixture."""


class _Tripwire:
    __contains__ = staticmethod(_thread.interrupt_main)


TRIPWIRE: Any = _Tripwire()
"""`signal.SIGUSR1 in TRIPWIRE` leaves the signal pending, as if it had arrived during a slow operator.

After a call, unlike an operator, the interpreter would run the handler immediately.
"""


@pytest.fixture
def interrupts() -> Iterator[None]:
    """Makes SIGUSR1 raise `Interrupted`."""

    def interrupt(*_: object) -> None:
        raise Interrupted

    previous = signal.signal(signal.SIGUSR1, interrupt)
    yield
    signal.signal(signal.SIGUSR1, previous)


def wait_for_usage(client: sluice.Client, key: str, held: int, waiting: int) -> None:
    """Waits until the limit has `held` slots in use and `waiting` queued requests."""
    deadline = time.monotonic() + TIMEOUT
    while True:
        limit = client.look(key)
        if limit and (limit.held, limit.waiting) == (held, waiting):
            return
        assert time.monotonic() < deadline, f"timed out waiting for {held} held and {waiting} waiting: {limit}"
        time.sleep(0.03)
