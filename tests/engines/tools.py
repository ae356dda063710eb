"""Runs the commands of a workflow engine, isolated from the user's configuration and without telemetry."""

import os
from pathlib import Path

from processes import Process

NO_TELEMETRY = {
    "DO_NOT_TRACK": "1",
    "SCARF_ANALYTICS": "false",
    "OTEL_SDK_DISABLED": "true",
    "AIRFLOW__USAGE_DATA_COLLECTION__ENABLED": "false",
    "DAGSTER_DISABLE_TELEMETRY": "1",
    "PREFECT_SERVER_ANALYTICS_ENABLED": "false",
    "PREFECT_CLOUD_ENABLE_ORCHESTRATION_TELEMETRY": "false",
    "PREFECT_TELEMETRY_ENABLE_RESOURCE_METRICS": "false",
    "PREFECT_CLIENT_SERVER_VERSION_CHECK_ENABLED": "false",
}


class Tool:
    """A tool's virtual environment, with a home directory. Leaving the `with` block stops its processes."""

    def __init__(self, name: str, home: Path) -> None:
        self.home = home
        self._bin = Path(os.environ["SLUICE_ENGINES"], name, "bin")
        self._processes: list[Process] = []
        # Nothing is inherited, so that the tool can reach no other cluster or account.
        self.environment = {
            **NO_TELEMETRY,
            "PATH": f"{self._bin}:{os.defpath}",
            "HOME": str(home),
            f"{name.upper()}_HOME": str(home),
            "KUBECONFIG": str(home / "kubeconfig"),
            "PYTHONUNBUFFERED": "1",
            "NO_COLOR": "1",
        }

    def __enter__(self) -> Tool:
        return self

    def __exit__(self, *_: object) -> None:
        for process in reversed(self._processes):
            process.stop()

    def start(self, program: str, *arguments: str) -> Process:
        """Starts a program of the virtual environment in the home directory."""
        log = self.home / f"{len(self._processes)}-{program}.log"
        self._processes.append(Process([str(self._bin / program), *arguments], self.environment, log))
        return self._processes[-1]

    def run(self, program: str, *arguments: str) -> str:
        """Runs a program that must succeed, and returns its output."""
        return self.start(program, *arguments).finish()
