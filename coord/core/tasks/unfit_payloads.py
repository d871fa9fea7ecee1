"""Tasks that are parked because their payload does not fit a worker's handler.

The worker releases such a task with a fingerprint of its code. The task is ready again
immediately, but not for workers that are known to have that code (`Rejections`). So any other
worker continues it without delay, and nothing polls while there is none."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.scheduling.needs import Demands, Rejections, pinned_to, with_demands
from coord.core.scheduling.state import note_code
from coord.core.tasks.records import Lease, Task
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.versioning import replace_needs, unpin_from_holder

MAX_CODES: Final = 8
FALLBACK_DELAY_MS: Final = 30_000


def rejections_of(task: Task) -> Rejections | None:
    """Return which workers have rejected the payload of a task, if any."""
    return task.needs and task.needs.demands and task.needs.demands.rejections


def reject_payload(ctx: Context, tables: TaskTables, task: Task, lease: Lease, code: str) -> int:
    """Keep a claimed task from workers like its holder. Return how long it must wait before its
    next claim: that is 0 unless it, or its queue, cannot record any more rejections."""
    unpin_from_holder(ctx, tables, task, lease)
    code = note_code(tables.scheduling, lease.session_id, code)
    newest, codes = lease.session_id, {code}
    earlier = rejections_of(task)
    if earlier is not None and earlier.newest in tables.scheduling.workers:
        newest, codes = max(newest, earlier.newest), {code, *earlier.codes}
    demands = _with(task, Rejections(newest, tuple(sorted(codes))))
    kinds = tables.queues[task.queue].keyed.kinds
    is_known = (task.type, pinned_to(0, demands)) in kinds
    has_room = is_known or len(kinds) < ctx.limits.max_classes_per_queue // 2
    if len(codes) > MAX_CODES or not has_room:
        return FALLBACK_DELAY_MS
    replace_needs(ctx, tables, task, with_demands(task.needs, demands))
    return 0


def clear_rejections(ctx: Context, tables: TaskTables, task: Task) -> None:
    """Let every worker try a task again."""
    if rejections_of(task) is not None:
        replace_needs(ctx, tables, task, with_demands(task.needs, _with(task, None)))


def _with(task: Task, rejections: Rejections | None) -> Demands:
    return ((task.needs and task.needs.demands) or Demands())._replace(rejections=rejections)
