"""The Celery tasks from docs/python.md. The broker is a directory, and the worker enqueues its tasks."""

import json
import os
import uuid
from pathlib import Path
from typing import Any

from celery import Celery
from celery.signals import worker_process_shutdown, worker_ready
from kombu.transport import filesystem

import sluice
from intervals import work

JOBS = 12


class AtomicChannel(filesystem.Channel):
    """Writes messages atomically by renaming, because a worker exits if it reads a partial message."""

    def _put(self, queue: str, payload: dict[str, Any], **_: Any) -> None:  # type: ignore[override]
        part = Path(f"{uuid.uuid4()}.part")
        part.write_text(json.dumps(payload))
        part.rename(f"{part.stem}.{queue}.msg")


filesystem.Transport.Channel = AtomicChannel
sluice.use(sluice.Client(namespace=os.environ["NAMESPACE"], lease=15))
sluice.look("gpu")
app = Celery("tasks", broker="filesystem://")
app.conf.broker_transport_options = {"data_folder_in": ".", "data_folder_out": ".", "polling_interval": 0.1}


@app.task(bind=True, max_retries=None)
def job(self: Any) -> None:
    """Retries later if the slot is in use."""
    try:
        work("gpu", wait=False)
    except sluice.NotFree:
        raise self.retry(countdown=1) from None


@worker_ready.connect
def send(**_: Any) -> None:
    """Enqueues all jobs."""
    for _number in range(JOBS):
        job.delay()


@worker_process_shutdown.connect
def close(**_: Any) -> None:
    """Closes the client explicitly, because prefork pool children exit through `os._exit`."""
    sluice.client().close()
