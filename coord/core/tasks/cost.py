"""What applying the commands about tasks takes: see `coord.core.cost`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.core.domain import Cost
from coord.core.state import State
from coord.core.tasks.commands import (
    ChargeTask,
    ClaimTasks,
    CompleteTasks,
    FailTasks,
    HeartbeatTasks,
    MatchTasks,
    RedriveQueue,
    ReleaseTasks,
    SubmitTasks,
)
from coord.core.tasks.matching import MAX_LOOKS
from coord.core.tasks.spending import Charges
from coord.core.tasks.strategies import MAX_REPLACED

_TASK_US: Final = 12
_CHILD_US: Final = 6  # its link to its parent
_OPTIONS_US: Final = 6
_LABEL_US: Final = 3
_NEEDS_US: Final = 12  # a concurrency key of its own, say
_AFFINITY_US: Final = 12
_KEY_US: Final = 15  # of a limit
_STRATEGY_US: Final = 20
_CANCEL_US: Final = 15
_LOOKS_US: Final = 10_000  # at workers: coord.core.scheduling.feasibility
_CLAIM_US: Final = 9
_CLASS_US: Final = 2
_REQUEST_US: Final = 6  # for each claim of a match
_LOOK_NS: Final = 700  # at one claim for one task
_ITEM_US: Final = 15
MAP_ITEM_US: Final = 2
_NODE_US: Final = 50  # that a commit adds
_REDRIVE_US: Final = 6
_VIEW_US: Final = 5  # for each task and each speed of its queue but the first


def _submit(state: State, namespace: str, command: SubmitTasks) -> int:
    labels = sum([len(spec.labels) for spec in command.tasks])
    needs = sum([spec.needs is not None for spec in command.tasks])
    special = sum([spec.max_attempts != 0 or spec.delay_ms != 0 for spec in command.tasks])
    queue = state.queues.get((namespace, command.tasks[0].queue)) if command.tasks else None
    each = _TASK_US if queue is None else _TASK_US + len(queue.ready.views) * _VIEW_US
    each += _CHILD_US if command.parent is not None else 0
    looks = _LOOKS_US if command.refuse_infeasible else 0
    options = special * _OPTIONS_US + labels * _LABEL_US + needs * _NEEDS_US
    known = len(command.tasks) * each + options + looks
    return known + _keys(state, namespace, command) if needs else known


def _keys(state: State, namespace: str, command: SubmitTasks) -> int:
    """Affinity keys, keys of limits, and the strategies of concurrency keys, which may cancel other
    tasks."""
    affinity = count = waiting = limited = 0
    has_keys = len(state.parts["scheduling"].keyed) > 0
    for spec in command.tasks:
        needs = spec.needs
        if has_keys and needs is not None and needs.demands is not None:
            limited += len(needs.demands.limits)
        affinity += needs is not None and needs.affinity_key != ""
        if needs is not None and needs.concurrency_strategy:
            queue = state.queues.get((namespace, spec.queue))
            count += 1
            if queue is not None:
                waiting += len(queue.keyed.waiting.get(needs.concurrency_key, ()))
    strategies = count * _STRATEGY_US + min(waiting, MAX_REPLACED) * _CANCEL_US
    return affinity * _AFFINITY_US + strategies + limited * _KEY_US


def _claim(state: State, namespace: str, command: ClaimTasks) -> int:
    ready = classes = 0
    for name in command.queues:
        queue = state.queues.get((namespace, name))
        if queue is not None:
            ready += len(queue.ready)
            classes += len(queue.ready.special)
    each = _CLAIM_US + (_KEY_US if classes and state.parts["scheduling"].keyed else 0)
    return min(command.max_tasks, ready) * each + classes * _CLASS_US


def _match(state: State, namespace: str, command: MatchTasks) -> int:
    queue = state.queues.get((namespace, command.queue))
    if queue is None:
        return 0
    count, wanted = len(command.claims), sum([one.command.max_tasks for one in command.claims])
    tasks = min(wanted, len(queue.ready))
    looks = min(count * tasks, MAX_LOOKS) * _LOOK_NS // 1_000
    return count * (_REQUEST_US + len(queue.ready.special) * _CLASS_US) + tasks * _CLAIM_US + looks


def _items(
    state: State, namespace: str, command: HeartbeatTasks | CompleteTasks | FailTasks | ReleaseTasks
) -> int:
    return len(command.items) * _ITEM_US


def _complete(state: State, namespace: str, command: CompleteTasks) -> int:
    commits = [item.commit for item in command.items if item.commit is not None]
    items = sum([len(commit.items) for commit in commits])
    nodes = sum([len(commit.children) for commit in commits])
    return _items(state, namespace, command) + items * MAP_ITEM_US + nodes * _NODE_US


def _redrive(state: State, namespace: str, command: RedriveQueue) -> int:
    queue = state.queues.get((namespace, command.queue))
    dead = 0 if queue is None else len(queue.dead)
    at_once = state.limits.max_redriven_at_once if state.level >= 1 else command.limit
    return min(command.limit, at_once, dead) * _REDRIVE_US


def charges_us(charges: Charges | None) -> int:
    """Return the time that it takes to count a report of charges."""
    return 0 if charges is None else (1 + len(charges.new) + len(charges.replayed)) * _ITEM_US


def _charge(state: State, namespace: str, command: ChargeTask) -> int:
    return charges_us(command.totals)


COSTS: Final[Mapping[type, Cost]] = {
    SubmitTasks: _submit,
    ClaimTasks: _claim,
    MatchTasks: _match,
    HeartbeatTasks: _items,
    CompleteTasks: _complete,
    FailTasks: _items,
    ReleaseTasks: _items,
    RedriveQueue: _redrive,
    ChargeTask: _charge,
}
