"""Bounds of the commands of waits and signals."""

from __future__ import annotations

from typing import Final

from coord.core.base.bounds import (
    MAX_TOKEN,
    Check,
    check_bytes,
    check_range,
    check_utf8_size,
    invalid,
    validate_name,
)
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.waits.commands import SignalTask, WaitTask


def _wait(command: WaitTask, level: int) -> Rejected | None:
    if command.journal_length is None and not command.key:
        return invalid("key", "key must not be empty")
    if command.journal_length is not None and (command.key or command.timeout_ms == 0):
        return invalid("journal_length", "journal_length needs an empty key and a timeout above 0")
    if not command.names and not command.timeout_ms:
        return invalid("names", "a wait needs the name of a signal, or a time")
    return (
        validate_name("task_id", command.task_id)
        or check_range("fencing_token", command.fencing_token, 0, MAX_TOKEN)
        or check_utf8_size("key", command.key, LIMITS.max_journal_key_bytes)
        or check_range("timeout_ms", command.timeout_ms or 0, 0, LIMITS.max_duration_ms)
        or _names(command.names)
    )


def _names(names: tuple[str, ...]) -> Rejected | None:
    if len(names) > LIMITS.max_waited_signals:
        return invalid("names", f"a wait names at most {LIMITS.max_waited_signals} signals")
    for name in names:
        refused = validate_name("names", name)
        if refused is not None:
            return refused
    return None


def _signal(command: SignalTask, level: int) -> Rejected | None:
    if not command.signal_id:
        return invalid("signal_id", "signal_id must not be empty: it tells a repeat from a new one")
    return (
        validate_name("task_id", command.task_id)
        or validate_name("name", command.name)
        or check_utf8_size("signal_id", command.signal_id, LIMITS.max_journal_key_bytes)
        or check_bytes("value", command.value, LIMITS.max_payload_bytes)
    )


BOUNDS: Final[dict[type, Check]] = {WaitTask: _wait, SignalTask: _signal}
