"""Stops the blocks that have lost their slots, and reports those that do not stop. Runs on Sluice's own thread.

A block has stopped when it has exited. Until then, each round inspects its stack: it monitors the running functions
for `_interrupt`, and ends a wait for an asyncio task or a subprocess, in which no instruction would run.
"""

import asyncio
import sys
import time
import traceback
import weakref
from collections.abc import Callable
from contextlib import suppress
from types import CodeType, FrameType
from typing import TYPE_CHECKING, Any

from . import _interrupt
from ._frames import name_of, stack_of
from ._interrupt import Enclosing, Interruption, Statement

if TYPE_CHECKING:
    from ._gevent import Interruptible

REPORT_AFTER = 2
"""How long a block may stay open after its loss, in seconds, before an error is logged."""
INTERVAL = 0.01
REPORTED_INTERVAL = 0.5
"""The seconds between rounds once all blocks have been reported. They may stay open for hours."""
AWAITED = {"asyncio.runners.Runner.run": "task", "asyncio.base_events.BaseEventLoop.run_until_complete": "future"}
"""The functions that run a loop until a future is done, each with the variable of that future."""


class LostBlock:
    """An open block whose slots are lost."""

    def __init__(
        self,
        id: int,
        loss: Callable[[], str | None],
        line: str,
        thread: int,
        greenlet: Interruptible | None,
        statement: tuple[int, CodeType, int, int | None] | None,
    ) -> None:
        self.id, self.loss, self.line, self.thread, self.greenlet = id, loss, line, thread, greenlet
        self.interruption = Interruption(id, Statement(*statement), loss) if statement else None
        self.report_at: float | None = time.monotonic() + REPORT_AFTER
        """`None` once it has been reported."""
        _blocks.append(self)

    def is_stopped_by(self, error: BaseException) -> bool:
        """Returns whether the block must raise `SlotsLost` in place of this exception."""
        return bool(self.interruption and self.interruption.is_cause_of(error))


_blocks: list[LostBlock] = []
_stopped: weakref.WeakSet[Any] = weakref.WeakSet()
"""The futures that were cancelled, and the processes that were terminated. A second time would cut their clean-up."""


def run_round(log_error: Callable[[str], None]) -> float | None:
    """Inspects every lost block. Returns the seconds until the next round, or `None` if none is needed."""
    needs_round = (block for block in _blocks if block.loss() and (block.interruption or block.report_at))
    _blocks[:] = sorted(needs_round, key=lambda block: block.id)
    _interrupt.select([block.interruption for block in _blocks if block.interruption])
    if not _blocks:
        return None

    stacks = sys._current_frames()
    for block in _blocks:
        innermost = stacks.get(block.thread)
        if block.interruption and innermost:
            _inspect(block.interruption, block.thread, innermost)
        if block.interruption and block.greenlet:
            block.greenlet.interrupt_soon(_interrupt.exception_for_greenlet)
        if block.report_at and block.report_at <= time.monotonic():
            block.report_at = None
            log_error(_describe(block, (block.greenlet and block.greenlet.frame()) or innermost))
    return INTERVAL if any(block.report_at for block in _blocks) else REPORTED_INTERVAL


def _describe(block: LostBlock, innermost: FrameType | None) -> str:
    stack = "".join(traceback.format_stack(innermost)).rstrip() if innermost else "  (the thread has exited)"
    return (
        f"the block at {block.line} is still open {REPORT_AFTER} s after it lost its slots, and another holder may "
        f"have them. The stack of its thread (most recent call last):\n{stack}"
    )


def _inspect(interruption: Interruption, thread: int, innermost: FrameType) -> None:
    stack = list(stack_of(innermost))
    depth = next((depth for depth, frame in enumerate(stack) if interruption.is_statement(frame)), None)
    if depth is not None and not interruption.is_caught:
        _interrupt.monitor(stack[: depth + 1])

    blocks = _interrupt.enclosing(innermost)
    # The outermost call of each function comes last, and so is retained.
    calls = {name_of(frame): frame for frame in blocks.get(interruption, ())}
    _cancel_awaited(interruption, calls, blocks, thread)
    _terminate_process(interruption, calls, blocks, thread)


def _is_cleaning_up(blocks: Enclosing, thread: int) -> bool:
    return _interrupt.is_cleaning_up(blocks, sys._current_exceptions().get(thread))


def _cancel_awaited(interruption: Interruption, calls: dict[str, FrameType], blocks: Enclosing, thread: int) -> None:
    """Cancels the task for which the block is running an asyncio loop, as Ctrl-C does."""
    awaited = (calls[name].f_locals.get(variable) for name, variable in AWAITED.items() if name in calls)
    future = next(awaited, None)
    if not asyncio.isfuture(future) or future in _stopped:
        return
    if "asyncio.runners.Runner.close" in calls or _is_cleaning_up(blocks, thread):
        return

    _stopped.add(future)
    interruption.has_cancelled = True
    # The loop may have been closed since its stack was read.
    with suppress(RuntimeError):
        message = f"the slots of the enclosing block were lost: {interruption.loss()}"
        future.get_loop().call_soon_threadsafe(future.cancel, message)


def _terminate_process(interruption: Interruption, calls: dict[str, FrameType], blocks: Enclosing, thread: int) -> None:
    """Terminates the process for which the block is waiting, unless its clean-up may have started that process."""
    wait = calls.get("subprocess.Popen.communicate") or calls.get("subprocess.Popen.wait")
    if not wait or (process := wait.f_locals["self"]) in _stopped:
        return

    end_of_with = calls.get("subprocess.Popen.__exit__")
    was_interrupted = end_of_with and interruption.is_cause_of(end_of_with.f_locals["value"])
    if was_interrupted or not (interruption.raised_in or _is_cleaning_up(blocks, thread)):
        _stopped.add(process)
        interruption.has_terminated = True
        # The process may belong to another user.
        with suppress(PermissionError):
            process.terminate()
