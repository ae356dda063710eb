"""Requests and locks as decorators: the slots cover the callable's work, or `TypeError` is raised.

A synchronous callable that returns a coroutine is rejected, not covered. That is only known after the call, which needs
the slots, and waiting for them would block the event loop whose tasks have to release them.
"""

from __future__ import annotations

import concurrent.futures
import functools
import inspect
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Generator
from contextlib import AbstractContextManager, _GeneratorContextManagerBase
from types import CoroutineType, GeneratorType
from typing import Any, TypeVar

from ._sluice import LockBase, Request, _warn

T = TypeVar("T")

_NOT_STARTED = (Coroutine, Generator, AsyncGenerator, _GeneratorContextManagerBase)
"""Results whose code runs only after the call has returned."""
_POSSIBLY_UNFINISHED = (Awaitable, concurrent.futures.Future, map, filter)
"""Results that may represent unfinished work."""


def decorate(request: Request | LockBase, function: Any) -> Any:
    """Returns a callable that holds the request's slots while `function` runs."""
    if isinstance(function, staticmethod | classmethod):
        return type(function)(decorate(request, function.__func__))
    if not _calls(function, inspect.iscoroutinefunction):
        return decorate_sync(lambda: request, function)

    @functools.wraps(function)
    async def run(*args: Any, **kwargs: Any) -> Any:
        async with request:
            result = await function(*args, **kwargs)
        return _finished(function, result)

    return run


def decorate_sync(block: Callable[[], AbstractContextManager[Any]], function: Any) -> Any:
    """Returns a callable that runs the synchronous `function` inside `with block():`."""
    if isinstance(function, staticmethod | classmethod):
        return type(function)(decorate_sync(block, function.__func__))
    if not callable(function):
        raise TypeError(f"cannot limit {function!r}: it is not callable; put the decorator directly above `def`")
    if _calls(function, inspect.isgeneratorfunction) or _calls(function, inspect.isasyncgenfunction):
        raise TypeError(f"cannot limit {_name(function)}: it is a generator, which runs later; use `with` inside it")
    if _calls(function, inspect.iscoroutinefunction):
        raise TypeError(f"cannot limit {_name(function)}: it is asynchronous; use the asyncio variant of this call")

    @functools.wraps(function)
    def run(*args: Any, **kwargs: Any) -> Any:
        with block():
            result = function(*args, **kwargs)
        return _finished(function, result)

    return run


def _calls(function: Any, is_kind: Callable[[Any], bool]) -> bool:
    """Returns whether calling `function` directly calls a function of this kind.

    `__wrapped__` is not followed, because a wrapper may run a coroutine or a generator to completion.
    """
    while isinstance(function, functools.partial) and not is_kind(function):
        function = function.func
    return is_kind(function) or (callable(function) and is_kind(type(function).__call__))


def _finished(function: Any, result: T) -> T:
    """Returns the result of a call, unless its work would run after the release."""
    if not isinstance(result, (*_NOT_STARTED, *_POSSIBLY_UNFINISHED)):
        return result
    returned = f"it returned an object of type {type(result).__name__}"
    is_expression = isinstance(result, GeneratorType) and result.gi_code.co_name == "<genexpr>"
    if is_expression or not isinstance(result, _NOT_STARTED):
        _warn(f"the limit may not cover {_name(function)}: {returned}; use `with` around the code that consumes it")
        return result
    if isinstance(result, CoroutineType):
        result.close()  # avoids a second, misleading warning that it was never awaited
    raise TypeError(
        f"cannot limit {_name(function)}: {returned}, which would run after the slots are released; "
        "put the decorator directly above `async def`, or use `with` or `async with` inside the function"
    )


def _name(function: Any) -> str:
    return str(getattr(function, "__qualname__", type(function).__qualname__))
