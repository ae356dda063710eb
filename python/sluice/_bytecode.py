"""Reads the bytecode of a function, to find its `with` statements and the places where an exception can be raised."""

import dis
import enum
import functools
from types import CodeType
from typing import Any, NamedTuple

CACHED_MAX = 1024
"""The number of `with` statements, and of functions, whose results are cached."""
STEPS = {"CALL", "CALL_KW", "CALL_FUNCTION_EX", "FOR_ITER"}
"""The operations that can block, and after which an exception is as safe as one that they raise themselves."""


class Bytecode:
    """The instructions of a function, by offset, and its exception handlers."""

    def __init__(self, code: CodeType) -> None:
        bytecode: Any = dis.Bytecode(code)
        instructions = list(bytecode)
        self.operations: dict[int, str] = {instruction.offset: instruction.opname for instruction in instructions}
        self._targets: dict[int, int] = {instruction.offset: instruction.jump_target for instruction in instructions}
        self.following: dict[int, int] = dict(zip(self.operations, list(self.operations)[1:], strict=False))
        self._preceding = {after: before for before, after in self.following.items()}
        entries = bytecode.exception_entries
        self._handler = {offset: entry.target for entry in entries for offset in range(entry.start, entry.end)}

    def offsets_of(self, *operations: str) -> list[int]:
        return [offset for offset, operation in self.operations.items() if operation in operations]

    def handlers(self, offset: int) -> list[int]:
        """Returns the handlers that an exception at this offset passes through, innermost first."""
        found: list[int] = []
        while offset in self._handler and self._handler[offset] not in found:
            offset = self._handler[offset]
            found.append(offset)
        return found

    def after(self, offset: int) -> int:
        """Returns the next instruction that does something. A `NOP` need not have a handler."""
        offset = self.following[offset]
        while self.operations[offset] == "NOP":
            offset = self.following[offset]
        return offset

    def repetition_of(self, jump: int) -> int:
        """Returns an instruction that accompanies a backward jump, and has the handlers of its loop.

        The compiler leaves some jumps without a handler, and the start of a `while True` can be inside an inner `try`.
        """
        start = self._targets[jump]
        while self.operations[start] == "EXTENDED_ARG":
            start = self.following[start]
        if self.operations[start] == "FOR_ITER":
            return start

        offset = self._before(jump)
        return self._before(offset) if self.is_branch(offset) else jump

    def is_branch(self, offset: int) -> bool:
        return self.operations[offset].startswith("POP_JUMP_IF")

    def _before(self, offset: int) -> int:
        offset = self._preceding[offset]
        while self.operations[offset] in ("EXTENDED_ARG", "NOT_TAKEN"):
            offset = self._preceding[offset]
        return offset


class Body(NamedTuple):
    """The bytecode inside a `with` statement."""

    offsets: frozenset[int]
    """The instructions whose exceptions reach the statement's `__exit__`."""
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

    offsets = frozenset(offset for offset in bytecode.operations if own in bytecode.handlers(offset))
    return Body(offsets, suspends=not offsets.isdisjoint(bytecode.offsets_of("YIELD_VALUE")))


class Place(enum.Enum):
    """An instruction that matters for an interruption. At any other, an exception could skip or corrupt a handler."""

    STEP = enum.auto()
    """After a call, or at the start of a function."""
    LOOP = enum.auto()
    """At a backward jump."""
    LEAVING = enum.auto()
    """After the call of a `return f()` that leaves a `with` or a `try`, whose clean-up must run first."""
    HANDLER = enum.auto()
    """At the start of an `except`, a `finally` or an `__exit__` that an exception has reached."""


@functools.lru_cache(CACHED_MAX)
def places_of(code: CodeType) -> dict[int, Place]:
    """Returns the places of a function, by offset."""
    bytecode = Bytecode(code)
    steps = bytecode.offsets_of(*STEPS)
    if code.co_name != "__exit__":
        steps += bytecode.offsets_of("RESUME")[:1]

    places = {}
    for step in steps:
        after = bytecode.after(step)
        if set(bytecode.handlers(step)) <= set(bytecode.handlers(after)):
            places[after] = Place.STEP
        elif not bytecode.is_branch(after):
            places[after] = Place.LEAVING
    places |= dict.fromkeys(map(bytecode.repetition_of, bytecode.offsets_of("JUMP_BACKWARD")), Place.LOOP)
    return places | dict.fromkeys(bytecode.offsets_of("PUSH_EXC_INFO"), Place.HANDLER)
