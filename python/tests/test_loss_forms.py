"""Tests that a lost block stops in each form, whatever it is waiting for, and is reported if it does not."""

import asyncio
import logging
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, suppress

import pytest
import uvloop

import forms
import sluice
from conftest import TIMEOUT
from losing import SETTLE, Work, losables, spin_for, spin_until

REPORT_AFTER = 2


@pytest.fixture
def first():
    with losables() as new:
        yield new()


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
@pytest.mark.parametrize(("form", "body"), forms.COMBINATIONS)
def test_block_stops(first, form, body):
    work = Work("gpu")
    second = threading.Thread(target=lambda: work.started.wait(TIMEOUT) and first.lose())
    second.start()
    with pytest.raises(sluice.SlotsLost):
        forms.run(form, body, first.request, work)
    second.join()
    assert not work.overlapped


def test_wrapper_is_not_skipped_by_a_call_that_fails_after_the_loss(first):
    def time_out():
        time.sleep(SETTLE)
        yield 1 / 0

    # A pending exception would be raised in `contextlib`, which would then leave the slots held.
    with pytest.raises((sluice.SlotsLost, ZeroDivisionError)), forms.wrapped(first.request):
        first.lose()
        next(time_out())
    assert first.is_taken_over.wait(TIMEOUT)
    assert sluice.look("gpu").held == 0


def test_wrapper_that_awaits_is_cancelled(first):
    async def main():
        with pytest.raises(sluice.SlotsLost) as raised, forms.wrapped(first.request):
            first.lose()
            await asyncio.sleep(TIMEOUT)
        assert isinstance(raised.value.__cause__, asyncio.CancelledError)

    asyncio.run(main())


def run_until_complete(coroutine):
    loop = asyncio.new_event_loop()
    try:
        loop.run_until_complete(coroutine)
    finally:
        loop.run_until_complete(asyncio.sleep(0.1))
        loop.close()


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run, run_until_complete])
def test_awaited_task_is_cancelled_once(first, run):
    steps = []

    async def main():
        other = asyncio.create_task(asyncio.sleep(SETTLE, "other task finished"))
        try:
            first.lose()
            await asyncio.sleep(TIMEOUT)
        finally:
            await asyncio.sleep(SETTLE)
            steps.append(await other)

    with pytest.raises(sluice.SlotsLost) as raised, first.request:
        run(main())
    assert isinstance(raised.value.__cause__, asyncio.CancelledError)
    assert steps == ["other task finished"]


def test_loop_that_shuts_down_is_not_cancelled_and_nothing_follows_it(first):
    steps = []

    async def background():
        try:
            await asyncio.sleep(TIMEOUT)
        finally:
            await asyncio.sleep(SETTLE)
            steps.append("cleaned up")

    async def main():
        _task = asyncio.create_task(background())  # noqa: RUF006
        with suppress(asyncio.CancelledError):
            first.lose()
            await asyncio.sleep(TIMEOUT)

    with pytest.raises(sluice.SlotsLost), first.request:
        asyncio.run(main())
        steps.append("continued")
    assert steps == ["cleaned up"]


def test_other_event_loop_finishes_first(first):
    loop, steps = uvloop.new_event_loop(), []

    def callback():
        spin_for(SETTLE)
        steps.append("finished")
        loop.stop()

    with pytest.raises(sluice.SlotsLost), first.request:
        loop.call_soon(first.lose)
        loop.call_later(SETTLE, callback)
        loop.run_forever()
        steps.append("continued")
    loop.close()
    assert steps == ["finished"]


def test_function_named_like_an_event_loop_is_interrupted(first):
    class Consumer:
        def run_forever(self):
            first.lose()
            spin_until()

    with pytest.raises(sluice.SlotsLost), first.request:
        Consumer().run_forever()


@pytest.mark.parametrize("wait", ["wait", "communicate", "with"])
def test_awaited_process_is_terminated(first, wait):
    command = [sys.executable, "-uc", "import time\nfor _ in range(900): time.sleep(0.1)"]
    with subprocess.Popen(command) as unrelated:
        with pytest.raises(sluice.SlotsLost), first.request, subprocess.Popen(command) as process:
            first.lose()
            spin_until() if wait == "with" else getattr(process, wait)()
        assert unrelated.poll() is None
        unrelated.kill()
    assert process.returncode is not None


def blocking_call(request, is_reported):
    lock = threading.Lock()
    lock.acquire()
    threading.Thread(target=lambda: (spin_until(is_reported), time.sleep(SETTLE), lock.release())).start()
    with request:
        lock.acquire()


def exit_stack(request, is_reported):
    with ExitStack() as stack:
        stack.enter_context(request)
        spin_until(is_reported)
        spin_for(SETTLE)


def swallowed_cancellation(request, is_reported):
    async def main():
        async with request:
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(TIMEOUT)
            spin_until(is_reported)
            spin_for(SETTLE)

    asyncio.run(main())


def errors(caplog):
    return [record.getMessage() for record in caplog.records if record.levelno == logging.ERROR]


@pytest.mark.parametrize("hold", [blocking_call, exit_stack, swallowed_cancellation])
def test_block_that_stays_open_logs_one_error(first, caplog, hold):
    threading.Thread(
        target=lambda: (spin_until(lambda: sluice.look("gpu").held), time.sleep(0.1), first.lose())
    ).start()
    started = time.monotonic()
    with pytest.raises(sluice.SlotsLost):
        hold(first.request, lambda: errors(caplog))

    assert time.monotonic() - started >= REPORT_AFTER
    [error] = errors(caplog)
    line = int(error.removeprefix(f"the block at {__file__}:").split()[0])
    with open(__file__) as source:
        assert "request" in source.readlines()[line - 1]
    assert f"in {hold.__name__}\n" in error


def test_block_that_stops_logs_no_error(first, caplog):
    with pytest.raises(sluice.SlotsLost), first.request:
        first.lose()
        spin_until()
    spin_for(REPORT_AFTER + SETTLE)
    assert not errors(caplog)


@pytest.mark.parametrize(
    ("prelude", "expected"),
    [
        ("pass", ""),
        ("import sys; sys.abiflags = 't'", "ImportError: cannot import sluice: it relies on the GIL"),
        ("import dis; dis.Bytecode.exception_entries = property(lambda _: [], lambda *_: None)", "does not recognise"),
    ],
)
def test_interpreter_is_checked_at_import(prelude, expected):
    program = f"{prelude}\nimport sluice"
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=TIMEOUT)
    assert expected in result.stderr
    assert bool(result.stderr) == bool(expected)
