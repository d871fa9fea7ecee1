"""Which requests for approval are pending, who may decide them, and which signal ends a wait."""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.access import Thing, Verb
from coord.core.base.context import Caller, Context
from coord.core.journal.approvals import Request, request_at
from coord.core.journal.queries import journal_of
from coord.core.journal.state import Entry, EntryId, Journal
from coord.core.state import State
from coord.core.tasks.asking import waits_elsewhere
from coord.core.tasks.attempts.leases import check_holder
from coord.core.tasks.records import Task, serial_of

_EXAMINED: Final = 500  # requests, for one page
_PAGE_ITEMS: Final = 150  # of the largest size, these fit into one response


def first_unread(journal: Journal, names: tuple[str, ...]) -> int | None:
    """Return the number of the oldest unread signal with one of these names."""
    unread = {} if journal.signals is None else journal.signals.unread
    return min([unread[name][0] for name in names if name in unread], default=None)


def ending_signal(state: State, task_id: str, caller: Caller | None) -> tuple[int, Entry] | None:
    """Return the signal that has arrived in time for a task's live wait, and its number. Only the
    holder gets it."""
    task, tables = state.tasks.get(serial_of(task_id)), journal_of(state)
    if task is None or task.lease is None or (wait := task.lease.wait) is None or wait.key:
        return None
    if caller is not None and check_holder(caller, state.task_tables, task, task.token) is not None:
        return None
    journal = tables.journals.get(task.serial)
    number = None if journal is None else first_unread(journal, wait.names)
    return None if number is None else (number, tables.entries[task.serial, number])


def why_closed(ctx: Context, task: Task, request: Request) -> str:
    """Return why a request accepts no decision, or "" if it is pending."""
    if request.decision is not None:
        return "decided"
    if 0 < request.terms.ends_at_ms <= ctx.now_ms:
        return "timed_out"
    if task.finished:
        return "finished"
    is_withdrawn = request.terms.withdrawn or waits_elsewhere(ctx, task, request.entry.signal)
    return "withdrawn" if is_withdrawn else ""


def obstacle(caller: Caller | None, task: Task, request: Request) -> str:
    """Return what keeps a caller from deciding: "own_task", "roles", "submit", or ""."""
    if caller is None:
        return ""
    if caller.ends_with(task.serial):
        return "own_task"
    if request.terms.roles:
        return "" if request.terms.admit(caller, task.queue[0]) else "roles"
    return "" if caller.may(Verb.SUBMIT, Thing.QUEUE, task.queue) else "submit"


class Wanted(NamedTuple):
    """See coord.v1.ListTaskApprovalsRequest. `matches` must also check the namespace."""

    matches: Callable[[Task], bool]
    task_id: str = ""
    decidable: bool = False


def pending_page(
    state: State,
    caller: Caller | None,
    wanted: Wanted,
    limit: int,
    before: EntryId | None,
) -> tuple[list[tuple[Task, Request]], EntryId | None]:
    """Return pending requests that the caller may read, newest task first, and where the next page
    begins. Even an empty page may have a next one."""
    tables, low = journal_of(state), None
    if wanted.task_id:
        serial = serial_of(wanted.task_id)
        low, end = (serial, 0), (serial + 1, 0)
        before = max(low, min(before or end, end))
    examined = list(islice(tables.undecided.between(low, before, reverse=True), _EXAMINED))
    found: list[tuple[Task, Request]] = []
    for at in examined:
        task = state.tasks.get(at[0])
        if task is None or not wanted.matches(task):
            continue
        if caller is not None and not caller.may(Verb.READ, Thing.QUEUE, task.queue):
            continue
        request = request_at(tables, *at)
        if request is None or why_closed(state.ctx, task, request):
            continue
        if not (wanted.decidable and obstacle(caller, task, request)):
            found.append((task, request))
            if len(found) >= min(limit, _PAGE_ITEMS):
                return found, at
    return found, examined[-1] if len(examined) == _EXAMINED else None
