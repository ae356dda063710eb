"""Greenlets that wait for slots held by others on the same thread: python greenlets.py CASE [NAMESPACE]

Nothing here has a timeout, so a wait that blocks the thread instead of the greenlet deadlocks.
"""

# ruff: noqa: E402 - the other imports must follow gevent's monkey-patching.
from gevent import monkey

monkey.patch_all()

import ctypes
import os
import sys
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress

import gevent

import sluice
from sluice import _gevent
from sluice._limits import Spec

GPU = sluice.concurrency("gpu")
COUNT = 20
IMPORTED = {name for name in sys.modules if name.startswith("sluice")}

now = most = done = 0


def inside() -> None:
    """Tracks the number of concurrent callers while yielding to other greenlets."""
    global now, most, done
    now += 1
    most = max(most, now)
    gevent.sleep(0.01)
    now -= 1
    done += 1


def run(function: Callable[[], None]) -> None:
    """Runs `function` concurrently in many greenlets."""
    gevent.joinall([gevent.spawn(function) for _ in range(COUNT)], raise_error=True)


def blocks() -> None:
    """Tests the `with` block, the direct call and the decorator."""

    def block() -> None:
        with GPU:
            inside()

    def call() -> None:
        slots = GPU.acquire()
        inside()
        slots.release()

    def stack() -> None:
        with ExitStack() as entered:
            slots = entered.enter_context(GPU)
            inside()
            slots.check()

    for function in (block, call, stack, GPU(inside)):
        run(function)
    assert most in (1, 2), most
    assert done == 4 * COUNT


def locks() -> None:
    """Tests locks, including one shared by several greenlets."""
    lock = sluice.lock("deploy")

    def block() -> None:
        with sluice.lock("deploy"):
            inside()

    def call() -> None:
        assert lock.acquire()
        inside()
        lock.release()

    def named() -> None:
        holder = str(threading.get_ident())
        assert sluice.client().locks.acquire("deploy", holder)
        inside()
        sluice.client().locks.release("deploy", holder)

    for function in (block, call, named):
        run(function)
    assert (most, done) == (1, 3 * COUNT), (most, done)


def handoffs() -> None:
    """Greenlets close each other's exit stacks, and share a condition."""
    stacks = [ExitStack(), ExitStack()]
    first, second = (gevent.spawn(stack.enter_context, GPU).get() for stack in stacks)
    gevent.spawn(stacks[1].close).get()
    assert (first.state, second.state) == ("held", "released")
    stacks[0].close()
    changed = threading.Condition(sluice.lock("deploy"))  # type: ignore[arg-type]

    def notify() -> None:
        with changed:
            changed.notify()

    with changed:
        notifying = gevent.spawn(notify)
        assert changed.wait(30)
    notifying.get()
    lock = sluice.lock("deploy")
    assert gevent.spawn(lock.acquire).get()
    gevent.spawn(lock.release).get()
    assert gevent.spawn(sluice.lock("deploy").acquire).get()
    assert not lock.acquire(blocking=False)


def rates() -> None:
    """Waiting for a rate limit to refill lets other greenlets run."""
    ticks = 0

    def tick() -> None:
        nonlocal ticks
        while True:
            gevent.sleep(0.01)
            ticks += 1

    ticking = gevent.spawn(tick)
    gevent.joinall([gevent.spawn(sluice.rate_limit, "api") for _ in range(4)], raise_error=True)
    assert ticks > 10, ticks
    ticking.kill()


def cancellation() -> None:
    """Terminating a greenlet cancels its wait without leaking anything."""
    with sluice.concurrency("gpu", 2):
        killed = gevent.spawn(GPU.acquire)
        gevent.sleep(0.1)
        killed.kill()
        try:
            with gevent.Timeout(0.1):
                GPU.acquire()
        except gevent.Timeout:
            pass
        else:
            raise AssertionError
        with suppress(sluice.AcquireTimeout):
            sluice.concurrency("gpu", timeout=0.1).acquire()
    with sluice.concurrency("gpu", 2):
        pass


def threads() -> None:
    """Native threads wait alongside the greenlets."""

    def call() -> None:
        slots = gevent.get_hub().threadpool.apply(GPU.acquire)
        inside()
        slots.release()

    run(call)
    assert most in (1, 2), most
    assert done == COUNT


def forks() -> None:
    """A forked child does not consume the wakeups for its parent's greenlets."""
    with sluice.concurrency("gpu", 2):
        waiting = [gevent.spawn(GPU.acquire) for _ in range(2)]
        gevent.sleep(0.1)
        if (child := os.fork()) == 0:
            with sluice.embedded({"gpu": 1}):
                gevent.joinall([gevent.spawn(GPU(inside)) for _ in range(3)], raise_error=True)
                time.sleep(0.5)
            os._exit(0 if (most, done) == (1, 3) else 1)
        gevent.sleep(0.2)
    for slots in gevent.joinall(waiting, raise_error=True):
        slots.value.release()
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0


def c_forks() -> None:
    """After a fork without Python's hooks, as in uWSGI, the child does not share its parent's waker."""
    parents = _gevent.gevent_waker()
    if (child := ctypes.PyDLL(None).fork()) == 0:
        os._exit(1 if _gevent.gevent_waker() is parents else 0)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
    assert _gevent.gevent_waker() is parents


def losses() -> None:
    """A block stops when a second holder takes over its ID, whether it is suspended or running. No other does."""

    def lose(name: str, work: Callable[[], object]) -> None:
        request = sluice.concurrency("gpu", id=name)
        is_entered = False

        def take_over() -> sluice.Slots:
            while not is_entered:
                time.sleep(0.001)
            return request.acquire()

        # Started outside the block, because the loss can interrupt any statement inside it.
        second = gevent.get_hub().threadpool.spawn(take_over)
        try:
            with request:
                is_entered = True
                while True:
                    with suppress(Exception):
                        work()
        except sluice.SlotsLost:
            second.get().release()

    def bystander() -> None:
        while True:
            gevent.sleep(0.001)

    other = gevent.spawn(GPU(bystander))
    gevent.spawn(lose, "suspended", threading.Event().wait).get()
    gevent.spawn(lose, "running", lambda: None).get()
    gevent.spawn(lose, "alternating", lambda: gevent.sleep(0)).get()
    lose("main", threading.Event().wait)
    assert not other.dead
    other.kill()


def main(case: str, namespace: str = "") -> None:
    """Runs the case named `case`."""
    limits: dict[str, Spec] = {"gpu": 2, "api": "2/s"}
    client = sluice.Client(namespace=namespace, lease=15) if namespace else sluice.embedded(limits, ["deploy"])
    with client:
        globals()[case]()
    # Under gevent, threads that import a module concurrently can deadlock.
    later = {name for name in sys.modules if name.startswith("sluice")} - IMPORTED
    assert not later, later
    print("ended")


if __name__ == "__main__":
    main(*sys.argv[1:])
