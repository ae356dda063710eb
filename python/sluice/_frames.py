"""Reads a stack: which `with` statement is a block, and where an exception would do harm."""

import inspect
import sys
from collections.abc import Iterator
from types import FrameType

from ._bytecode import body_of

EVENT_LOOPS = {"asyncio", "nest_asyncio", "trio", "twisted", "uvloop"}
"""Packages that run an event loop. An exception would reach the loop or one task, and leave the others running."""
HAZARDS = {
    "_frozen_importlib",
    "_weakrefset",
    "concurrent.futures._base",
    "concurrent.futures.process",
    "concurrent.futures.thread",
    "contextlib",
    "importlib._bootstrap",
    "multiprocessing.connection",
    "multiprocessing.queues",
    "multiprocessing.synchronize",
    "queue",
    "threading",
    "logging.Handler.acquire",
    "logging.Handler.release",
}
"""Modules and functions that update shared state in several steps, with no handler for an exception in between."""


def stack_of(frame: FrameType | None) -> Iterator[FrameType]:
    """Yields a frame and its callers."""
    while frame:
        yield frame
        frame = frame.f_back


def module_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))


def name_of(frame: FrameType) -> str:
    """Returns the full name of the frame's function, such as `subprocess.Popen.wait`."""
    return f"{module_of(frame)}.{frame.f_code.co_qualname}"


def is_hazard(frame: FrameType) -> bool:
    """Returns whether an exception that starts in this frame could leave a lock held, or a waiter asleep."""
    return module_of(frame) in HAZARDS or name_of(frame) in HAZARDS


def absorbs_exceptions(frame: FrameType) -> bool:
    """Returns whether an exception would end this task, finalizer or log record, instead of reaching its caller."""
    is_task = bool(frame.f_code.co_flags & (inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR))
    is_finalizer = frame.f_code.co_name == "__del__" or module_of(frame) == "weakref"
    is_event_loop = module_of(frame).partition(".")[0] in EVENT_LOOPS
    return is_task or is_finalizer or is_event_loop or module_of(frame) == "sluice._log"


def statement_of(frame: FrameType) -> tuple[FrameType, bool]:
    """Returns the frame whose `with` statement is the block that `frame` is entering, and whether its body awaits.

    That is `frame` itself, unless it is a `@contextmanager` function that yields inside the statement.
    """
    body = body_of(frame.f_code, frame.f_lasti)
    if not body or not body.suspends:
        return frame, False
    if frame.f_code.co_flags & inspect.CO_COROUTINE:
        return frame, True

    caller = frame.f_back
    if not caller or name_of(caller) != "contextlib._GeneratorContextManager.__enter__":
        return frame, False
    user = caller.f_back
    if user and name_of(user) == "sluice.prefect._block.Block.__enter__":
        user = user.f_back
    return statement_of(user) if user and body_of(user.f_code, user.f_lasti) else (frame, False)


def thread_key() -> int:
    """Returns the key of this thread in `sys._current_frames()`. gevent patches `get_ident`."""
    here = sys._getframe()
    return next(key for key, frame in sys._current_frames().items() if frame is here)
