"""Reads of journals."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from coord.common.records import NamedTuple
from coord.common.released_messages import HAS_WAITED
from coord.core.base.context import Caller
from coord.core.base.names import DEFAULT_NAMESPACE
from coord.core.base.paging import Step
from coord.core.base.refusal import Rejected, stale_token
from coord.core.base.values import size_of
from coord.core.journal.state import ENTRY_BYTES, Entry, JournalTables
from coord.core.state import State
from coord.core.tasks.attempts.leases import check_holder
from coord.core.tasks.causes import error_text
from coord.core.tasks.errors import task_not_found
from coord.core.tasks.records import LastAttempt, Task, serial_of

MAX_TAIL_BYTES: Final = 65_536
_MAX_OPEN_BYTES: Final = 16_384
_UNSEAL_US: Final = 8  # for each entry
_ENTRY_BYTES: Final = 100  # of an entry in a message, beside its key and its outcome


class Handover(NamedTuple):
    """What the present holder of a task is told of those before it. `reason`: why the last attempt
    ended. `tail`, `open_effects`: numbers of entries."""

    last: LastAttempt
    reason: str
    length: int
    tail: tuple[int, ...]
    open_effects: tuple[int, ...]


def journal_of(state: State) -> JournalTables:
    """Return the tables of all journals."""
    tables: JournalTables = state.parts["journal"]
    return tables


def unsealing_us(state: State, task_ids: Iterable[str]) -> int:
    """Return the extra cost of a command that changes the journals of these tasks."""
    tables: JournalTables = state.parts["journal"]
    if not tables.storage.sealed.size:
        return 0
    return _UNSEAL_US * sum([tables.journals.sealed_length(serial_of(one)) for one in task_ids])


def handover(state: State, task: Task, last: LastAttempt, max_bytes: int) -> Handover:
    """Return what earlier holders have left, with the last `max_bytes` of the journal."""
    reason = error_text(task) if last.returned is None else last.returned or HAS_WAITED
    journals = journal_of(state).journals
    if max_bytes < MAX_TAIL_BYTES and (length := journals.sealed_length(task.serial)):
        return Handover(last, reason, length, (), ())  # a large claim must not decode them all
    journal = journals.get(task.serial)
    if journal is None:
        return Handover(last, reason, 0, (), ())
    tail = _newest(state, task.serial, range(journal.last, 0, -1), max_bytes)
    first = tail[0] if tail else journal.last + 1
    before = sorted([number for number in journal.open if number < first], reverse=True)
    open_effects = _newest(state, task.serial, before, min(max_bytes, _MAX_OPEN_BYTES))
    return Handover(last, reason, journal.last, tail, open_effects)


def _newest(
    state: State, serial: int, numbers: range | list[int], max_bytes: int
) -> tuple[int, ...]:
    """Return as many of the numbers, which fall, as there is room for, in ascending order."""
    entries, found = journal_of(state).entries, []
    for number in numbers:
        entry = entries[serial, number]
        max_bytes -= _ENTRY_BYTES + entry.size - ENTRY_BYTES + size_of(entry.input)
        if max_bytes < 0:
            break
        found.append(number)
    return tuple(reversed(found))


def read_journal(
    state: State,
    task_id: str,
    token: int = 0,
    namespace: str = DEFAULT_NAMESPACE,
    caller: Caller | None = None,
) -> Task | Rejected:
    """Return the task whose journal somebody wants to read. With a token, only its present holder
    may."""
    task = state.tasks.get(serial_of(task_id))
    if task is None or task.queue[0] != namespace:
        return task_not_found(task_id)
    held_under = 0 if task.lease is None else task.token
    if token and token != held_under:
        if caller is not None and check_holder(caller, state.task_tables, task, token) is not None:
            held_under = 0  # only the holder is told the right token
        return stale_token(("task_id", task_id), token, held_under)
    return task


def entry_step(state: State, serial: int, count: int, after: int) -> Step:
    """Return the numbers of up to `count` entries after a number."""
    journal = journal_of(state).journals.get(serial)
    last = 0 if journal is None or serial not in state.tasks else journal.last
    found = tuple(range(after + 1, min(after + count, last) + 1))
    end = found[-1] if found else after
    return Step(found, end, end >= last)


def entry_of(state: State, serial: int, number: int) -> Entry | None:
    """Return an entry; None if its task was forgotten meanwhile."""
    return journal_of(state).entries.get((serial, number)) if serial in state.tasks else None
