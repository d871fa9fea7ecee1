"""The domain of parents and children: the tasks and workflows that handlers submit.

It runs the jobs that follow from the end of a parent or a child: signals, cancellations and
releases. Jobs run right after the request that caused them, within the expiry budget of the entry,
and later entries do the rest. A job with many children goes to the back after each part, so it does
not hold up the others."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.base.replies import ReplyKind
from coord.core.base.values import Value
from coord.core.children.controls import PAUSE_TASK, review
from coord.core.children.orphans import PAUSING, cancel_child, pause_some
from coord.core.children.retrying import RETRY_CHILD, ChildRetried
from coord.core.children.state import ChildTables, check, make_tables, tables_size
from coord.core.domain import Chore, Domain, Follow
from coord.core.journal.state import Entry, EntryState, JournalTables, add_entry
from coord.core.tasks.controls import EXIT_TIMER
from coord.core.tasks.covering import index_turns
from coord.core.tasks.family import FamilyJob, JobKind, Link
from coord.core.tasks.holding import mark_active
from coord.core.tasks.lifecycle.ending import abandon, may_abandon
from coord.core.tasks.lifecycle.waking import Wakeup, wake
from coord.core.tasks.queues.exclusion import change_gate, is_at_wrong_gate
from coord.core.tasks.retention import keep_completed
from coord.core.tasks.states import COMPLETED, SUSPENDED
from coord.core.tasks.transitions import arm
from coord.core.workflows.evaluation import engine
from coord.core.workflows.lifecycle import transitions as workflows

_SIGNAL: Final = int(JobKind.SIGNAL)
_CANCEL: Final = int(JobKind.CANCEL)
_RELEASE: Final = int(JobKind.RELEASE)
_MAX_NODE_TASKS: Final = 100


def _has_jobs(tables: ChildTables) -> bool:
    """Return whether anything is left to do."""
    return tables.family.jobs.size > 0 or tables.family.controls.due.size > 0


def follow(ctx: Context, tables: ChildTables) -> None:
    """Do what the last request has caused, with at most half of what is left of the budget."""
    done = go_on(ctx, tables, ctx.expiries_left // 2)
    ctx.expiries_left -= done


def go_on(ctx: Context, tables: ChildTables, max_steps: int) -> int:
    """Do the oldest jobs, and return the number of steps: one for each signal or child.
    Held tasks come last, so that a cancellation has reached all descendants before any starts."""
    jobs, due, done = tables.family.jobs, tables.family.controls.due, 0
    while (jobs.size or due.size) and done < max_steps:
        job = jobs.pop_first()[1] if jobs.size else None
        if job is None:
            review(ctx, tables, due.pop_first()[0])
            done += 1
        elif job.kind == _SIGNAL:
            signal_parent(ctx, tables.flows.journals, job.parent, job.signal)
            done += 1
        elif job.kind in PAUSING:
            done += pause_some(ctx, tables, job, max_steps - done)
        else:
            done += _visit(ctx, tables, job, max_steps - done)
        if tables.flows.jobs:
            engine.follow(ctx, tables.flows)
    return done


def _visit(ctx: Context, tables: ChildTables, job: FamilyJob, at_most: int) -> int:
    children = tables.family.children.get(job.parent)
    if children is None:
        return 1
    serials = list(islice(children.between(job.first, job.last, (True, True)), at_most))
    done = 0
    for serial in serials:
        link, done = tables.family.links[serial], done + 1
        if job.kind == _CANCEL:
            _cancel(ctx, tables, serial, link)
        elif job.kind != _RELEASE:
            done += _descend(ctx, tables, JobKind(job.kind), serial) if link.called else 0
        elif link.kept:
            release_child(ctx, tables, serial)
        if done >= at_most:
            if serial < job.last:
                tables.family.push(job._replace(first=serial + 1))
            return at_most
    return max(1, done)


def _descend(ctx: Context, tables: ChildTables, kind: JobKind, child: int) -> int:
    """Apply a job to a child, and pass it on. Return the number of extra steps."""
    tasks = tables.tasks
    nodes = [] if child in tasks.tasks else tasks.flows.newest_tasks(child, _MAX_NODE_TASKS)
    for serial in [child, *nodes]:
        task = tasks.tasks.get(serial)
        if kind is JobKind.ABANDON and task is not None and may_abandon(tasks, task):
            if tables.family.controls.has_cleanups(serial):
                abandon(ctx, tasks, tasks.queues.edit(task.queue), tasks.tasks.edit(serial))
            else:  # it stays dead, so that a retry of its caller still retries it
                tables.family.visit_children(JobKind.CANCEL, serial)
            continue
        if kind is JobKind.AWAIT and tables.is_active(serial):
            mark_active(tasks, serial)
        if kind is JobKind.SHARE_KEY and task is not None and is_at_wrong_gate(tasks, task):
            change_gate(ctx, tasks, serial)
        tables.family.visit_children(kind, serial)
    return len(nodes)


def _cancel(ctx: Context, tables: ChildTables, serial: int, link: Link) -> None:
    if not link.called:
        return
    controls = tables.family.controls
    may_be_waiting = controls.pending.rows.size or controls.orphans.rows.size
    if may_be_waiting and (link.is_workflow or tables.tasks.tasks[serial].finished):
        tables.family.push(FamilyJob(int(JobKind.ABANDON), link.parent, "", serial, serial))
    if link.is_workflow or not tables.tasks.tasks[serial].finished:
        cancel_child(ctx, tables, serial, link.parent)
    elif tables.tasks.tasks[serial].state is not COMPLETED and serial in controls.active.rows:
        tables.family.visit_children(JobKind.CANCEL, serial)  # or a cleanup might wait forever


def release_child(ctx: Context, tables: ChildTables, serial: int) -> None:
    """Leave a child to its own retention. That of a completed task starts now, because completed
    tasks are purged in the order in which they were queued for it."""
    link = tables.family.links.edit(serial)
    link.kept = False
    if link.is_workflow:
        workflow = tables.flows.workflows[serial]
        workflow.kept = False
        workflows.arm(ctx, workflow)
        return
    task = tables.tasks.tasks.edit(serial)
    task.kept = False
    if task.state is COMPLETED:
        queue = tables.tasks.queues.edit(task.queue)
        queue.kept_by_parents -= 1
        task.since_ms, task.mod_revision = ctx.now_ms, ctx.next_revision()
        keep_completed(ctx, tables.tasks, queue, task)
    elif task.finished:
        arm(ctx, task)


def signal_parent(
    ctx: Context, tables: JournalTables, serial: int, name: str, value: Value = b""
) -> None:
    """Add the signal to the journal of a parent, and resume the parent if it waits for it. A dead
    or cancelled parent gets the signal too, because it can be retried.

    The signal bypasses the limits on unread signals and on the journal, because a parent that
    missed it would wait forever. There is at most one unread signal for each child, however often
    that is retried."""
    tasks, journal = tables.tasks, tables.journals.get(serial)
    parent = tasks.tasks.get(serial)
    if parent is None or parent.state is COMPLETED:
        return
    if journal is not None and journal.signals is not None and name in journal.signals.unread:
        return
    parent = tasks.tasks.edit(serial)
    wait = parent.wait if parent.state is SUSPENDED and not parent.parked else None
    if wait is not None and (not wait.key or name in wait.names):
        wake(ctx, tasks, parent, Wakeup.SIGNAL)
    revision = ctx.next_revision()
    if not parent.finished:  # finished tasks are ordered by the revision of their end
        parent.mod_revision = revision
    entry = Entry(f"{name}@{revision}", int(EntryState.SIGNAL), value, 0, 0, "", ctx.wall_ms, name)
    add_entry(ctx, tables, parent, entry)


def _rebuild(ctx: Context, tables: ChildTables) -> None:
    """Index the links. Tasks and workflows have already marked those of them that are kept."""
    for child, link in tables.family.links.items():
        tables.family.index(child, link)
    for one in tables.family.controls.relations():
        one.index.update([(owner, serial) for serial, owner in one.rows.items()])
    controls, working = tables.family.controls, tables.tasks.locks.blocks.working
    working.update([(at, serial) for serial, covers in controls.covered.items() for at in covers])
    for serial, kept in controls.kept.items():
        index_turns(ctx, tables.tasks, serial, kept)
    for serial, at_ms in controls.exiting.items():
        ctx.timers.arm(EXIT_TIMER, serial, at_ms)


class _Backlog:
    """The number of jobs of both kinds."""

    def __init__(self, tables: ChildTables) -> None:
        self._jobs, self._due = tables.family.jobs, tables.family.controls.due

    def __len__(self) -> int:
        return self._jobs.size + self._due.size


CHILDREN: Final = Domain(
    "children",
    tables=make_tables,
    commands=(RETRY_CHILD, PAUSE_TASK),
    replies={174: ReplyKind(ChildRetried)},
    rebuild=_rebuild,
    check=check,
    size=tables_size,
    chore=Chore(5, _has_jobs, go_on),
    follow=Follow(_Backlog, follow),
)
