"""The timers of a run that has ended: the limit of its kept turns, and its `clean_up_after_ms`."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.tasks.attempts.stopping import note_error
from coord.core.tasks.covering import pass_turns, plan_exit, set_covers
from coord.core.tasks.lifecycle.ending import exit_dead
from coord.core.tasks.spec import OnExhausted
from coord.core.tasks.tables import TaskTables

_ASK_AGAIN_MS: Final = 60_000
# It is stored, so it must not change.
_GAVE_UP: Final = (
    "its concurrency key or schedule stopped waiting for its cleanups after five minutes: check"
    " that they do not affect the next run"
)


def expire_turns(ctx: Context, tasks: TaskTables, serial: int) -> None:
    """Stop waiting for cleanups. A workflow has no `stop_error`, so its task gets the error."""
    if owner := tasks.locks.blocks.working_under((serial, 0)):
        note_error(tasks, serial if serial in tasks.tasks else owner, _GAVE_UP)
    pass_turns(ctx, tasks, serial)


def give_up(ctx: Context, tasks: TaskTables, serial: int) -> None:
    """Trigger the cleanups of a dead run, unless its workflow may still ask whether to retry it."""
    task = tasks.tasks[serial]
    asks = task.options.on_exhausted == OnExhausted.ASK
    if asks and task.flow is not None and tasks.flows.is_running(task.flow.workflow):
        plan_exit(ctx, tasks, serial, ctx.now_ms + _ASK_AGAIN_MS)
        set_covers(tasks, serial, ())
    else:
        exit_dead(ctx, tasks, task)
