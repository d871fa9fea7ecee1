"""The restart of a task: its handler begins again with a new input and an empty journal.

The lease ends in the same step, so nothing that the old run has left behind can write to the new
journal. The input is the journal's first entry, which a fork copies like any other."""

from __future__ import annotations

from collections import deque
from dataclasses import replace
from typing import Final

from coord.common.causes import ReturnCause
from coord.common.journal_keys import HINT_MARK, RESTART_KEY, UNOBSERVED_KEY, is_about_call
from coord.common.pointers import is_pointer
from coord.common.released_messages import RESTARTED
from coord.core.base.bounds import check_bytes, check_labels, check_range, validate_name
from coord.core.base.context import Context
from coord.core.base.journal_blocks import LOCK_SIGNAL
from coord.core.base.levels import CAUSES_LEVEL, REQUEST_IDS_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.blobs.attaching import OUTCOME, check_upload, drop_files, names_in, take_upload
from coord.core.journal.approvals import restart_detail
from coord.core.journal.output import output_after_restart
from coord.core.journal.state import (
    APPROVAL,
    Entry,
    EntryState,
    JournalTables,
    add_entry,
    remove_journal,
)
from coord.core.mailboxes.identity import origin_of_restart, state_detail
from coord.core.scheduling.limits.breakers import Result
from coord.core.tasks.attempts.reservations import end_attempt
from coord.core.tasks.boards import BOARD_SIGNAL
from coord.core.tasks.causes import note_error
from coord.core.tasks.family import TASK_SIGNAL, WORKFLOW_SIGNAL, FamilyJob, JobKind
from coord.core.tasks.lifecycle.readmitting import readmit
from coord.core.tasks.mail import REPLY, Restart
from coord.core.tasks.pinning import loosen
from coord.core.tasks.records import LastAttempt, Lease, Task
from coord.core.tasks.spec import PayloadForm
from coord.core.tasks.versioning import clear_rejections

_STEP: Final = int(EntryState.STEP)
_SIGNAL: Final = int(EntryState.SIGNAL)
_TAKEN: Final = int(EntryState.TAKEN)
_WAITED: Final = int(EntryState.WAITED)
_KEPT_IDS: Final = 100  # of consumed signals
# Signals for calls of the old run, which the new one cannot make again.
_OF_CALLS: Final[tuple[str, ...]] = (TASK_SIGNAL, WORKFLOW_SIGNAL, REPLY, BOARD_SIGNAL, LOCK_SIGNAL)


def restart_task(
    ctx: Context, tables: JournalTables, task: Task, lease: Lease, restart: Restart
) -> Rejected | None:
    """CLAIMED back to its queue, with fresh attempts. `task` comes from `edit`."""
    tasks, state = tables.tasks, restart.state
    refused = (
        check_bytes("restart.state", state, LIMITS.max_payload_bytes)
        or check_range("restart.form", restart.form, 0, int(PayloadForm.NONE))
        or check_labels(dict(restart.labels))
        or validate_name("restart.fairness_key", restart.fairness_key, empty_allowed=True)
        or check_upload(ctx, tasks.blobs, state)
    )
    if refused is not None:
        return refused
    if tasks.recorder is not None:
        tasks.recorder.task_restarting(task, state)
    output = output_after_restart(ctx, tables, task)
    old = remove_journal(ctx, tables, task)
    kept = _signals_after_restart(old, task.token) + output
    _remove_blobs(tables, task, old, kept)
    tasks.boards.remove_watches(task.serial)
    _release_children(tables, task, old[0].token if old and old[0].key == RESTART_KEY else 0)
    take_upload(ctx, tasks.blobs, state, task.serial, OUTCOME)
    detail = state_detail(restart)
    if ctx.level >= REQUEST_IDS_LEVEL:
        detail = restart_detail(detail, old)
    first = Entry(
        RESTART_KEY, _STEP, state, task.token, task.attempt, lease.worker, ctx.wall_ms, "", detail
    )
    for entry in [first, *kept]:
        add_entry(ctx, tables, task, entry)
    tasks.releases.note_progress(ctx.level, task)
    task.is_bound = False
    loosen(ctx, tasks, task)
    lease.result = Result.SUCCESS  # for limits, the run was an attempt that has ended well
    end_attempt(ctx, task)
    clear_rejections(ctx, tasks, task)
    cause = ReturnCause.RESTARTED.value if ctx.level >= CAUSES_LEVEL else ""
    task.last_attempt = LastAttempt(lease.worker, 1, ctx.wall_ms, RESTARTED, cause)
    note_error(task, "")
    readmit(ctx, tasks, task, origin_of_restart(task, restart))
    return None


def has_calls(tables: JournalTables, task: Task) -> bool:
    """Return whether a task has recorded a call since it began or last restarted."""
    if (journal := tables.journals.get(task.serial)) is None:
        return False
    calls = (HINT_MARK not in key or is_about_call(key) for key in journal.steps)
    return bool(journal.effects or journal.waits) or any(calls)


def _signals_after_restart(old: list[Entry], token: int) -> list[Entry]:
    """Return the signals that the handler has not seen, after the IDs of the newest ones that it
    has. Those entries have no name, so they belong to no wait and only recognize a duplicate."""
    prefix = f"{UNOBSERVED_KEY}{token};"
    unobserved = {one.key[len(prefix) :] for one in old if one.key.startswith(prefix)}
    waits: dict[str, deque[int]] = {}
    for number, one in enumerate(old, 1):
        if one.state == _WAITED:
            waits.setdefault(one.signal, deque()).append(number)
    unread: list[Entry] = []
    consumed: list[Entry] = []
    for one in old:
        is_decision = one.detail and one.signal.startswith(APPROVAL)
        if is_decision or one.signal.startswith(_OF_CALLS):
            continue
        if one.state == _SIGNAL:
            unread.append(one)
        elif one.state == _TAKEN:
            number = waits[one.signal].popleft() if waits.get(one.signal) else 0
            if number and str(number) in unobserved:
                unread.append(replace(one, state=_SIGNAL, outcome=old[number - 1].outcome))
            else:
                consumed.append(one)
    ids = [Entry(one.key, _TAKEN, b"", 0, 0, "", one.wall_ms) for one in consumed[-_KEPT_IDS:]]
    return ids + unread


def _remove_blobs(tables: JournalTables, task: Task, old: list[Entry], kept: list[Entry]) -> None:
    blobs = tables.tasks.blobs
    if task.serial not in blobs.owners:
        return
    drop_files(blobs, task.serial)
    needed = set(names_in([task.payload, [one.outcome for one in kept]]))
    for name in names_in([one.outcome for one in old if is_pointer(one.outcome)]):
        blob = blobs.owned.get((task.serial, name))
        if blob is not None and blob.role == OUTCOME and name not in needed:
            blobs.remove_owned((task.serial, name))


def _release_children(tables: JournalTables, task: Task, since: int) -> None:
    """Stop keeping the results of the children that were created after the revision `since`."""
    family = tables.tasks.family
    children = family.children.get(task.serial)
    if children is not None and children.last() > since:
        family.push(FamilyJob(int(JobKind.RELEASE), task.serial, "", since, children.last()))
