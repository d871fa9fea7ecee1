"""Journals: requests to commands, replies to responses."""

from __future__ import annotations

from typing import Final

from google.protobuf.message import Message

from coord.core.base.levels import (
    CHANGED_REPLAY_LEVEL,
    DEEP_RETRIES_LEVEL,
    FORK_LEVEL,
    JOURNALS_LEVEL,
    SEALING_LEVEL,
)
from coord.core.base.limits import LIMITS
from coord.core.base.values import size_of
from coord.core.children.retrying import ChildRetried, RetryChild
from coord.core.journal.commands import JournalItem, JournalWritten, WriteJournal
from coord.core.journal.forking import ForkTask
from coord.core.journal.inputs import NO_SPACE
from coord.core.journal.queries import entry_of
from coord.core.journal.resolving import ResolveTask
from coord.core.journal.sealing import ENTRIES_AT_ONCE, SealJournals
from coord.core.journal.state import EntryState
from coord.core.tasks.errors import task_not_found
from coord.core.tasks.holding import stopped_by
from coord.core.tasks.lifecycle.admitting import Submitted
from coord.core.tasks.records import serial_of
from coord.node.codec.compressed import Compressible
from coord.node.codec.errors import UnreadableValueError
from coord.node.codec.lookup import Lookup, header_only
from coord.node.codec.row import Counted, Kind, row_of
from coord.node.codec.scheduling import charges_in
from coord.node.codec.tasks.commands import item_error
from coord.node.codec.tasks.journal_entries import entry_message
from coord.node.codec.tasks.traces import trace_in
from coord.pb import journal_pb2 as pb

_MAX_OUTCOMES_BYTES: Final = 2_097_152  # in one response; the first one always fits


class JournalKind(Kind):
    """The commands about journals."""

    WRITE_JOURNAL = 100
    FORK_TASK = 172
    RESOLVE_TASK = 173
    RETRY_CHILD = 174
    SEAL_JOURNALS = 101


def _fork(m: pb.ForkTaskRequest) -> ForkTask:
    payload = m.payload if m.HasField("payload") else None
    return ForkTask(m.task_id, m.after, payload, m.idempotency_key, trace_in(m.trace))


def _write(m: pb.WriteJournalRequest) -> WriteJournal:
    item_of = JournalItem
    return WriteJournal(
        [
            item_of(
                item.task_id,
                item.fencing_token,
                item.key,
                item.state,
                item.outcome,
                item.repeatable,
                charges_in(item.charges) if item.HasField("charges") else None,
                item.input,
                item.duration_ms,
                item.marks,
            )
            for item in m.items
        ]
    )


def _written(command: WriteJournal, reply: JournalWritten, lookup: Lookup) -> Message:
    message = pb.WriteJournalResponse()
    add, room = message.results.add, _MAX_OUTCOMES_BYTES
    for item, (number, known, rejected) in zip(command.items, reply.items, strict=True):
        if rejected is not None:
            add(error=item_error(rejected))
        elif not known and not (item.duration_ms and _lost_its_input(item, number, lookup)):
            add()
        else:
            entry = entry_of(lookup.state, serial_of(item.task_id), number)
            if entry is None:  # the request was repeated long after it
                add(error=item_error(task_not_found(item.task_id)))
                continue
            size = size_of(entry.outcome) + size_of(entry.input)
            fits = size <= room or room == _MAX_OUTCOMES_BYTES
            try:
                add(known=entry_message(number, entry, lookup.read, omit_outcome=not fits))
            except UnreadableValueError:  # only this item's writer gets the error, when it reads it
                add(known=entry_message(number, entry, lookup.read, omit_outcome=True))
            room -= size if fits else 0
    tables = lookup.state.task_tables
    if tables.family.controls.pauses.size or tables.family.controls.orphans.rows.size:
        for item, result in zip(command.items, message.results, strict=True):
            if not result.HasField("error"):
                result.paused = stopped_by(tables, serial_of(item.task_id)) > 0
    return message


def _lost_its_input(item: JournalItem, number: int, lookup: Lookup) -> bool:
    """The worker must learn of this, or its next inputs would build on the missing one."""
    entry = entry_of(lookup.state, serial_of(item.task_id), number)
    if entry is None or entry.input != NO_SPACE:
        return False
    return entry.key == item.key and entry.state != EntryState.BEGUN


def _forked(command: ForkTask, reply: Submitted, lookup: Lookup) -> Message:
    ((task_id, revision, existed),) = reply.tasks
    return pb.ForkTaskResponse(task_id=task_id, revision=revision, existed=existed)


ROWS: Final = (
    row_of(JournalKind.FORK_TASK, ForkTask, _fork, _forked, level=FORK_LEVEL),
    row_of(
        JournalKind.RESOLVE_TASK,
        ResolveTask,
        level=CHANGED_REPLAY_LEVEL,
        counted=(
            Counted("discard", LIMITS.max_journal_entries),
            Counted("signals", LIMITS.max_journal_entries),
        ),
    ),
    row_of(JournalKind.RETRY_CHILD, RetryChild, reply=ChildRetried, level=DEEP_RETRIES_LEVEL),
    row_of(
        JournalKind.SEAL_JOURNALS,
        SealJournals,
        request=pb.SealJournalsRequest,
        encode=header_only(pb.WriteJournalResponse),
        level=SEALING_LEVEL,
        counted=(Counted("serials", ENTRIES_AT_ONCE),),
    ),
    row_of(
        JournalKind.WRITE_JOURNAL,
        WriteJournal,
        _write,
        _written,
        level=JOURNALS_LEVEL,
        counted=(Counted("items", LIMITS.max_batch_items),),
        compressible=Compressible("items", "outcome"),
    ),
)
