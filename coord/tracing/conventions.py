"""Attributes from OpenTelemetry's semantic conventions for messaging."""

from __future__ import annotations


def messaging(operation: str, queue: str) -> dict[str, str | int | bool]:
    """Return the attributes of a `send` or `process` span. `queue` may be empty."""
    attributes: dict[str, str | int | bool] = {
        "messaging.system.name": "coord",
        "messaging.system": "coord",  # its earlier name, which many backends still expect
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
    }
    if queue:
        attributes["messaging.destination.name"] = queue
    return attributes
