"""Requests and locks as decorators: the slots cover the callable's work, or `TypeError` is raised.

A synchronous callable that returns a coroutine is rejected, not covered. That is only known after the call, which needs
the slots, and waiting for them would block the event loop whose tasks have to release them.
"""

import concurrent.futures
import functools
import inspect
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Generator, Iterator
from contextlib import AbstractContextManager, _GeneratorContextManagerBase
from types import CoroutineType, FunctionType, GeneratorType, MethodType
from typing import Any

from ._sluice import LockBase, Request, _warn

_NOT_STARTED = (Coroutine, Generator, AsyncGenerator, _GeneratorContextManagerBase)
"""Results whose code runs only after the call has returned."""
_POSSIBLY_UNFINISHED = (Awaitable, concurrent.futures.Future, map, filter)
"""Results that may represent unfinished work."""
_CACHE_FUNCTIONS = ("cache_clear", "cache_info", "cache_parameters")
"""The attributes of `functools.lru_cache` and its imitations, which never call the cached function."""
_WRAPPERS_MAX = 100
"""The number of nested wrappers that are inspected. `__wrapped__` can form a cycle."""


def decorate(request: Request | LockBase, function: Any) -> Any:
    """Returns a callable that holds the request's slots while `function` runs."""
    if isinstance(function, staticmethod | classmethod):
        return type(function)(decorate(request, function.__func__))
    if not _calls(function, inspect.iscoroutinefunction):
        return decorate_sync(lambda: request, function)

    async def run(*args: Any, **kwargs: Any) -> Any:
        async with request:
            result = await function(*args, **kwargs)
        return _finished(function, result)

    return _wrap(run, function)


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

    def run(*args: Any, **kwargs: Any) -> Any:
        with block():
            result = function(*args, **kwargs)
        return _finished(function, result)

    return _wrap(run, function)


class _Uncovered(functools.partial[Any]):
    """A copied attribute that warns when it is called. As a `partial`, it retains its signature and can be awaited."""

    _warning: str

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        _warn(self._warning)
        return super().__call__(*args, **kwargs)


def _wrap(wrapper: Any, function: Any) -> Any:
    """Like `functools.update_wrapper`, but warns about attributes that may run `function` without the wrapper.

    Ray's `remote` is such an attribute. Nothing distinguishes it from a harmless one, so none is removed.
    """
    functools.update_wrapper(wrapper, function)
    for owner in _callable_objects(function):
        for name, value in list(getattr(owner, "__dict__", {}).items()):
            if name.startswith("_") or name in _CACHE_FUNCTIONS or vars(wrapper).get(name) is not value:
                continue
            warning = (
                f"the limit does not cover calls of {_name(function)}.{name}(), an attribute of the decorated "
                f"{type(owner).__name__} object; put Sluice's decorator directly above `def`, or use `with` inside it"
            )
            # `isinstance` would evaluate a lazy proxy.
            if issubclass(type(value), FunctionType | MethodType | functools.partial):
                uncovered = _Uncovered(value)
                functools.update_wrapper(uncovered, value)
                uncovered._warning = warning
                setattr(wrapper, name, uncovered)
            elif callable(value) and _refers_to(value, owner):
                # A substitute for an arbitrary object would lack its type and operators.
                _warn(warning)
    return wrapper


def _callable_objects(function: Any) -> Iterator[Any]:
    """Yields `function` and the callables that it wraps, except for functions, methods and classes."""
    for _ in range(_WRAPPERS_MAX):
        if not isinstance(function, FunctionType | MethodType | type):
            yield function
        function = _wrapped(function)
        if function is None:
            return


def _wrapped(function: Any) -> Any:
    return getattr(function, "__dict__", {}).get("__wrapped__")


def _refers_to(value: object, owner: object) -> bool:
    """Returns whether an attribute of `value` is `owner`, or the function that `owner` wraps."""
    attributes = getattr(value, "__dict__", {}).values()
    return any(found is owner or found is _wrapped(owner) for found in attributes if found is not None)


def _calls(function: Any, is_kind: Callable[[Any], bool]) -> bool:
    """Returns whether calling `function` directly calls a function of this kind.

    `__wrapped__` is not followed, because a wrapper may run a coroutine or a generator to completion.
    """
    while isinstance(function, functools.partial) and not is_kind(function):
        function = function.func
    return is_kind(function) or (callable(function) and is_kind(type(function).__call__))


def _finished[T](function: Any, result: T) -> T:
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
