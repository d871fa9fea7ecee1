"""Tasks and their queues."""

from __future__ import annotations

from typing import Final

from coord.core.domain import Chore, Holding, Retention, Steps, always, domain_of_tables
from coord.core.tasks.access import ACCESS
from coord.core.tasks.attempts import complete, fail, heartbeat, lose_held, release
from coord.core.tasks.bounds import BOUNDS
from coord.core.tasks.charging import charge_task
from coord.core.tasks.checks import check
from coord.core.tasks.chores import go_on, has_chores
from coord.core.tasks.claiming import claim_tasks
from coord.core.tasks.commands import (
    CancelTask,
    ChargeTask,
    ClaimTasks,
    CompleteTasks,
    DeleteQueue,
    FailTasks,
    HeartbeatTasks,
    MatchTasks,
    PauseQueue,
    RedriveQueue,
    ReleaseTasks,
    RetryTask,
    ReturnLimit,
    SetNamespaceQuota,
    SetQueue,
    SubmitTasks,
    TakeLimit,
)
from coord.core.tasks.cost import COSTS
from coord.core.tasks.digests import DIGESTS
from coord.core.tasks.expiry import expire_task, settle_held, settle_known, settle_named
from coord.core.tasks.handlers import (
    cancel_task,
    pause_queue,
    redrive_queue,
    retry_task,
    submit,
)
from coord.core.tasks.kinds import TASK, TASK_TIMER
from coord.core.tasks.levels import TRIMS
from coord.core.tasks.limit_uses import return_limit, take_limit
from coord.core.tasks.matching import match_tasks
from coord.core.tasks.namespaces import set_namespace_quota
from coord.core.tasks.queues import delete_queue, set_queue
from coord.core.tasks.rebuilding import rebuild
from coord.core.tasks.replies import REPLIES
from coord.core.tasks.retention import forget_due, retention_timers
from coord.core.tasks.sentences import EARLIER, SENTENCES
from coord.core.tasks.sizes import tables_size
from coord.core.tasks.steps import check_step, mark
from coord.core.tasks.tables import make_tables

TASKS: Final = domain_of_tables(
    "tasks",
    tables=make_tables,
    handlers={
        SubmitTasks: submit,
        HeartbeatTasks: heartbeat,
        CompleteTasks: complete,
        FailTasks: fail,
        ReleaseTasks: release,
        TakeLimit: take_limit,
        ReturnLimit: return_limit,
        ChargeTask: charge_task,
        CancelTask: cancel_task,
        RetryTask: retry_task,
        RedriveQueue: redrive_queue,
        PauseQueue: pause_queue,
        SetQueue: set_queue,
        SetNamespaceQuota: set_namespace_quota,
        DeleteQueue: delete_queue,
        MatchTasks: match_tasks,
    },
    session_handlers={ClaimTasks: claim_tasks},
    access=ACCESS,
    bounds=BOUNDS,
    digests=DIGESTS,
    settle={
        SubmitTasks: settle_known,
        HeartbeatTasks: settle_held,
        CompleteTasks: settle_held,
        FailTasks: settle_held,
        ReleaseTasks: settle_held,
        TakeLimit: settle_named,
        ReturnLimit: settle_named,
        ChargeTask: settle_named,
        CancelTask: settle_named,
        RetryTask: settle_named,
    },
    rebuild=rebuild,
    trims=TRIMS,
    sentences=SENTENCES,
    earlier=EARLIER,
    check=check,
    size=tables_size,
    replies=REPLIES,
    costs=COSTS,
    grows={SubmitTasks: always},
    steps=Steps(mark, check_step),
    due={TASK_TIMER: expire_task},
    holdings={TASK: Holding(lose_held, by_key=False)},
    chore=Chore(2, has_chores, go_on),
    retention=Retention(retention_timers, forget_due),
)
