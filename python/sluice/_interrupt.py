"""The parts of interrupting a synchronous block that need Python. `python/src/stop_on_loss.rs` has the protocol."""

from __future__ import annotations

import dis
import functools
from collections.abc import Callable
from types import CodeType
from typing import Any, NamedTuple

thread_ident: Callable[[], int | None]
"""Returns the key of this thread in `sys._current_frames()`, which gevent cannot patch, or `None` without `ctypes`."""
set_async_exc: Callable[[int, int | None], int]
"""Raises the class at this address in a thread. Unlike most `ctypes` functions, it does not release the GIL."""

try:
    from ctypes import PYFUNCTYPE, c_int, c_ulong, c_void_p, pythonapi

    # Separate prototypes, because other libraries set `argtypes` on the attributes of `pythonapi`.
    thread_ident = PYFUNCTYPE(c_ulong)(("PyThread_get_thread_ident", pythonapi))
    set_async_exc = PYFUNCTYPE(c_int, c_ulong, c_void_p)(("PyThreadState_SetAsyncExc", pythonapi))
except (ImportError, AttributeError):
    thread_ident = type(None)

BODIES_MAX = 1024
"""The number of `with` statements whose bodies are cached."""


class BlockInterrupted(BaseException):
    """Unwinds a block that has lost its slots. The end of that block raises `SlotsLost` instead."""


def new_class() -> type[BlockInterrupted]:
    """Returns a class for one block, so that the blocks inside it do not convert the exception."""
    return type(BlockInterrupted.__name__, (BlockInterrupted,), {"__module__": __name__})


def raise_async_exceptions() -> None:
    """Does nothing, which lets the interpreter raise an exception that another thread has injected into this one."""


class Body(NamedTuple):
    """The bytecode inside a `with` statement."""

    ranges: list[tuple[int, int]]
    """The offsets at which an exception reaches the statement's `__exit__`. Each end is exclusive."""
    suspends: bool
    """Whether it contains a `yield` or an `await`."""


@functools.lru_cache(BODIES_MAX)
def body_of(code: CodeType, entered_at: int) -> Body | None:
    """Returns the body of the `with` statement that calls `__enter__` at this offset, or `None` for a direct call."""
    bytecode: Any = dis.Bytecode(code)
    operations = {instruction.offset: instruction.opname for instruction in bytecode}
    entries = bytecode.exception_entries

    def following(offset: int) -> int:
        return min((later for later in operations if later > offset), default=offset)

    def handlers(offset: int) -> list[int]:
        """Returns the handlers that an exception at this offset passes through, innermost first."""
        found: list[int] = []
        while entry := next((it for it in entries if it.start <= offset < it.end and it.target not in found), None):
            offset = entry.target
            found.append(offset)
        return found

    own = next(iter(handlers(following(entered_at))), None)
    if own is None or own in handlers(entered_at) or operations[following(own)] != "WITH_EXCEPT_START":
        return None

    ranges = [(entry.start, entry.end) for entry in entries if own in handlers(entry.start)]
    yields = (offset for offset, operation in operations.items() if operation == "YIELD_VALUE")
    return Body(ranges, any(start <= offset < end for offset in yields for start, end in ranges))
