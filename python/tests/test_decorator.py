"""The decorator covers the work of any kind of callable, or raises `TypeError`."""

import asyncio
import functools
import inspect
import warnings
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import Future
from contextlib import asynccontextmanager, contextmanager
from typing import Any

import pytest

import sluice
from conftest import wait_for_usage


@pytest.fixture(params=["request", "lock", "worker"])
def limit(request: pytest.FixtureRequest) -> Iterator[Any]:
    """A decorator that holds the lock `one`."""
    with sluice.embedded({"disk:*": 1}, ["one"]) as client:
        yield {
            "request": sluice.concurrency(lock="one"),
            "lock": sluice.lock("one"),
            "worker": sluice.worker("a").concurrency("disk", lock="one"),
        }[request.param]
        wait_for_usage(client, "one", 0, 0)


def is_held(*_: object) -> bool:
    return sluice.lock("one").locked()


async def is_held_later(*_: object) -> bool:
    await asyncio.sleep(0)
    return is_held()


class Fetcher:
    __call__ = is_held_later


def generator(*_: object) -> Iterator[bool]:
    yield is_held()


async def async_generator() -> AsyncIterator[bool]:
    yield is_held()


class Streamer:
    __call__ = generator


def logged(function: Callable[[], Any]) -> Callable[[], Any]:
    return functools.wraps(function)(lambda: function())


def test_asynchronous_callables_are_covered(limit: Any) -> None:
    class Api:
        method = limit(is_held_later)
        static = limit(staticmethod(is_held_later))
        of_class = limit(classmethod(is_held_later))

    callables = (Fetcher(), Fetcher().__call__, functools.partial(Fetcher()), functools.partial(is_held_later))
    for function in (*map(limit, callables), Api().method, Api().static, Api.static, Api.of_class):
        assert asyncio.run(function())


def test_synchronous_callables_are_covered(limit: Any) -> None:
    class Api:
        static = limit(staticmethod(lambda: is_held()))
        of_class = limit(classmethod(is_held))

    # These wrap a coroutine function and a generator function, but run them to completion.
    blocking = functools.wraps(is_held_later)(lambda: asyncio.run(is_held_later()))
    eager = functools.wraps(generator)(lambda: all(generator()))
    for function in (Api().static, Api.of_class, limit(blocking), limit(eager)):
        assert function() is True


def test_generators_and_other_objects_are_rejected_when_decorated(limit: Any) -> None:
    lazy = (generator, async_generator, Streamer(), staticmethod(generator), functools.partial(generator))
    for function in (*lazy, property(is_held), "db"):
        with pytest.raises(TypeError, match="cannot limit"):
            limit(function)


def test_deferred_work_is_rejected_when_called(limit: Any) -> None:
    async def returns_a_coroutine() -> Any:
        return is_held_later()

    wrapped = (logged(is_held_later), logged(generator), logged(async_generator))
    for function in (
        *wrapped,
        lambda: is_held_later(),
        contextmanager(generator),
        asynccontextmanager(async_generator),
    ):
        with pytest.raises(TypeError, match="after the slots are released"):
            limit(function)()
    with pytest.raises(TypeError, match="after the slots are released"):
        asyncio.run(limit(returns_a_coroutine)())


def test_possibly_unfinished_result_warns(limit: Any) -> None:
    result: object
    for result in (Future(), (row for row in "ab"), map(str, "ab")):
        with pytest.warns(RuntimeWarning, match="may not cover") as warned:
            assert limit(lambda value: value)(result) is result
        assert warned[0].filename == __file__


class Remote:
    """Imitates the result of `@ray.remote`, and the other ways in which an instance attribute can run a function."""

    def __init__(self, function: Callable[..., bool]) -> None:
        functools.update_wrapper(self, function)
        self._function = function
        self.retries = 3

        async def awaitable(*args: object) -> bool:
            return function(*args)

        self.remote: Callable[..., bool] = lambda *args: function(*args)
        self.method = self.__call__
        self.partial = functools.partial(function)
        self.function = function
        self.awaitable = awaitable

    def __call__(self, *args: object) -> bool:
        return self._function(*args)


class AsyncRemote(Remote):
    __call__ = is_held_later  # type: ignore[assignment]

    def __init__(self, function: Callable[..., bool]) -> None:
        super().__init__(function)
        self.method = super().__call__


@pytest.mark.parametrize("name", ["remote", "method", "partial", "function"])
def test_attribute_that_bypasses_the_limit_warns_when_called(limit: Any, name: str) -> None:
    remote = Remote(is_held)
    for decorated in (limit(remote), limit(AsyncRemote(is_held)), limit(logged(remote)), limit(limit(remote))):
        with pytest.warns(RuntimeWarning, match=rf"does not cover calls of is_held\.{name}\(\)") as warned:
            assert getattr(decorated, name)("argument") is False
        assert [warning.filename for warning in warned] == [__file__]


def test_asynchronous_attribute_warns_and_stays_a_coroutine_function(limit: Any) -> None:
    awaitable = limit(Remote(is_held)).awaitable
    assert inspect.iscoroutinefunction(awaitable)
    with pytest.warns(RuntimeWarning, match="does not cover"):
        assert asyncio.run(awaitable()) is False


def test_object_that_bypasses_the_limit_warns_when_decorated(limit: Any) -> None:
    remote: Any = Remote(is_held)
    for target in (remote, is_held):
        remote.local = Remote(target)
        with pytest.warns(RuntimeWarning, match=r"does not cover calls of is_held\.local\(\)"):
            assert limit(remote).local is remote.local


def test_correct_uses_of_attributes_do_not_warn(limit: Any) -> None:
    def function() -> bool:
        return is_held()

    remote: Any = Remote(is_held)
    remote.fetcher, remote.error = Fetcher(), ValueError
    vars(function)["describe"] = logged

    with warnings.catch_warnings():
        warnings.simplefilter("error")
        assert Remote(limit(is_held)).remote() is True

        decorated = limit(remote)
        assert decorated() is True
        assert (decorated.retries, decorated.fetcher, decorated.error) == (3, remote.fetcher, ValueError)
        assert decorated.__wrapped__ is remote
        assert remote.remote() is False

        assert limit(function).describe is logged
        assert limit(function).__wrapped__ is function
        assert limit(functools.lru_cache(maxsize=7)(function)).cache_parameters()["maxsize"] == 7
