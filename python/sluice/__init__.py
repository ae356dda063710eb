"""Concurrency limits, locks and rate limits across all pods and processes of a Kubernetes cluster.

    with sluice.concurrency("gpu"):
        train()

If a limit has slot names, each holder gets a different one:

    with sluice.concurrency("staging") as slots:
        run_tests(slots.name("staging"))

Without a cluster, `with sluice.embedded({"gpu": 2}):` provides the same limits in-process.
"""

import importlib
import sys

from . import _interpreter as _interpreter
from . import _lost_blocks as _lost_blocks
from . import _shutdown as _shutdown
from ._client import (
    Client,
    Worker,
    alook,
    arate_limit,
    aresume,
    back_off,
    client,
    embedded,
    lock,
    look,
    rate_limit,
    resume,
    spent,
    use,
    worker,
)
from ._errors import (
    AcquireError,
    AcquireTimeout,
    ClientClosed,
    Denied,
    Forbidden,
    IdConflict,
    LimitMissing,
    LockNotHeld,
    NoSlotName,
    NotFree,
    ReleaseFailed,
    SlotsLost,
    SluiceError,
    Unavailable,
)
from ._limits import Grant, Limit, Rate
from ._lock import Lock
from ._lock_manager import Locks
from ._sluice import Request, Slots, __version__, concurrency

if "gevent.monkey" in sys.modules:
    # Import eagerly: under gevent, threads that import a module concurrently can hang.
    importlib.import_module("._gevent", __name__)

__all__ = [
    "AcquireError",
    "AcquireTimeout",
    "Client",
    "ClientClosed",
    "Denied",
    "Forbidden",
    "Grant",
    "IdConflict",
    "Limit",
    "LimitMissing",
    "Lock",
    "LockNotHeld",
    "Locks",
    "NoSlotName",
    "NotFree",
    "Rate",
    "ReleaseFailed",
    "Request",
    "Slots",
    "SlotsLost",
    "SluiceError",
    "Unavailable",
    "Worker",
    "__version__",
    "alook",
    "arate_limit",
    "aresume",
    "back_off",
    "client",
    "concurrency",
    "embedded",
    "lock",
    "look",
    "rate_limit",
    "resume",
    "spent",
    "use",
    "worker",
]
