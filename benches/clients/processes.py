"""The child processes of the benchmarks: workers, kubectl and servers."""

import subprocess
import time
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from typing import Any, NamedTuple

EXIT_SECONDS = 20


class Result(NamedTuple):
    """A worker's report of one command. Times are seconds since the Unix epoch."""

    started: float
    finished: float
    operations: float


class Worker:
    """A process that executes the commands of `worker.py`."""

    def __init__(self, command: list[str], stack: ExitStack, environment: Mapping[str, str] | None = None) -> None:
        self.process = start(command, stack, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=1, env=environment)
        assert self.process.stdin
        assert self.process.stdout
        self._commands, self._results = self.process.stdin, self.process.stdout

    def send(self, *words: object) -> None:
        print(*words, file=self._commands)

    def result(self) -> Result:
        """Returns the result of the oldest outstanding command."""
        line = self._results.readline()
        if not line:
            raise RuntimeError("the worker has exited")
        return Result(*map(float, line.split()))

    def duration(self, *words: object) -> float:
        """Executes a command, and returns its seconds per operation."""
        self.send(*words)
        started, finished, operations = self.result()
        return (finished - started) / operations

    def close(self) -> None:
        """Lets the worker release its pooled claims and exit."""
        self._commands.close()
        self.process.wait(EXIT_SECONDS)


def start(command: list[str], stack: ExitStack, **options: Any) -> subprocess.Popen[str]:
    """Starts a process that is stopped when the stack closes."""
    process = subprocess.Popen(command, text=True, **options)

    def stop() -> None:
        process.terminate()
        with suppress(subprocess.TimeoutExpired):
            process.wait(EXIT_SECONDS)
        process.kill()

    stack.callback(stop)
    return process


def cpu_seconds(process: subprocess.Popen[str]) -> float:
    """Returns a process's CPU time, more precisely than the 10 ms of `/proc/PID/stat`."""
    # The ID that `clock_getcpuclockid` returns on Linux. Python does not expose that function.
    return time.clock_gettime(~process.pid << 3 | 2)


def kubectl(*arguments: str, text: str = "") -> str:
    return subprocess.run(["kubectl", *arguments], input=text, text=True, check=True, stdout=subprocess.PIPE).stdout
