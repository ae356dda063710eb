"""Reads the bytecode of a function, to find where an exception can be raised in it."""

import dis
import functools
import sys
from types import CodeType
from typing import Any, NamedTuple

CACHED_MAX = 1024
"""The number of `with` statements, and of functions, whose results are cached."""
CHECKS = {"RESUME", "CALL", "CALL_KW", "CALL_FUNCTION_EX"}
"""The operations after which Python raises an asynchronous exception, apart from the jump of a loop."""


class Bytecode:
    """The instructions of a function, by offset, and its exception handlers."""

    def __init__(self, code: CodeType) -> None:
        bytecode: Any = dis.Bytecode(code)
        instructions = list(bytecode)
        self.operations: dict[int, str] = {it.offset: it.opname for it in instructions}
        self.following: dict[int, int] = dict(zip(self.operations, list(self.operations)[1:], strict=False))
        self.entries = bytecode.exception_entries
        self._handler: dict[int, int] = {offset: it.target for it in self.entries for offset in range(it.start, it.end)}
        self.loops = {it.offset: self.skip_nops(it.argval) for it in instructions if it.opname == "JUMP_BACKWARD"}
        """The start of each loop, by the offset of its jump, which the compiler can leave out of a handler's range."""

    def skip_nops(self, offset: int) -> int:
        """Returns the first instruction from here on that does something. A `NOP` need not have a handler."""
        while self.operations[offset] == "NOP":
            offset = self.following[offset]
        return offset

    def offsets_of(self, *operations: str) -> list[int]:
        return [offset for offset, operation in self.operations.items() if operation in operations]

    def handlers(self, offset: int) -> list[int]:
        """Returns the handlers that an exception at this offset passes through, innermost first."""
        found: list[int] = []
        while offset in self._handler and self._handler[offset] not in found:
            offset = self._handler[offset]
            found.append(offset)
        return found


class Body(NamedTuple):
    """The bytecode inside a `with` statement."""

    ranges: list[tuple[int, int]]
    """The offsets at which an interruption reaches the statement's `__exit__`. Each end is exclusive."""
    suspends: bool
    """Whether it contains a `yield` or an `await`."""


@functools.lru_cache(CACHED_MAX)
def body_of(code: CodeType, entered_at: int) -> Body | None:
    """Returns the body of the `with` statement that calls `__enter__` at this offset, or `None` for a direct call."""
    bytecode = Bytecode(code)
    own = next(iter(bytecode.handlers(bytecode.following.get(entered_at, entered_at))), None)
    if own is None or own in bytecode.handlers(entered_at):
        return None
    if bytecode.operations[bytecode.following[own]] != "WITH_EXCEPT_START":
        return None

    ranges = [(entry.start, entry.end) for entry in bytecode.entries if own in bytecode.handlers(entry.start)]
    ranges += [(jump, jump + 1) for jump, start in bytecode.loops.items() if own in bytecode.handlers(start)]
    return Body(ranges, any(own in bytecode.handlers(offset) for offset in bytecode.offsets_of("YIELD_VALUE")))


def landings(code: CodeType, offset: int) -> list[int]:
    """Returns where to raise an exception that is pending before this offset, or nothing to leave it to Python."""
    return _landings_of(code).get(offset, [])


@functools.lru_cache(CACHED_MAX)
def _landings_of(code: CodeType) -> dict[int, list[int]]:
    bytecode = Bytecode(code)
    returns = bytecode.offsets_of("RETURN_VALUE")
    found = {offset: [offset] for offset in returns}
    for jump, start in bytecode.loops.items():
        found[jump] = found[start] = [start]

    for check in bytecode.offsets_of(*CHECKS):
        after = bytecode.skip_nops(bytecode.following[check])
        # `return f()` leaves a `with` or a `try` directly after the call, and its clean-up must run first.
        is_leaving = not set(bytecode.handlers(check)) <= set(bytecode.handlers(after))
        found.setdefault(after, returns if is_leaving else [after])
    return found


class Hazards(NamedTuple):
    """The facts about this interpreter that `python/src/stop_on_loss/hazards.rs` needs."""

    waits: list[tuple[CodeType, int, int]]
    """The ranges of bytecode in which a `Condition` waits, and cleans up after an exception."""
    before_enter: int
    """The opcode before the call of `__enter__`. An exception at that call skips `__exit__`."""


def hazards() -> Hazards:
    """Returns the facts for the modules that have been imported."""
    waits: list[tuple[CodeType, int, int]] = []
    for module in ("threading", "multiprocessing.synchronize"):
        if condition := getattr(sys.modules.get(module), "Condition", None):
            waits += _protected_ranges(condition.wait.__code__)
    return Hazards(waits, dis.opmap["LOAD_SPECIAL"])


@functools.lru_cache(CACHED_MAX)
def _protected_ranges(code: CodeType) -> list[tuple[CodeType, int, int]]:
    return [(code, entry.start, entry.end) for entry in Bytecode(code).entries]
