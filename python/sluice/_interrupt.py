"""Raises an exception in a synchronous block that has lost its slots. Tested by `tests/test_loss*.py`.

`sys.monitoring` reports the instructions of the functions that the block is running, and the block's own thread
raises. So no exception is ever pending, and none can reach a hazard, an event loop or the code after the block.

The exception is raised at the first safe place, and again if native code discards it. Once a handler has seen it,
it is raised only at the backward jumps of the frames that it was to unwind, and never during their clean-up.
"""

import asyncio
import subprocess
import sys
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from sys import monitoring
from types import CodeType, FrameType
from typing import Any, NamedTuple

from ._bytecode import Place, body_of, places_of
from ._frames import absorbs_exceptions, is_hazard, module_of, name_of, stack_of

TOOLS = (4, 3, 5)
"""The IDs of `sys.monitoring` that are not meant for a debugger, a profiler or coverage."""
WAITS = {"threading.Condition.wait", "multiprocessing.synchronize.Condition.wait"}
"""The hazards whose return is a safe place, so that a block takes no item or semaphore after a long wait."""
SINGLE_WAITS = {"Event.wait", "JoinableQueue.join"}
"""The callers of those that would mistake a further notification for their event."""


class BlockInterrupted(BaseException):
    """Unwinds a block that has lost its slots. The end of that block raises `SlotsLost` instead."""

    block_id: int


class Statement(NamedTuple):
    """A synchronous `with` statement, as it was entered."""

    frame_id: int
    code: CodeType
    entered_at: int
    loop_id: int | None
    """The event loop that was running."""


@dataclass(eq=False)
class Interruption:
    """The progress in stopping one statement."""

    id: int
    """Greater than the ID of every enclosing block."""
    statement: Statement
    loss: Callable[[], str | None]
    """Describes the loss. Returns `None` once the slots are released."""
    raised_in: dict[FrameType, int] = field(default_factory=dict)
    """The block's frames when the exception was raised, with their offsets."""
    is_caught: bool = False
    """Whether a handler of one of those frames has started since then."""
    leaving: FrameType | None = None
    """A frame that is running the clean-up of a `return`."""
    has_cancelled: bool = False
    has_terminated: bool = False

    def is_statement(self, frame: FrameType) -> bool:
        return id(frame) == self.statement.frame_id and frame.f_code is self.statement.code

    def is_in_body(self, frame: FrameType) -> bool:
        """Returns whether the frame is running the statement's body, and an exception can leave that body."""
        body = self.is_statement(frame) and body_of(self.statement.code, self.statement.entered_at)
        return bool(body and not body.suspends and frame.f_lasti in body.offsets and self.loss())

    def is_cause_of(self, error: BaseException | None) -> bool:
        """Returns whether `error` is the exception that stops this block."""
        if isinstance(error, BlockInterrupted):
            return error.block_id == self.id
        if isinstance(error, asyncio.CancelledError):
            return self.has_cancelled
        # Inside a running loop, nothing else is raised after the termination.
        return self.has_terminated and isinstance(error, subprocess.CalledProcessError)

    def is_due(self, frames: list[FrameType], place: Place) -> bool:
        """Returns whether to raise at a place of `frames[0]`. The last of the frames has the statement."""
        if self.leaving in frames or any(map(absorbs_exceptions, frames[:-1])):
            return False
        # Starting a process takes several steps, and `subprocess` would leave it running.
        if module_of(frames[0]) == "subprocess" and not self.has_terminated:
            return False
        if not self.raised_in or (place is Place.LOOP and frames[0] in self.raised_in):
            return True
        # A frame that has advanced without any handler never received the exception.
        has_advanced = any(frame.f_lasti != self.raised_in.get(frame, frame.f_lasti) for frame in frames)
        return has_advanced and not self.is_caught

    def start(self, frames: list[FrameType]) -> BlockInterrupted:
        """Returns the exception, which the caller must raise in `frames[0]`."""
        if not self.is_caught:
            self.raised_in = {frame: frame.f_lasti for frame in frames}
            monitor(frames)
        error = BlockInterrupted(f"the slots of this block were lost: {self.loss()}")
        error.block_id = self.id
        return error


type Enclosing = dict[Interruption, list[FrameType]]
"""The lost blocks that a stack is running, outermost first, each with its frames."""

_by_frame: dict[int, list[Interruption]] = {}
_monitored: dict[int, CodeType] = {}
"""By address, because different functions can be equal."""
_tool: int | None = None


