"""Checks at import what the stable ABI does not cover. It must be imported before the native module."""

import sys
import warnings
from contextlib import nullcontext, suppress

from ._bytecode import body_of


class _Probe(nullcontext[bool]):
    def __enter__(self) -> bool:
        statement = sys._getframe(1)
        return body_of(statement.f_code, statement.f_lasti) is not None


def _recognises_with() -> bool:
    with suppress(AttributeError, LookupError), _Probe() as is_recognised:
        return is_recognised
    return False


if "t" in sys.abiflags:
    raise ImportError("cannot import sluice: it relies on the GIL; use a build of Python without free threading")

if not _recognises_with():
    warnings.warn(
        f"Sluice does not recognise the `with` statement of Python {sys.version.split()[0]}, so it cannot stop a "
        "synchronous block that loses its slots; upgrade Sluice",
        RuntimeWarning,
        stacklevel=1,
    )
