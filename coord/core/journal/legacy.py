"""Reads stored data: writes to journals in logs below feature level 14, and their digests below
level 8."""

from __future__ import annotations

from typing import Any

from coord.core.base.digests import mix_bytes, mix_plain
from coord.core.tasks.attempts.model_calls import as_billed


def write_digest(crc: int, command: Any) -> int:
    for item in command.items:
        named = (item.task_id, item.fencing_token, item.key, item.state, item.repeatable)
        crc = mix_bytes(mix_plain(crc, named), item.outcome)
    return crc


def without_inputs(command: Any) -> None:
    for item in command.items:
        item.input, item.duration_ms = b"", 0


def without_marks(command: Any) -> None:
    for item in command.items:
        item.marks = ""


def without_charges(command: Any) -> None:
    for item in command.items:
        item.report = None


def without_calls(command: Any) -> None:
    for item in command.items:
        if item.report is not None:
            item.report = item.report._replace(calls=())


def without_requests(command: Any) -> None:
    for item in command.items:
        if item.report is not None:
            item.report = item.report._replace(calls=as_billed(item.report.calls))


def without_paid_uses(command: Any) -> None:
    for item in command.items:
        if item.report is not None:
            item.report = item.report._replace(paid_uses=(), paid_uses_version=0)
