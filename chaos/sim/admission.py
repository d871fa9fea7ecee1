"""A check of what running tasks have, after every entry.

It adds up the leases: no more runs than limits, their keys, workers and concurrency keys allow, and
the state machine counts as much in use as there is. What an entry lowers may stay in use, but may
not grow. No task may take the slots that a costlier one ahead of it is waiting for.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Any, Final

from coord.core.base.levels import RESERVING_LEVEL
from coord.core.base.names import Name
from coord.core.scheduling.commands import SetLimit, SetWorker
from coord.core.scheduling.limits.depths import DEPTH_LABEL, at_depth
from coord.core.scheduling.needs import Demands, Needs
from coord.core.scheduling.state import SchedulingTables
from coord.core.state import State
from coord.core.tasks.attempts.reservations import held_limits
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.records import Task, serial_of_rank

_UNBOUNDED: Final = 1 << 62
_NEVER_LIFTED_MS: Final = 14 * 60_000  # a reservation holds at least this long
KEY: Final = "key of a limit"
Usage = Counter[tuple[str, Any]]


class Admission:
    """The use of everything that is limited, as of the last entry."""

    def __init__(self) -> None:
        self._used: Usage = Counter()
        self._allowed: dict[tuple[str, Any], int] = {}
        self._labels: dict[Name, str] = {}  # of limits with keys, unless these are changing
        self._revision = 0

    def check(self, state: State, commands: Iterable[Any]) -> str | None:
        """Return what is wrong after an entry with these commands, or None."""
        tables: SchedulingTables = state.parts["scheduling"]
        used, allowed, labels = _used(state), _allowed(tables), _labels(tables)
        of_keys = _used_of_keys(state, labels)
        for what, amount in (used + of_keys).items():
            if what[0] == KEY and self._labels.get(what[1][:2]) != what[1][2]:
                continue  # its tasks have had other keys until now
            unnamed = 0 if what[0] == "resource" else _UNBOUNDED
            most = max(
                self._used[what],
                _most_of(what, self._allowed, unnamed),
                _most_of(what, allowed, unnamed),
                _asked(what, commands),
            )
            if amount > most:
                return f"{amount} of {what} are in use, {most} are allowed"
        self._used, self._allowed, self._labels = used + of_keys, allowed, labels
        since, self._revision = self._revision, state.revision
        only_claims = all(isinstance(one, ClaimTasks) for one in commands)
        overtaken = _overtaken(state, used, since) if only_claims else None
        return _miscounted(tables, used) or _crowded(state, used) or overtaken


def _running(state: State) -> Iterable[Task]:
    for queue in state.queues.values():
        for serial in queue.claimed:
            yield state.tasks[serial]


def _used(state: State) -> Usage:
    used: Usage = Counter()
    for task in _running(state):
        needs, lease = task.needs, task.lease
        for at, cost in held_limits(task):
            used["limit", at] += cost
        if needs is None or lease is None:
            continue
        if needs.concurrency_key:
            used["key", (task.queue, needs.concurrency_key)] += 1
        if needs.demands is not None:
            for name, amount in needs.demands.resources:
                used["resource", (lease.session_id, name)] += amount
    return used


def _labels(tables: SchedulingTables) -> dict[Name, str]:
    """The labels of limits with keys, as far as all tasks have the right ones."""
    return {
        at: one.by for at, one in tables.limits.items() if one.by and at not in tables.rekeyings
    }


def _used_of_keys(state: State, labels: dict[Name, str]) -> Usage:
    """What tasks have of the keys of limits: the limit, its label and the value of that. Each
    depth below a holder has slots of its own."""
    used: Usage = Counter()
    for task in _running(state) if labels else ():
        demands = None if task.needs is None else task.needs.demands
        for name, cost in () if demands is None else demands.limits:
            at = (task.queue[0], name)
            if at in labels:
                own = dict(task.labels)
                key, depth = own.get(labels[at], ""), own.get(DEPTH_LABEL + name, "")
                used[KEY, (*at, labels[at], at_depth(key, depth) if depth else key)] += cost
    return used


def _most_of(what: tuple[str, Any], allowed: dict[tuple[str, Any], int], unnamed: int) -> int:
    """The bound of something. All keys of a limit have the same one."""
    return allowed.get((KEY, what[1][:2]) if what[0] == KEY else what, unnamed)


def _allowed(tables: SchedulingTables) -> dict[tuple[str, Any], int]:
    allowed: dict[tuple[str, Any], int] = {}
    for at, limit in tables.limits.items():
        if limit.slots is not None:
            changing = at in tables.rekeyings
            allowed["limit", at] = _UNBOUNDED if limit.by or changing else limit.slots
            allowed[KEY, at] = limit.slots
    for session_id, worker in tables.workers.items():
        for name, amount in worker.resources:
            allowed["resource", (session_id, name)] = amount
    return allowed


def _asked(what: tuple[str, Any], commands: Iterable[Any]) -> int:
    """Return the highest bound that held within the entry, for a moment."""
    name, most = what[1][1], 0
    for command in commands:
        if what[0] in {"limit", KEY} and isinstance(command, SetLimit) and command.name == name:
            most = max(most, command.slots or _UNBOUNDED)
        elif what[0] == "resource" and isinstance(command, SetWorker):
            most = max(most, command.resources.get(name, 0))
    return most


def _miscounted(tables: SchedulingTables, used: Usage) -> str | None:
    """Compare what the state machine counts with what there is."""
    counted = {("limit", at): amount for at, amount in tables.in_use.items()}
    real = {what: amount for what, amount in used.items() if what[0] == "limit"}
    if counted != real:
        return f"limits count {counted} in use, tasks have {real}"
    for session_id, worker in tables.workers.items():
        for name, amount in worker.resources:
            taken = amount - worker.free[name]
            if taken != used["resource", (session_id, name)]:
                return f"worker {session_id} counts {taken} {name} taken, which tasks do not have"
    return None


def _overtaken(state: State, used: Usage, since: int) -> str | None:
    """Find a task that the last claim of an entry has started with reserved slots. This covers the
    plain case: a limit with only slots, and a first in line that differs only in its cost."""
    task = max(_running(state), key=lambda one: one.token, default=None)
    if task is None or task.token <= since or state.level < RESERVING_LEVEL:
        return None
    queue, costs = state.queues[task.queue], _costs(task)
    if len(costs) != 1 or not queue.plain:
        return None
    ((name, cost),) = costs.items()
    tables: SchedulingTables = state.parts["scheduling"]
    limit = tables.limits.get((task.queue[0], name))
    if limit is None or limit.name in tables.keyed or limit.rate or limit.breaker:
        return None
    ready = [state.tasks[serial_of_rank(rank)] for rank in queue.ready]
    rivals = [task, *[one for one in ready if name in _costs(one)]]
    first = min(rivals, key=lambda one: (-one.priority, one.serial))
    wanted, slots = _costs(first)[name], limit.slots or _UNBOUNDED
    tenants = {one.needs.fairness_key for one in rivals if one.needs is not None}
    is_plain = first.needs == Needs(Demands(limits=((name, wanted),)), fairness_key=min(tenants))
    is_recent = first.mod_revision < task.token and state.now_ms - first.since_ms < _NEVER_LIFTED_MS
    if len(tenants) > 1 or first.type != task.type or not (is_plain and is_recent):
        return None
    if cost < wanted <= slots < used["limit", limit.name] + wanted and not limit.budget:
        return f"{task.task_id} has taken slots of {name} that {first.task_id} is waiting for"
    return None


def _costs(task: Task) -> dict[str, int]:
    demands = task.needs and task.needs.demands
    return dict(demands.limits) if demands else {}


def _crowded(state: State, used: Usage) -> str | None:
    """Find a key of which more tasks run than the most generous of them allows."""
    for task in _running(state):
        needs = task.needs
        if needs is not None and needs.concurrency_key:
            running = used["key", (task.queue, needs.concurrency_key)]
            if running > needs.concurrency_limit:
                return f"{running} tasks run with the key {needs.concurrency_key}"
    return None
