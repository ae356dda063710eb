"""Emits the SDK's log records to the logger `sluice`."""

from __future__ import annotations

import logging

LOGGER = logging.getLogger("sluice")


def tell(level: int, text: str, fields: dict[str, str]) -> None:
    """Logs a record such as `acquired gpu=1 (claim=claim-x, waited_seconds=0.25)`.

    The record's `sluice` attribute contains the fields.
    """
    shown = [text, fields.get("request", "")]
    more = ", ".join(f"{name}={value}" for name, value in fields.items() if name not in ("request", "id", "follows"))
    if more:
        shown.append(f"({more})")
    LOGGER.log(level, "%s", " ".join(filter(None, shown)), extra={"sluice": fields})
