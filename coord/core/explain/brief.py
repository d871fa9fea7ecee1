"""What a task waits for, in a form that is cheap enough for every row of a listing. It names
nothing that the caller could not learn from `explain` or the task's journal."""

from __future__ import annotations

from typing import Final

from coord.common.records import NamedTuple
from coord.core.auth.grants import Grants
from coord.core.boards.queries import awaited_key
from coord.core.explain.blockers import sees
from coord.core.explain.limit_waits import OpenTakes, limit_waits
from coord.core.explain.locks import awaited_lock
from coord.core.journal.approvals import approval_in
from coord.core.mailboxes.state import mailbox_tables
from coord.core.scheduling.blockers import BUDGET, obstructions
from coord.core.scheduling.queries import moment
from coord.core.state import State
from coord.core.tasks.attempts.reservations import gates_for
from coord.core.tasks.family import TASK_SIGNAL, child_in_signal
from coord.core.tasks.holding import stopped_by
from coord.core.tasks.mail import REPLY, mailbox_in, shown_signals
from coord.core.tasks.parking import parked_reason
from coord.core.tasks.queues.exclusion import holders_ahead
from coord.core.tasks.queues.reserving import Reservations
from coord.core.tasks.records import Task, serial_of
from coord.core.tasks.states import TaskState

_MAX_DEPTH: Final = 4
_RESERVATION_STEPS: Final = 100  # for each task of a list
_MAX_SIGNALS: Final = 8


class Awaited(NamedTuple):
    """See coord.v1.Awaited."""

    kind: str
    name: str = ""
    task_id: str = ""


def awaited_by(
    state: State, task: Task, now_ms: int, caller: Grants | None, takes: OpenTakes | None = None
) -> list[Awaited]:
    """Return what a task waits for. A child is followed by what that waits for in turn."""
    chain: list[Awaited] = []
    while len(chain) < _MAX_DEPTH and (found := _awaited(state, task, now_ms, takes)) is not None:
        child = state.tasks.get(serial_of(found.task_id)) if found.task_id else None
        if child is None or not sees(caller, child.queue):
            return [*chain, found]
        chain.append(found._replace(name=child.type))
        task = child
    return chain


def _awaited(state: State, task: Task, now_ms: int, takes: OpenTakes | None) -> Awaited | None:
    if task.finished:
        return None
    if stopped_by(state.task_tables, task.serial):
        return Awaited("pause")
    if parked_reason(task):
        return Awaited("parked")
    if task.state is TaskState.READY:
        return _before_claim(state, task, now_ms)
    if task.state is TaskState.CLAIMED:
        waits = limit_waits(state, task, now_ms, takes)
        return (
            Awaited("budget" if waits[0].is_budget else "limit", waits[0].name) if waits else None
        )
    if task.state is TaskState.SCHEDULED:
        return Awaited("retry" if task.last_error or task.cause else "timer")
    return _held(state, task) if task.parked else _suspended(state, task)


def _held(state: State, task: Task) -> Awaited:
    controls = state.task_tables.family.controls
    if task.serial in controls.pending.rows:
        return Awaited("exit")
    return Awaited("cleanup" if task.serial in controls.held.rows else "pause")


def _before_claim(state: State, task: Task, now_ms: int) -> Awaited:
    queue, needs = state.queues[task.queue], task.needs
    if state.ctx.on_hold:
        return Awaited("hold")
    if queue.paused:
        return Awaited("queue", task.queue[1])
    is_held = holders_ahead(state.task_tables, task)
    if needs is not None and (is_held or needs.waits_turn or not queue.ready.key_has_room(needs)):
        return Awaited("key", needs.concurrency_key)
    if needs is not None and needs.demands is not None and needs.demands.limits:
        tables = state.task_tables.scheduling
        keys = [gate.key.name for gate in gates_for(tables, task)]
        for one in obstructions(tables, task.queue[0], needs.demands, moment(state, now_ms), keys):
            return Awaited("budget" if one.obstacle.kind == BUDGET else "limit", one.limit.name[1])
        reservations = Reservations(state.ctx, state.task_tables, moment(state, now_ms))
        if found := reservations.allow(_RESERVATION_STEPS).against(task):
            return Awaited("limit", found.name)
    return Awaited("worker")


def _suspended(state: State, task: Task) -> Awaited:
    """Of several waits, prefer one that needs a person."""
    signals = shown_signals(task.wait.names[:_MAX_SIGNALS]) if task.wait else ()
    if not signals:
        return Awaited("timer")
    if approval := next(filter(None, map(approval_in, signals)), None):
        return Awaited("approval", approval[1])
    signal = signals[0]
    if child := child_in_signal(signal):
        is_task = signal.startswith(TASK_SIGNAL)
        return Awaited("child", task_id=child) if is_task else Awaited("workflow", child)
    if mailbox := mailbox_in(signal):
        return Awaited("message", mailbox)
    if lock := awaited_lock(state, task, signal):
        return Awaited("lock", lock.name)
    if key := awaited_key(state, task.task_id, signal):
        return Awaited("board", key.name)
    return _reply(state, task, signal) if signal.startswith(REPLY) else Awaited("signal", signal)


def _reply(state: State, task: Task, signal: str) -> Awaited:
    number = signal.removeprefix(REPLY)
    request = mailbox_tables(state).requests.get(int(number) if number.isdecimal() else 0)
    return Awaited("reply", request.mailbox[1] if request and request.task == task.serial else "")
