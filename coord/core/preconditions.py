"""Conditional commands, which apply only if their subject is still as the caller saw it.

Such a command has the field `expected`: a fingerprint of the values that a person's decision rests
on. Values that change with ordinary progress are left out. The dashboard computes the same
fingerprints from what it reads, in `coord.web.dashboard.subjects`. They are rules of the state
machine, so a change to a released one needs a feature level."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from coord.common.checksum import crc32
from coord.common.fingerprints import ABSENT, fingerprint
from coord.core.base.levels import PRECONDITIONS_LEVEL
from coord.core.base.refusal import Reason, Rejected
from coord.core.boards.commands import WriteBoard
from coord.core.boards.scopes import find_scope
from coord.core.boards.state import board_tables
from coord.core.schedules.commands import (
    BackfillSchedule,
    DeleteSchedule,
    PutSchedule,
    TriggerSchedule,
)
from coord.core.schedules.state import schedule_tables
from coord.core.scheduling.commands import SetLimit
from coord.core.scheduling.overrides import SetKeyBudget
from coord.core.state import State
from coord.core.tasks.commands.priority import SetTaskPriority
from coord.core.tasks.commands.queues import SetQueue
from coord.core.tasks.commands.submit import RetryTask
from coord.core.topics.commands import DeleteTopic
from coord.core.topics.consuming import RedriveMessages, Unsubscribe
from coord.core.topics.records import DEAD
from coord.core.topics.state import topic_tables
from coord.core.waits.commands import SignalTask
from coord.core.workflows.operations.control import ControlNode, SignalWorkflow
from coord.core.workflows.operations.redrive import RedriveWorkflow
from coord.core.workflows.state.records import FlowNode
from coord.core.workflows.state.tables import find_workflow, flow_tables, node_within

_CHANGED: Final = Rejected(
    Reason.CHANGED_MEANWHILE,
    "the subject of the request was modified concurrently: reload it and retry",
    (),
)


def check_expected(state: State, command: Any) -> Rejected | None:
    """Refuse a conditional command whose subject has another fingerprint than `expected`."""
    if state.level < PRECONDITIONS_LEVEL:
        return None
    current = FINGERPRINTS[type(command)](state, state.ctx.namespace, command)
    return None if current == command.expected else _CHANGED


def _task(state: State, namespace: str, command: RetryTask | SignalTask) -> int:
    task = state.task_tables.task_here(state.ctx, command.task_id)
    return ABSENT if task is None else fingerprint(task.mod_revision)


def _priority(state: State, namespace: str, command: SetTaskPriority) -> int:
    task = state.task_tables.task_here(state.ctx, command.task_id)
    return ABSENT if task is None else fingerprint(task.priority)


def _workflow(state: State, namespace: str, command: RedriveWorkflow) -> int:
    workflow = find_workflow(flow_tables(state), namespace, command.id)
    return ABSENT if workflow is None else fingerprint(workflow.serial, workflow.resumes)


def _ended_nodes(state: State, namespace: str, command: SignalWorkflow) -> int:
    """A signal names no node. While no node ends, the wait that it answers is still open."""
    one = find_workflow(flow_tables(state), namespace, command.id)
    return ABSENT if one is None else fingerprint(one.serial, one.resumes, one.ended)


def _node(state: State, namespace: str, command: ControlNode) -> int:
    tables = flow_tables(state)
    outer = find_workflow(tables, namespace, command.id)
    found = None if outer is None else node_within(tables, outer, command.node)
    if found is None:
        return ABSENT
    workflow, place = found
    node = tables.nodes.get((workflow.serial, place)) or FlowNode()
    return fingerprint(workflow.serial, workflow.resumes, node.question_id, node.asks)


def _limit(state: State, namespace: str, command: SetLimit) -> int:
    limit = state.task_tables.scheduling.limits.get((namespace, command.name))
    if limit is None:
        return ABSENT
    rate, budget, one = limit.rate, limit.budget, limit.breaker
    amounts = None
    if budget is not None:
        zone = None if budget.months is None else budget.months.time_zone
        hard = None if budget.is_checked else budget.is_hard
        amounts = (budget.amount, budget.period_ms, zone, hard)
    return fingerprint(
        limit.by,
        limit.slots,
        rate and (rate.count, rate.period_ms, rate.burst),
        amounts,
        one and (one.failures_permille, one.min_calls, one.open_ms, one.window_ms),
    )


def _key_budget(state: State, namespace: str, command: SetKeyBudget) -> int:
    tables = state.task_tables.scheduling
    limit = tables.limits.get((namespace, command.name))
    if limit is None:
        return ABSENT
    return fingerprint(limit.by, tables.overrides.get((limit.name, limit.by, command.key)))


def _queue(state: State, namespace: str, command: SetQueue) -> int:
    queue = state.queues.get((namespace, command.queue))
    if queue is None:
        return ABSENT
    retries = state.task_tables.retries.get(queue.name)
    return fingerprint(
        queue.quota_tasks,
        queue.quota_bytes,
        int(queue.policy),
        retries.rate.count if retries and retries.rate else 0,
        int(queue.order.policy),
        queue.order.ageing_ms,
    )


def _schedule(
    state: State,
    namespace: str,
    command: PutSchedule | DeleteSchedule | TriggerSchedule | BackfillSchedule,
) -> int:
    schedule = schedule_tables(state).schedules.get((namespace, command.name))
    if schedule is None:
        return ABSENT
    target, options = schedule.target, dict(schedule.target.options)
    starts = target.definition or (options.get("queue", ""), options.get("type", ""))
    policy = [int(one) for one in schedule.policy]
    return fingerprint(*schedule.timing, *policy, starts, crc32(schedule.payload))


def _topic(state: State, namespace: str, command: DeleteTopic) -> int:
    one = topic_tables(state).topics.get((namespace, command.topic))
    return ABSENT if one is None else fingerprint(one.id, one.last_offset, len(one.subscriptions))


def _dead_letters(state: State, namespace: str, command: Unsubscribe | RedriveMessages) -> int:
    """A command for one offset depends on that dead letter, and any other on their number."""
    tables = topic_tables(state)
    found = tables.find((namespace, command.topic), command.subscription)
    if found is None:
        return ABSENT
    if isinstance(command, RedriveMessages) and len(command.offsets) == 1:
        one = tables.pending.get((found.id, command.offsets[0]))
        return ABSENT if one is None or one.state != DEAD else fingerprint(one.attempts, one.error)
    return fingerprint(found.topic.id, 0 if found.progress is None else len(found.progress.dead))


def _board(state: State, namespace: str, command: WriteBoard) -> int:
    tables = board_tables(state)
    scope = find_scope(tables, namespace, command.board, command.workflow_id)
    one = None if isinstance(scope, Rejected) else tables.store.boards.get(scope)
    return ABSENT if one is None else fingerprint(one.keys, one.size, one.written_wall_ms)


FINGERPRINTS: Final[Mapping[type, Callable[[State, str, Any], int]]] = {
    RetryTask: _task,
    SignalTask: _task,
    SetTaskPriority: _priority,
    RedriveWorkflow: _workflow,
    SignalWorkflow: _ended_nodes,
    ControlNode: _node,
    SetLimit: _limit,
    SetKeyBudget: _key_budget,
    SetQueue: _queue,
    PutSchedule: _schedule,
    DeleteSchedule: _schedule,
    TriggerSchedule: _schedule,
    BackfillSchedule: _schedule,
    DeleteTopic: _topic,
    Unsubscribe: _dead_letters,
    RedriveMessages: _dead_letters,
    WriteBoard: _board,
}
"""The conditional commands, each with the function that returns its subject's fingerprint."""
