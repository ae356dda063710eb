"""Child processes with log files, and waits with deadlines."""

import os
import signal
import socket
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

DEADLINE_SECONDS = 240
"""The limit of every wait. The tools take a long time to start on a busy machine."""


def wait_for[T](description: str, condition: Callable[[], T | None]) -> T:
    """Polls until the condition returns a true value, and returns that value."""
    deadline = time.monotonic() + DEADLINE_SECONDS
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {description}"
        time.sleep(1)
    return result


def free_port() -> int:
    """Returns an unused port of 127.0.0.1."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


class Process:
    """A process group whose output goes to a file."""

    def __init__(self, command: list[str], environment: dict[str, str], log: Path) -> None:
        self._log = log
        with log.open("w") as output:
            self._child = subprocess.Popen(
                command,
                env=environment,
                cwd=log.parent,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )

    @property
    def output(self) -> str:
        """The output so far."""
        return self._log.read_text(errors="replace")

    def wait_until[T](self, description: str, condition: Callable[[], T | None]) -> T:
        """Like `wait_for`, but fails as soon as the process has exited."""

        def check() -> T | None:
            has_exited = self._child.poll() is not None
            result = condition()
            assert result or not has_exited, f"exited before {description}; see {self._log}:\n{self.output[-3000:]}"
            return result

        return wait_for(f"{description}; see {self._log}", check)

    def wait_for_output(self, text: str) -> None:
        """Waits until the output contains `text`."""
        self.wait_until(repr(text), lambda: text in self.output)

    def finish(self, *, succeeds: bool = True) -> str:
        """Waits for the process to exit, checks its exit code, and returns its output."""
        code = self._child.wait(DEADLINE_SECONDS)
        assert (code == 0) == succeeds, f"exit code {code}; see {self._log}:\n{self.output[-3000:]}"
        return self.output

    def terminate(self) -> None:
        """Sends SIGTERM to the process alone, as the kubelet does."""
        self._child.terminate()

    def wait_for_exit(self) -> None:
        """Waits for the process to exit, with any code."""
        self._child.wait(DEADLINE_SECONDS)

    def stop(self) -> None:
        """Interrupts the process, and then kills what remains of its group."""
        self._child.send_signal(signal.SIGINT)
        with suppress(subprocess.TimeoutExpired):
            self._child.wait(10)
        with suppress(ProcessLookupError):
            os.killpg(self._child.pid, signal.SIGKILL)
        self._child.wait()
