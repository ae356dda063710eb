"""The parts of interrupting a synchronous block that need Python. `python/src/stop_on_loss.rs` has the protocol."""

import functools
from collections.abc import Callable
from sys import monitoring
from types import CodeType
from typing import NamedTuple

thread_ident: Callable[[], int | None]
"""Returns the key of this thread in `sys._current_frames()`, which gevent cannot patch, or `None` without `ctypes`."""
set_async_exc: Callable[[int, int | None], int]
"""Raises the class at this address in a thread. Unlike most `ctypes` functions, it does not release the GIL."""

try:
    from ctypes import PYFUNCTYPE, c_int, c_ulong, c_void_p, pythonapi

    # Separate prototypes, because other libraries set `argtypes` on the attributes of `pythonapi`.
    thread_ident = PYFUNCTYPE(c_ulong)(("PyThread_get_thread_ident", pythonapi))
    set_async_exc = PYFUNCTYPE(c_int, c_ulong, c_void_p)(("PyThreadState_SetAsyncExc", pythonapi))
except ImportError, AttributeError:
    thread_ident = type(None)

TOOLS = (4, 3)
"""The IDs of `sys.monitoring` that are not meant for a debugger, a profiler, an optimizer or coverage."""


class BlockInterrupted(BaseException):
    """Unwinds a block that has lost its slots. The end of that block raises `SlotsLost` instead."""


def new_class() -> type[BlockInterrupted]:
    """Returns a class for one block, so that the blocks inside it do not convert the exception."""
    return type(BlockInterrupted.__name__, (BlockInterrupted,), {"__module__": __name__})


def raise_async_exceptions() -> None:
    """Does nothing, which lets the interpreter raise an exception that another thread has injected into this one."""


class Monitor(NamedTuple):
    """What `python/src/stop_on_loss/landing.rs` needs of `sys.monitoring`."""

    set_events: Callable[[CodeType, int], None]
    """Selects the events of one function. Runs no bytecode."""
    instruction: int


def monitor(callback: Callable[[CodeType, int], None]) -> Monitor | None:
    """Registers a callback for instructions. Returns `None` if other tools have the IDs."""
    for tool in TOOLS:
        if monitoring.get_tool(tool) is None:
            monitoring.use_tool_id(tool, "sluice")
            monitoring.register_callback(tool, monitoring.events.INSTRUCTION, callback)
            return Monitor(functools.partial(monitoring.set_local_events, tool), monitoring.events.INSTRUCTION)
    return None
