"""Keeps the children and tests of a process with embedded limits from accidentally acquiring slots on a cluster.

A forked child inherits its parent's client, which rejects it. Any other child is detected through the environment.
"""

import os
from collections.abc import Callable

from . import _sluice
from ._errors import ClientClosed

PARENT = "SLUICE_EMBEDDED_IN"
"""The environment variable that gives child processes the ID of the process with embedded limits."""

_guards: list[Callable[[], None]] = []
# The value of that variable while the application has not set a client.
_default_parent = os.environ.get(PARENT)


def update_environment(client: _sluice.Client | None) -> None:
    """Updates the environment so that future children know whether the default client is embedded."""
    value = _default_parent
    if client and not client._is_default:
        value = str(os.getpid()) if client.is_embedded else None
    if value is None:
        os.environ.pop(PARENT, None)
    else:
        os.environ[PARENT] = value


def forbid(guard: Callable[[], None]) -> None:
    """Prevents this process and its children from connecting to a cluster. `guard` raises the error."""
    global _default_parent
    _guards.append(guard)
    _default_parent = str(os.getpid())
    update_environment(None)


def check(is_default: bool) -> None:
    """Raises if this process must not connect to a cluster. In a child process, an explicit client may connect."""
    for guard in _guards:
        guard()
    if is_default and (parent := os.environ.get(PARENT)):
        raise ClientClosed(
            f"this application's limits are embedded in its parent process {parent}; "
            "create new limits here with sluice.embedded(), or select a cluster with sluice.use(sluice.Client())"
        )
