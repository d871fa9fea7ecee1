"""The domain of tasks and queues."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.core.base.context import Context
from coord.core.base.replies import ReplyKind
from coord.core.base.sizes import ITEM_BYTES
from coord.core.base.table import Table
from coord.core.domain import Chore, Domain, Holding, Retention, Steps, ValueTable
from coord.core.sessions.holdings import TASK
from coord.core.tasks.accounting import tables_size
from coord.core.tasks.attempts.leases import ItemOutcome, expire_task, lose_held
from coord.core.tasks.attempts.stopping import STOPPING_TIMER, finish
from coord.core.tasks.commands import claim, limits, match, priority, queues, reports, submit
from coord.core.tasks.controls import EXIT_TIMER, TURN_TIMER
from coord.core.tasks.errors import EARLIER, SENTENCES
from coord.core.tasks.invariants import check, check_step, mark
from coord.core.tasks.lifecycle.admitting import Submitted
from coord.core.tasks.lifecycle.deadlines import expire_turns, give_up
from coord.core.tasks.queues.chores import go_on, has_chores
from coord.core.tasks.rebuilding import rebuild
from coord.core.tasks.records import TASK_TIMER, Task
from coord.core.tasks.retention import forget_due, retention_timers
from coord.core.tasks.tables import TaskTables, make_tables


# A reply is kept for every request, so the frequent ones are measured without a traversal.
def _tasks_size(reply: Submitted | claim.Claimed) -> int:
    return ITEM_BYTES * len(reply.tasks)


def _items_size(reply: reports.ItemOutcomes) -> int:
    return ITEM_BYTES * len(reply.items)


def _has_tasks(reply: claim.Claimed) -> bool:
    """An empty claim changed nothing. Its caller keeps waiting, and proposes it again under the
    same sequence."""
    return len(reply.tasks) > 0


def _is_taken(reply: limits.LimitTaken) -> bool:
    """As with an empty claim, the caller keeps waiting and proposes the command again."""
    return reply.taken


def _tasks(tables: TaskTables) -> Table[int, Task]:
    return tables.tasks


def _convert(ctx: Context, tables: TaskTables, serial: int) -> None:
    refs, task = ctx.refs, tables.tasks[serial]
    if refs.converts(task.payload) or refs.converts(task.checkpoint) or refs.converts(task.result):
        task, namespace = tables.tasks.edit(serial), task.queue[0]
        task.checkpoint = refs.converted(namespace, task.checkpoint)
        task.payload = refs.converted(namespace, task.payload)
        task.result = refs.converted(namespace, task.result)


_REPLIES: Final[Mapping[int, ReplyKind]] = {
    5: ReplyKind(Submitted, _tasks_size),
    6: ReplyKind(claim.Claimed, _tasks_size, _has_tasks),
    7: ReplyKind(ItemOutcome),
    8: ReplyKind(reports.ItemOutcomes, _items_size),
    9: ReplyKind(submit.TaskChanged),
    10: ReplyKind(queues.Redriven),
    20: ReplyKind(queues.QueueDeleted),
    21: ReplyKind(limits.LimitTaken, worth_keeping=_is_taken),
    55: ReplyKind(limits.Charged),
}

TASKS: Final = Domain(
    "tasks",
    tables=make_tables,
    commands=(
        *submit.COMMANDS,
        *claim.COMMANDS,
        *match.COMMANDS,
        *reports.COMMANDS,
        *limits.COMMANDS,
        *queues.COMMANDS,
        priority.SET_PRIORITY,
    ),
    rebuild=rebuild,
    sentences=SENTENCES,
    earlier=EARLIER,
    check=check,
    size=tables_size,
    replies=_REPLIES,
    steps=Steps(mark, check_step),
    due={
        TASK_TIMER: expire_task,
        STOPPING_TIMER: finish,
        TURN_TIMER: expire_turns,
        EXIT_TIMER: give_up,
    },
    holdings={TASK: Holding(lose_held, by_key=False), STOPPING_TIMER: Holding(finish, by_key=True)},
    chore=Chore(2, has_chores, go_on),
    retention=Retention(retention_timers, forget_due),
    value_tables=(ValueTable(_tasks, _convert),),
)
