"""Emits the SDK's log records to the logger `sluice`."""

import logging

LOGGER = logging.getLogger("sluice")


def emit(level: int, text: str, fields: dict[str, str]) -> None:
    """Logs a record such as `acquired gpu=1 (claim=claim-x, waited_seconds=0.25)`.

    The record's `sluice` attribute contains the fields.
    """
    parts = [text, fields.get("request", "")]
    details = ", ".join(f"{name}={value}" for name, value in fields.items() if name not in ("request", "id", "follows"))
    if details:
        parts.append(f"({details})")
    LOGGER.log(level, "%s", " ".join(filter(None, parts)), extra={"sluice": fields})
