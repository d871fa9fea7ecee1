"""Which code may run a task: its version (`coord.core.scheduling.versions`), and the workers that
have rejected it.

A new task takes the first version that applies: that of its run (its workflow or its parent), the
one that the operator's shares choose, or that of its submitter. If none applies, the first worker
with a version that claims the task pins it, and its workflow with it.

A worker whose handler does not accept a payload releases the task with a fingerprint of its code.
The task is then *parked*: it is ready again immediately, but not for workers that are known to have
that code (`Rejections`). So any other worker continues it without delay, and nothing polls while
there is none. A run whose replay contradicts its journal is parked too, but is kept only from the
workers that have tried it. So is one that a worker of another journal dialect has claimed."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import CHANGED_REPLAY_LEVEL, DIALECTS_LEVEL
from coord.core.base.names import Name
from coord.core.scheduling.lanes import ClassKey
from coord.core.scheduling.needs import Needs, Rejections, pinned_to, with_rejections
from coord.core.scheduling.state import note_code, worker_for_edit
from coord.core.scheduling.versions import version_in, with_version
from coord.core.tasks.attempts.reservations import gates_for
from coord.core.tasks.parking import clear_return, has_changed, is_foreign, rejections_of
from coord.core.tasks.queues.ranks import change_needs
from coord.core.tasks.records import Lease, Task
from coord.core.tasks.states import READY, SUSPENDED
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import announce_ready, leave, wait_or_ready

_MAX_CODES: Final = 8
_MAX_SESSIONS: Final = 256
_FALLBACK_DELAY_MS: Final = 30_000


def pinned_needs(
    tables: TaskTables, queue: Name, kind: str, needs: Needs | None, run: str, submitter: str = ""
) -> Needs | None:
    """Return the needs of a new task with its version. `run`: the version of its workflow or
    parent. A task that requires a version explicitly keeps it."""
    versions = tables.scheduling.versions
    if version_in(needs):
        return needs
    if run and versions.handles(run, queue, kind):
        return with_version(needs, run)
    version = versions.route_task(queue, kind) or submitter
    return with_version(needs, version) if version else needs


def late_version(tables: TaskTables, task: Task) -> str:
    """Return the version of a ready task's workflow, if that was pinned after the task was created
    and the task has yet to follow."""
    if task.flow is None or version_in(task.needs):
        return ""
    version = tables.flows.version_of(task)
    return version if tables.scheduling.versions.handles(version, task.queue, task.type) else ""


def pin_late(ctx: Context, tables: TaskTables, task: Task, version: str) -> bool:
    """Pin a task that a claim has reached. Return False if this entry has used up its expiry
    budget."""
    if not ctx.expiries_left:
        return False
    ctx.expiries_left -= 1
    repin(ctx, tables, tables.tasks.edit(task.serial), version)
    return True


def pin_to_holder(ctx: Context, tables: TaskTables, task: Task, lease: Lease) -> None:
    """Pin a task that has just been claimed to the version of its worker, unless it has one."""
    worker = tables.scheduling.workers.get(lease.session_id)
    if worker is None or not worker.version or version_in(task.needs):
        return
    repin(ctx, tables, task, worker.version)
    lease.pinned = 1 if task.flow is None else 1 + tables.flows.pin(task, worker.version)


def _unpin_from_holder(ctx: Context, tables: TaskTables, task: Task, lease: Lease) -> None:
    """Undo `pin_to_holder`, because the worker has not started the task."""
    worker = tables.scheduling.workers.get(lease.session_id)
    if lease.pinned and worker is not None and worker.version == version_in(task.needs):
        if task.flow is not None:
            tables.flows.unpin(task, worker.version, lease.pinned - 1)
        repin(ctx, tables, task, "")


def repin(ctx: Context, tables: TaskTables, task: Task, version: str) -> None:
    """Pin a task in any state to another version or, with "", to none. It keeps its place in its
    queue. `task` comes from `edit`."""
    if not task.finished:
        tables.scheduling.versions.count(task.queue[0], version_in(task.needs), tasks=-1)
        tables.scheduling.versions.count(task.queue[0], version, tasks=1)
    replace_needs(ctx, tables, task, with_version(task.needs, version))


def replace_needs(ctx: Context, tables: TaskTables, task: Task, needs: Needs | None) -> None:
    """Give a task needs that differ only in which workers suit it. `task` comes from `edit`."""
    queue, needs = tables.queues.edit(task.queue), needs and tables.share_needs(needs)
    if not task.finished:
        queue.keyed.change_kind(task.type, task.needs, needs)
    if task.state is READY:
        change_needs(queue, task, needs, gates_for(tables.scheduling, task))
        announce_ready(ctx, queue)
    else:
        task.needs = needs


def reject(ctx: Context, tables: TaskTables, task: Task, lease: Lease, code: str) -> int:
    """Park a claimed task. Return how long it must wait before its next claim: that is 0 unless it,
    or its queue, cannot record any more rejections."""
    _unpin_from_holder(ctx, tables, task, lease)
    blocks = tables.locks.blocks
    if any(blocks.rows[at].is_provisional for at in blocks.of(task.serial)):
        blocks.review((task.serial, 0))  # which releases those locks again
    earlier = rejections_of(task) or Rejections(0, ())
    is_change = ctx.level >= CHANGED_REPLAY_LEVEL and has_changed(task)
    is_change |= ctx.level >= DIALECTS_LEVEL and is_foreign(task)
    if is_change:
        found = _with_worker(tables, earlier, lease.session_id)
    else:
        found = _with_code(tables, earlier, lease.session_id, code)
    needs, kinds = with_rejections(task.needs, found), tables.queues[task.queue].keyed.kinds
    has_room = (
        _kind_of(task, needs) in kinds
        or len(kinds) < ctx.limits.max_classes_per_queue // 2
        or (is_change and kinds.get(_kind_of(task, task.needs)) == 1)  # it replaces its own class
    )
    if len(found.codes) > _MAX_CODES or len(found.sessions) > _MAX_SESSIONS or not has_room:
        return _FALLBACK_DELAY_MS
    replace_needs(ctx, tables, task, needs)
    return 0


def _kind_of(task: Task, needs: Needs | None) -> ClassKey:
    return task.type, pinned_to(0, needs and needs.demands)


def _with_code(tables: TaskTables, earlier: Rejections, session_id: int, code: str) -> Rejections:
    newest, codes = session_id, {note_code(tables.scheduling, session_id, code)}
    if earlier.newest in tables.scheduling.workers:
        newest, codes = max(newest, earlier.newest), {*codes, *earlier.codes}
    return Rejections(newest, tuple(sorted(codes)), earlier.sessions)


def _with_worker(tables: TaskTables, earlier: Rejections, session_id: int) -> Rejections:
    worker_for_edit(tables.scheduling, session_id)  # admission checks only declared workers
    alive = [one for one in earlier.sessions if one in tables.scheduling.workers]
    return earlier._replace(sessions=tuple(sorted({*alive, session_id})))


def clear_rejections(ctx: Context, tables: TaskTables, task: Task) -> None:
    """Let every worker try a task again."""
    if rejections_of(task) is not None:
        replace_needs(ctx, tables, task, with_rejections(task.needs, None))


def offer_again(ctx: Context, tables: TaskTables, task: Task) -> None:
    """End the parking of a task, which keeps its place in its queue. `task` comes from `edit`."""
    queue = tables.queues.edit(task.queue)
    clear_return(tables, task)
    task.is_behind = task.is_bound = False
    clear_rejections(ctx, tables, task)
    if task.state is SUSPENDED:  # its workflow is paused
        task.mod_revision = ctx.next_revision()
    else:
        leave(ctx, tables, queue, task)
        wait_or_ready(ctx, tables, queue, task, ctx.now_ms)