def select(interruptions: list[Interruption]) -> None:
    """Sets the blocks to interrupt. Without any, monitoring ends."""
    global _by_frame
    by_frame: dict[int, list[Interruption]] = {}
    for interruption in interruptions:
        by_frame.setdefault(interruption.statement.frame_id, []).append(interruption)
    _by_frame = by_frame

    while _tool is not None and _monitored and not interruptions:
        monitoring.set_local_events(_tool, _monitored.popitem()[1], monitoring.events.NO_EVENTS)


def monitor(frames: Iterable[FrameType]) -> None:
    """Monitors the functions of these frames, unless other tools have all IDs."""
    global _tool
    if _tool is None:
        _tool = next((tool for tool in TOOLS if monitoring.get_tool(tool) is None), None)
        if _tool is None:
            return
        monitoring.use_tool_id(_tool, "sluice")
        monitoring.register_callback(_tool, monitoring.events.INSTRUCTION, _on_instruction)
        monitoring.register_callback(_tool, monitoring.events.PY_RETURN, _on_return)

    for code in (frame.f_code for frame in frames):
        _monitored[id(code)] = code
        monitoring.set_local_events(_tool, code, monitoring.events.INSTRUCTION | monitoring.events.PY_RETURN)


def enclosing(innermost: FrameType) -> Enclosing:
    """Returns the lost blocks whose bodies this stack is running."""
    stack = list(stack_of(innermost))
    found = {
        interruption: stack[: depth + 1]
        for depth, frame in enumerate(stack)
        for interruption in _by_frame.get(id(frame), ())
        if interruption.is_in_body(frame)
    }
    return dict(sorted(found.items(), key=lambda item: item[0].id))


def is_cleaning_up(blocks: Enclosing, handled: BaseException | None) -> bool:
    """Returns whether the exception being handled stops one of the blocks, or arose while that was handled."""
    seen = set()
    while handled is not None and id(handled) not in seen:
        if any(interruption.is_cause_of(handled) for interruption in blocks):
            return True
        seen.add(id(handled))
        handled = handled.__context__
    return False


def _raise_if_due(frame: FrameType, place: Place, before: Callable[[], object] = object) -> None:
    """Raises at this place of the running thread, after calling `before`, if a block must be interrupted here."""
    blocks = enclosing(frame)
    if is_cleaning_up(blocks, sys.exception()):
        return

    # uvloop has no frames, but only its own thread can ask whether it is running.
    loop = asyncio._get_running_loop()
    for interruption, frames in blocks.items():
        is_in_inner_loop = loop is not None and id(loop) != interruption.statement.loop_id
        if not is_in_inner_loop and interruption.is_due(frames, place):
            before()
            raise interruption.start(frames)


def _on_instruction(code: CodeType, offset: int) -> object:
    frame = sys._getframe(1)
    match places_of(code).get(offset):
        case None:
            return monitoring.DISABLE
        case Place.HANDLER:
            # A frame that started later, such as that of `sys.unraisablehook`, handles only its own exceptions.
            for interruption in enclosing(frame):
                interruption.is_caught |= frame in interruption.raised_in
        case _ if is_hazard(frame):
            pass
        case Place.LEAVING:
            for interruption, frames in enclosing(frame).items():
                if interruption.leaving not in frames:
                    interruption.leaving = frame
        case place:
            _raise_if_due(frame, place)
    return None


def _on_return(_code: CodeType, _offset: int, was_notified: Any) -> object:
    frame = sys._getframe(1)
    if name_of(frame) not in WAITS:
        return monitoring.DISABLE
    if frame.f_back and frame.f_back.f_code.co_qualname in SINGLE_WAITS:
        return None

    # This thread will not use its notification, so the next waiter needs it.
    _raise_if_due(frame, Place.STEP, lambda: was_notified and frame.f_locals["self"].notify())
    return None


def raise_if_interrupted() -> None:
    """A safe place for native code. As a Python function, it also raises a pending asynchronous exception."""
    if _by_frame:
        _raise_if_due(sys._getframe(), Place.STEP)


def exception_for_greenlet(innermost: FrameType) -> BlockInterrupted | None:
    """Returns the exception to throw into a suspended greenlet, once, because it could be cleaning up afterwards."""
    blocks = enclosing(innermost)
    if any(interruption.raised_in for interruption in blocks):
        return None
    due = (block.start(frames) for block, frames in blocks.items() if block.is_due(frames, Place.STEP))
    return next(due, None)
