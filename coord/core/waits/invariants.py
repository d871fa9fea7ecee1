"""Invariants of waits and signals."""

from __future__ import annotations

from coord.core.base.invariants import invariant
from coord.core.journal.approvals import requests_of
from coord.core.journal.state import JournalTables
from coord.core.state import State
from coord.core.tasks.mail import mailbox_in
from coord.core.tasks.states import SUSPENDED
from coord.core.waits.queries import why_closed


def check(state: State) -> None:
    """Check the invariants. Raises InvariantViolation."""
    journals: JournalTables = state.parts["journal"]
    for serial, _ in journals.undecided:
        invariant(journals.journals.get(serial) is not None, "an approval has its journal", serial)
    pending = set[tuple[int, int]]()
    for serial, journal in journals.journals.items():
        task = state.tasks.get(serial)
        for request in requests_of(journals, serial) if task and journal.approvals else ():
            is_listed = (serial, request.number) in journals.undecided
            invariant(is_listed == (request.decision is None), "undecided approvals", request)
            if task and not why_closed(state.ctx, task, request):
                pending.add((serial, request.number))
        wait = None if task is None else task.wait
        if task is None or wait is None or not wait.key:
            continue
        invariant(wait.key not in journal.waits, "a wait has not ended yet", task.task_id)
        is_woken = task.state is not SUSPENDED or task.parked
        if is_woken and any(map(mailbox_in, wait.names)):
            continue  # a message wakes a task but keeps its wait: the next holder finds the signal
        if task.lease is None and journal.signals is not None and not task.finished:
            missed = [name for name in wait.names if name in journal.signals.unread]
            over = 0 < wait.ends_at_ms <= state.now_ms
            invariant(over or not missed, "a signal ends the wait for it", (task.task_id, missed))
    counted = state.task_tables.questions.pending(state.now_ms)
    invariant(counted == pending, "index of pending approvals", (counted, pending))
