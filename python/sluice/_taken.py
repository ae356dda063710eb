"""The result of `rate_limit()`, which explains why it cannot be used like that of `concurrency()`.

It does not support `with`: the slots are taken by the call, so entering one result repeatedly would limit nothing.
"""

from typing import NoReturn, cast


class Taken:
    """Stands in for `None`, and raises `TypeError` with advice where `None` would raise an obscure one."""

    def __enter__(self, *_: object) -> NoReturn:
        raise TypeError("rate_limit() holds nothing, so it has no block; call it without `with`, before the work")

    __exit__ = __enter__

    def __call__(self, *_: object) -> NoReturn:
        raise TypeError("rate_limit() is not a decorator; call it in the first line of the function")

    def __await__(self, *_: object) -> NoReturn:
        raise TypeError("rate_limit() blocks the event loop; write `await sluice.arate_limit(...)` before the work")

    __aenter__ = __aexit__ = __await__

    def __bool__(self) -> bool:
        return False

    def __repr__(self) -> str:
        return "<sluice: the slots were taken>"


# Typed as `None`, so that type checkers report these mistakes too.
TAKEN = cast(None, Taken())
