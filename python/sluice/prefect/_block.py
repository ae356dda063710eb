"""`contextlib.contextmanager` for blocks that hold slots: signal-safe, and checked when used as a decorator."""

import contextlib
import functools
import traceback as tracebacks
from collections.abc import Callable, Generator
from types import TracebackType
from typing import Any, cast

from sluice import Slots
from sluice._decorator import decorate_sync
from sluice._sluice import Guard


class _Aborted(BaseException):
    """Ends a block's generator. Unlike `close()`, this cannot be mistaken for garbage collection."""


class Block[T](Guard):
    """A single-use context manager that runs a generator."""

    def __init__(self, start: Callable[[], Generator[T]]) -> None:
        self._start = start
        self._generator = generator = start()
        self._manager = contextlib.contextmanager(lambda: generator)()

    def __enter__(self) -> T:
        return self._manager.__enter__()

    def _exit(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> bool | None:
        return self._manager.__exit__(kind, error, traceback)

    def _abort(self) -> None:
        with contextlib.suppress(_Aborted):
            self._generator.throw(_Aborted())

    def __call__[F: Callable[..., Any]](self, function: F) -> F:
        return cast(F, decorate_sync(lambda: Block(self._start), function))


def warn_if_collected(slots: Slots, error: GeneratorExit) -> None:
    """Releases with a warning if the garbage collector raised `error`, and so no application frame saw it."""
    modules = (frame.f_globals.get("__name__", "") for frame, _ in tracebacks.walk_tb(error.__traceback__))
    if all(module.startswith("sluice.") for module in modules):
        slots._abandon("its context manager was garbage-collected while it was entered; use `with`")


def guarded[**P, T](function: Callable[P, Generator[T]]) -> Callable[P, Block[T]]:
    """Turns a generator function into a function that returns a `Block`."""

    @functools.wraps(function)
    def create(*args: P.args, **kwargs: P.kwargs) -> Block[T]:
        return Block(functools.partial(function, *args, **kwargs))

    return create
