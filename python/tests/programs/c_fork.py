"""Forks from C without Python's hooks, as uWSGI does: python c_fork.py CASE [NAMESPACE]

Each child exits through the interpreter, so its exit handlers run.
"""

import ctypes
import os
import signal
import sys
from collections.abc import Callable

import sluice

TIMEOUT = 20
HELD: list[sluice.Slots] = []
"""Slots that only the process's exit releases."""


def run_in_child(body: Callable[[], object]) -> None:
    """Runs `body` in a child, which must exit successfully before the timeout."""
    child = ctypes.PyDLL(None).fork()
    if child == 0:
        signal.alarm(TIMEOUT)
        body()
        sys.exit()
    code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    assert code == 0, f"{body} exited with {code}"


def expect(error: type[Exception], call: Callable[[], object]) -> None:
    """Checks that the call raises."""
    try:
        call()
    except error:
        return
    raise AssertionError(f"{call} did not raise {error}")


def inherited(client: sluice.Client) -> None:
    """Whatever a child does first, it cannot use or release its parent's slots."""
    slots = sluice.concurrency("gpu", 2).acquire()
    lock = sluice.lock("deploy")
    lock.acquire()
    busy = sluice.ClientClosed if client.is_embedded else sluice.NotFree

    def close() -> None:
        assert client.close() == ()
        expect(sluice.ClientClosed, sluice.concurrency("gpu").acquire)

    for body in (
        lambda: None,
        lambda: expect(sluice.SlotsLost, slots.check),
        lambda: expect(busy, sluice.concurrency("gpu", wait=False).acquire),
        slots.release,
        lock.release,
        close,
    ):
        run_in_child(body)

    slots.check()
    expect(sluice.NotFree, sluice.concurrency("gpu", wait=False).acquire)
    assert not sluice.lock("deploy").acquire(blocking=False)
    slots.release()


def separate(client: sluice.Client) -> None:
    """A child has its own slots, which it releases at exit."""
    sluice.look("gpu")

    def child() -> None:
        if client.is_embedded:
            sluice.use(sluice.embedded({"gpu": 2}))
        HELD.append(sluice.concurrency("gpu", 2).acquire())

    run_in_child(child)
    sluice.concurrency("gpu", 2, timeout=TIMEOUT).acquire().release()


def main(case: str, namespace: str = "") -> None:
    """Runs the case named `case`."""
    client = sluice.Client(namespace=namespace, lease=600) if namespace else sluice.embedded({"gpu": 2}, ["deploy"])
    sluice.use(client)
    globals()[case](client)
    print("finished")


if __name__ == "__main__":
    main(*sys.argv[1:])
