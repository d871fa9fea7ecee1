"""Runs that stay on one release (`coord.core.tasks.releases`).

A worker with `PINS_LABEL` pins each task that it claims, and that task's workflow. A pinned task
requires the label, so it reaches only workers that run it with the code of its release. A run that
began unpinned stays so until it restarts: its code is unknown, and a rollback must still reach it.

A pin changes only at a claim, if it has a target: after an operator's move, after a restart, and
while a run has only waited for its first message. The task then tries the target, and returns to
its former release if it does not fit. Its next recorded call or suspension ends that trial.
The exception is a move that parks (`coord.core.deployments.moving`), which has no trial."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import DEFAULT_PINS_LEVEL
from coord.core.scheduling.default_pins import PINS_LABEL
from coord.core.scheduling.needs import Demands, Needs, Op, Term, with_demands
from coord.core.tasks.records import Lease, ReleasePin, Task
from coord.core.tasks.releases import ANY_RELEASE, Lineage
from coord.core.tasks.states import COMPLETED
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.versioning import replace_needs

_TERM: Final = Term(PINS_LABEL, int(Op.EXISTS), ())
_LOOSE: Final = ReleasePin(ANY_RELEASE, is_new=True)


def is_pinned(task: Task) -> bool:
    """Return whether the release for a task's next claim is decided."""
    return task.pin is not None and task.pin.target != ANY_RELEASE


def needs_for_pin(task: Task, needs: Needs | None) -> Needs | None:
    """Return needs that require `PINS_LABEL` if the task is pinned, and otherwise do not."""
    demands = (needs and needs.demands) or Demands()
    terms = [one for one in demands.terms if one != _TERM] + [_TERM] * is_pinned(task)
    return with_demands(needs, demands._replace(terms=tuple(terms)))


def set_pin(
    ctx: Context, tables: TaskTables, task: Task, release: str, pin: ReleasePin | None
) -> None:
    """Change the release and the pin of a task in any state. `task` comes from `edit`."""
    tables.releases.assign(task, release, pin=pin)
    if (needs := needs_for_pin(task, task.needs)) != task.needs:
        replace_needs(ctx, tables, task, needs)


def pin_at_claim(ctx: Context, tables: TaskTables, task: Task, lease: Lease) -> None:
    """Decide which release runs a task that has just been claimed."""
    own, pin = tables.releases.of_session(lease.session_id, PINS_LABEL), task.pin
    if not own:
        if pin is not None:
            set_pin(ctx, tables, task, task.release, None)
    elif pin is None:
        if stays_unpinned(ctx, tables, task, lease.session_id):
            return
        # A run from `--keep-releases` may still take this worker's code if its own is unusable.
        former = "" if task.is_bound or task.release in ("", own) else own
        is_new = not task.release and task.flow is None
        set_pin(ctx, tables, task, task.release or own, ReleasePin("", former, is_new))
        if task.flow is not None:
            tables.flows.adopt_release(task, tables.releases.lineage(ctx.level, task))
    elif pin.target:
        target, former = (
            own if pin.target == ANY_RELEASE else pin.target,
            pin.former or task.release,
        )
        pin = ReleasePin("", "" if former == target else former, pin.is_new)
        set_pin(ctx, tables, task, target, pin)


def stays_unpinned(ctx: Context, tables: TaskTables, task: Task, session_id: int) -> bool:
    """Return whether a task or its workflow has begun without a release. In a workflow, only tasks
    of this worker's types count, because the others belong to another application."""
    if ctx.level < DEFAULT_PINS_LEVEL or task.release:
        return False
    if _has_begun_unpinned(tables, task):
        return True
    if task.flow is None or tables.flows.lineage_of(task) is not None:
        return False
    types = tables.releases.types_of(session_id)
    return any(
        one.type in types and _has_begun_unpinned(tables, one)
        for one in tables.flows.first_tasks(task)
    )


def _has_begun_unpinned(tables: TaskTables, task: Task) -> bool:
    if task.release:
        return False
    if task.state is COMPLETED:
        return bool(task.token)  # otherwise its result came from the cache
    if task.wait is not None or task.checkpoint:  # a sleep has no entry until it is replayed
        return True
    return bool(task.journal_size) and tables.mail.hooks.has_calls(task)


def loosen(ctx: Context, tables: TaskTables, task: Task) -> None:
    """Let the next worker try a pinned task with its own code."""
    if task.pin is not None:
        set_pin(ctx, tables, task, task.release, _LOOSE)


def undo_pin(ctx: Context, tables: TaskTables, task: Task, lease: Lease) -> None:
    """Unpin a new task that a worker of its release has rejected, or has not started."""
    if (
        task.pin
        and task.pin.is_new
        and tables.releases.of_session(lease.session_id) == task.release
    ):
        set_pin(ctx, tables, task, task.pin.former, _LOOSE if task.pin.former else None)


def late_lineage(tables: TaskTables, task: Task) -> Lineage | None:
    """Return the lineage of a task's workflow, if that was pinned after the task was created."""
    if task.flow is None or task.release or not tables.releases.workflows.size:
        return None
    lineage = tables.flows.lineage_of(task)
    return lineage if lineage is not None and task.type in lineage.types else None


def follow_workflow(ctx: Context, tables: TaskTables, task: Task, lineage: Lineage) -> bool:
    """Pin a ready task like its workflow. Return False if this entry has no expiry budget left."""
    if not ctx.expiries_left:
        return False
    ctx.expiries_left -= 1
    task = tables.tasks.edit(task.serial)
    set_pin(ctx, tables, task, lineage.release, ReleasePin(lineage.target))
    return True
