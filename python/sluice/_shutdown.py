"""Exit and fork hooks: held and pooled slots are released at exit, and a forked child starts without connections."""

import atexit
import os
import sys
import threading

from . import _embedded, _sluice

CLOSE_TIMEOUT = 10.0
"""How long process exit waits for the API server, in seconds."""

EXIT_PRIORITY = -100
"""The priority of a `multiprocessing` finalizer that runs after the process has joined its own children."""


class _Closer(threading.Thread):
    """Closes all clients when the other non-daemon threads have finished. The process waits for it before it exits."""

    def run(self) -> None:
        while threads := _working_threads():
            for thread in threads:
                thread.join()
        _sluice._close_all(CLOSE_TIMEOUT)


def _working_threads() -> list[threading.Thread]:
    """Returns the application's threads that the main thread waits for at exit."""
    main = threading.main_thread()
    others = (it for it in threading.enumerate() if it is not main and not isinstance(it, _Closer))
    return [thread for thread in others if not thread.daemon and thread.is_alive()]


def _close_after_threads() -> None:
    """Closes all clients of a `multiprocessing` child, which may run its finalizers before it joins its threads."""
    if not _working_threads():
        _sluice._close_all(CLOSE_TIMEOUT)
    elif not any(isinstance(thread, _Closer) for thread in threading.enumerate()):
        # Joining here would deadlock: executors stop their idle threads only after the finalizers.
        _Closer(name="sluice-exit", daemon=False).start()


def before_connect(is_default: bool) -> None:
    """Prepares this process to connect to a cluster. `is_default` is set for the implicit default client."""
    _embedded.check(is_default)
    # A `multiprocessing` child exits without running `atexit` handlers.
    util = sys.modules.get("multiprocessing.util")
    process = sys.modules.get("multiprocessing.process")
    if util and process and process.parent_process() is not None:
        util.Finalize(None, _close_after_threads, exitpriority=EXIT_PRIORITY)
        # The finalizers may have run already.
        if util.is_exiting() and _working_threads():
            _close_after_threads()


atexit.register(_sluice._close_all, CLOSE_TIMEOUT)
os.register_at_fork(after_in_child=_sluice._after_fork)
