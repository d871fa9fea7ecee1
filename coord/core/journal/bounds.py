"""Bounds of the command of journals."""

from __future__ import annotations

from typing import Final

from coord.core.base.bounds import (
    MAX_TOKEN,
    Check,
    check_bytes,
    check_items,
    check_range,
    check_utf8_size,
    invalid,
    validate_name,
)
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.journal.commands import EntryState, ForkTask, JournalItem, WriteJournal
from coord.core.tasks.bounds import check_report

_WRITTEN: Final = (EntryState.STEP, EntryState.BEGUN, EntryState.DONE, EntryState.NOT_DONE)
_STATES: Final = frozenset(int(state) for state in _WRITTEN)
_STATE_NAMES: Final = ", ".join(state.name for state in _WRITTEN)
_WITH_OUTCOME: Final = frozenset({int(EntryState.STEP), int(EntryState.DONE)})


def _item(item: JournalItem) -> Rejected | None:
    if item.state not in _STATES:
        return invalid("state", f"state must be one of {_STATE_NAMES}")
    if not item.key:
        return invalid("key", "key must not be empty")
    if item.outcome and item.state not in _WITH_OUTCOME:
        return invalid("outcome", "only a step and an effect that is done have an outcome")
    return (
        validate_name("task_id", item.task_id)
        or check_range("fencing_token", item.fencing_token, 0, MAX_TOKEN)
        or check_utf8_size("key", item.key, LIMITS.max_journal_key_bytes)
        or check_bytes("outcome", item.outcome, LIMITS.max_payload_bytes)
        or (None if item.report is None else check_report(item.report))
    )


def _write(command: WriteJournal, level: int) -> Rejected | None:
    return check_items("items", command.items, _item)


def _fork(command: ForkTask, level: int) -> Rejected | None:
    return (
        validate_name("task_id", command.task_id)
        or check_range("after", command.after, 0, MAX_TOKEN)
        or check_bytes("payload", command.payload or b"", LIMITS.max_payload_bytes)
        or validate_name("idempotency_key", command.idempotency_key, empty_allowed=True)
    )


BOUNDS: Final[dict[type, Check]] = {WriteJournal: _write, ForkTask: _fork}
