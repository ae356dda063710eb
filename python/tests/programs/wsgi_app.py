"""A gunicorn application that queries a limit before its workers are forked."""

import os
from collections.abc import Callable, Iterable

import sluice
from intervals import work

sluice.use(sluice.Client(namespace=os.environ["NAMESPACE"], lease=15, timeout=60))
sluice.look("gpu")


def app(_: dict[str, object], start: Callable[[str, list[tuple[str, str]]], object]) -> Iterable[bytes]:
    """Holds a slot, then responds."""
    work("gpu")
    start("200 OK", [("Content-Type", "text/plain")])
    return [b"worked"]
