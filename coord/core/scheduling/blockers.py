"""What holds ready tasks, in words.

Nothing is decided here. Each text belongs to a part of the admission predicate
(`coord.core.scheduling.admission`) that lets nothing through."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

from coord.common.advice import Quoted, cited
from coord.common.causes import NOT_CAUSED_BY_CODE, OF_REPLAY, ReturnCause
from coord.common.records import NamedTuple
from coord.core.base.sentences import counted, duration_text
from coord.core.scheduling.lanes import ClassKey
from coord.core.scheduling.limits import limits
from coord.core.scheduling.limits.keys import REKEYING, obstacles_of, state_of
from coord.core.scheduling.limits.limits import KeyName, Limit, Moment, Obstacle
from coord.core.scheduling.needs import Demands
from coord.core.scheduling.placement import (
    connected,
    has_it,
    is_draining,
    offer_of,
    rejects,
    unmet_conditions,
)
from coord.core.scheduling.state import SchedulingTables

PLACEMENT: Final = "placement"
CONCURRENCY: Final = "concurrency"
PAUSE: Final = "pause"
LIMIT: Final = "limit"
RATE: Final = "rate"
BUDGET: Final = "budget"
ORDER: Final = "order"

BEHIND: Final = "BEHIND"
NO_WORKERS: Final = "NO_WORKERS"
MISPLACED: Final = "PLACEMENT"
GANG: Final = "GANG"
BEHIND_GANG: Final = "BEHIND_GANG"
RESERVED: Final = "RESERVED"
AFFINITY: Final = "AFFINITY"
PARKED: Final = "PARKED"


class Blocker(NamedTuple):
    """As coord.v1.Blocker shows it. `name`: of the label, resource, limit, key or queue. `reason`:
    as coord.v1.ExplainTaskResponse has them. `why`: what holds the task now, as a part of a
    sentence."""

    kind: str
    name: str
    reason: str
    why: str
    unblocks_when: str
    since_ms: int = 0
    holder: str = ""  # a task that has the concurrency key


def misplaced(
    tables: SchedulingTables,
    queue: str,
    key: ClassKey,
    workers: Sequence[int],
    cause: str = "",
) -> list[Blocker]:
    """Why none of these workers of a queue has room for a scheduling class. `cause` is the
    `ReturnCause` of a task in it."""
    some = f"a worker for queue {queue!r}"
    if not workers:
        return [Blocker(PLACEMENT, queue, NO_WORKERS, no_workers(queue), f"{some} connects")]
    count = connected(len(workers))
    offering = [one for one in workers if not is_draining(tables, one)]
    if not offering:
        why = f"all workers for queue {queue!r} are draining; {count}"
        return [Blocker(PLACEMENT, queue, MISPLACED, why, f"{some} stops draining")]
    unmet = unmet_conditions(key, [offer_of(tables, one) for one in offering])
    if not unmet and any(has_rejected(tables, one, key) for one in offering):
        if cause == ReturnCause.FOREIGN_JOURNAL:
            why = f"no eligible worker for queue {queue!r} can read its journal; {count}"
            return [Blocker(PLACEMENT, "journal", PARKED, why, f"{some} uses the same dialect")]
        if cause == ReturnCause.LOST_LOCK:
            why, when = "it has lost a lock", "an operator reruns the block or cancels the task"
            return [Blocker(PLACEMENT, "journal", PARKED, why, when)]
        if cause in NOT_CAUSED_BY_CODE:
            why, when = "it needs a decision", "an operator resolves the task"
            return [Blocker(PLACEMENT, "journal", PARKED, why, when)]
        if cause == ReturnCause.RELEASE_CANNOT_START:
            when = "an operator moves the run, or removes the cause and restarts a worker"
            return [Blocker(PLACEMENT, "release", PARKED, "no worker can start its release", when)]
        if cause in OF_REPLAY:
            why = f"no eligible worker for queue {queue!r} can replay it; {count}"
            when = f"{some} runs the earlier code, or an operator resolves the task"
            return [Blocker(PLACEMENT, "journal", PARKED, why, when)]
        why = f"every eligible worker for queue {queue!r} has rejected its payload; {count}"
        return [Blocker(PLACEMENT, "payload", PARKED, why, f"{some} runs code that accepts it")]
    if not unmet:
        why = f"no single worker for queue {queue!r} meets all of the task's requirements; {count}"
        return [Blocker(PLACEMENT, queue, MISPLACED, why, f"{some} meets all of them")]
    found = []
    for kind, name, wanted, _, _ in unmet:
        said = has_it(kind, name, wanted)
        why = f"no worker for queue {queue!r} {said}"
        found.append(Blocker(PLACEMENT, name, MISPLACED, why, f"{some} {said}"))
    found[-1] = found[-1]._replace(why=f"{found[-1].why}; {count}")
    return found


def has_rejected(tables: SchedulingTables, session_id: int, key: ClassKey) -> bool:
    """Return whether the tasks of a class are kept from a worker because it has rejected them."""
    worker = tables.workers.get(session_id)
    return worker is not None and rejects(tables, worker, key[1])


def held_by_gang(queue: str, size: int, room: int) -> Blocker:
    """The blocker of a gang that waits. `room`: so many of its tasks could run at a time if the
    workers of the queue had nothing else to do."""
    why = f"its gang of {size} tasks must start together"
    if room < size:
        why += f", but the workers for queue {queue!r} can run at most {room} of them concurrently"
        return Blocker(PLACEMENT, "gang", GANG, why, f"the workers have capacity for {size} tasks")
    return Blocker(PLACEMENT, "gang", GANG, why, f"{size} slots are free at the same time")


def too_narrow_for_gang(kind: str, name: str, size: int) -> Blocker:
    """The blocker of a gang whose tasks a limit or a concurrency key lets begin only one after the
    other."""
    what = "concurrency key" if kind == CONCURRENCY else "limit"
    why = (
        f"its gang of {size} tasks must start together, but {what} {name!r} does not have "
        "capacity for all of them"
    )
    return Blocker(
        kind, name, GANG, why, f"there is capacity to run {size} of these tasks concurrently"
    )


def behind_gang(queue: str, size: int) -> Blocker:
    """The blocker of what comes after a gang that holds slots back."""
    why = f"free slots are reserved for a gang of {size} tasks that is next in line"
    return Blocker(ORDER, queue, BEHIND_GANG, why, "the gang starts")


def behind_reserver(name: str, task_id: str, *, is_resource: bool) -> Blocker:
    """The blocker of a task for which a reservation leaves no room. `task_id` is the task that is
    next in line, or empty if the caller may not see it."""
    what, who = "resource" if is_resource else "limit", task_id or "a task of another queue"
    why = f"the free capacity of {what} {name!r} is reserved for {who}, which is next in line"
    kind = PLACEMENT if is_resource else LIMIT
    return Blocker(kind, name, RESERVED, why, f"{who} has taken it")


def no_workers(queue: str) -> str:
    """Say that a queue has no workers."""
    return f"no worker is connected to queue {queue!r}"


def waits_for(worker: str, key: str, left_ms: int) -> Blocker:
    """The blocker of a task whose worker has no room for it. `key`: its affinity key."""
    why = f"it is waiting for worker {worker!r}, which owns affinity key {key!r}"
    when = f"that worker has a free slot, or the affinity expires in {duration_text(left_ms)}"
    return Blocker(PLACEMENT, worker, AFFINITY, why, when)


class Obstructed(NamedTuple):
    """A limit that does not let a task through, and what of it does not. `key`: if only that key of
    the limit is in the way; `limit` then has the numbers of the key."""

    limit: Limit
    obstacle: Obstacle
    in_use: int
    cost: int
    key: KeyName | None = None


def obstructions(
    tables: SchedulingTables,
    namespace: str,
    demands: Demands,
    at: Moment,
    keys: Collection[KeyName] = (),
) -> list[Obstructed]:
    """Return what the named limits have against a task with these demands now. `keys`: those that
    the task has; without them, only what holds for all keys of a limit."""
    found = []
    for name, cost in demands.limits:
        limit = tables.limits.get((namespace, name))
        if limit is not None:
            in_use = tables.in_use.get(limit.name, 0)
            against = obstacles_of(tables, limit, at, cost)
            found += [Obstructed(limit, obstacle, in_use, cost) for obstacle in against]
            for key in keys:
                if key[0] == limit.name:
                    found += obstructions_of_key(tables, limit, at, cost, key)
    return found


def obstructions_of_key(
    tables: SchedulingTables, limit: Limit, at: Moment, cost: int, key: KeyName
) -> list[Obstructed]:
    """Return what one key of a limit has against a task, beside what holds for all of them."""
    common = obstacles_of(tables, limit, at, cost)
    own, in_use = state_of(tables, key, at.now_ms)
    against = obstacles_of(tables, limit, at, cost, key)[len(common) :]
    return [Obstructed(own, obstacle, in_use, cost, key) for obstacle in against]


def held_by_limit(one: Obstructed, holders: Sequence[str]) -> Blocker:
    """The blocker of a limit. `holders`: some tasks that use it."""
    kind = one.obstacle.kind
    if kind == REKEYING:
        return _held_by_change(one)
    if kind == limits.never_fits(one.limit, one.cost):
        return _held_for_ever(one)
    if kind == LIMIT:
        return _held_by_slots(one, holders)
    if kind == BUDGET:
        return _held_by_budget(one)
    return _held_for_a_while(one)


def _said(one: Obstructed) -> str:
    """The limit, and the key of it that is in the way."""
    name = f"limit {one.limit.name[1]!r}"
    if one.key is None:
        return name
    _, label, value = one.key
    return f"{name} for {label} {value!r}" if value else f"{name} for tasks without a {label}"


def _held_by_change(one: Obstructed) -> Blocker:
    name = one.limit.name[1]
    why = f"the label of limit {name!r} was changed, and its tasks are being assigned new keys"
    return Blocker(LIMIT, name, "LIMIT_CHANGING", why, "all tasks have their new keys")


def _held_for_ever(one: Obstructed) -> Blocker:
    name, kind = one.limit.name[1], one.obstacle.kind
    much = f"{one.cost} {'slots' if kind == LIMIT else 'units of budget'}"
    if one.key is not None and one.limit.budget is not None:
        why = f"it needs {much}, but {_said(one)} has a budget of {one.limit.budget.amount}"
        return Blocker(kind, name, "BUDGET", why, f"that budget is raised to at least {one.cost}")
    why = f"it needs {much} from limit {name!r}, which exceeds the limit's capacity"
    return Blocker(kind, name, kind.upper(), why, f"the limit is raised to at least {much}")


def _held_by_slots(one: Obstructed, holders: Sequence[str]) -> Blocker:
    name = one.limit.name[1]
    why = f"{one.in_use} of {one.limit.slots} slots of {_said(one)} are in use"
    why += f" by {', '.join(holders)}" if holders else ""
    return Blocker(LIMIT, name, "LIMIT", why, f"the limit has {counted(one.cost, 'free slot')}")


def _held_by_budget(one: Obstructed) -> Blocker:
    name, opens_in_ms = one.limit.name[1], one.obstacle.opens_in_ms
    later = (
        ""
        if opens_in_ms is None
        else f", or its next period starts in {duration_text(opens_in_ms)}"
    )
    return Blocker(BUDGET, name, "BUDGET", _shortage(one), f"the budget is raised{later}")


def _shortage(one: Obstructed) -> str:
    """Return why a budget has too little left for a task."""
    budget = one.limit.budget
    # With reservations in the way, `spent` may belong to a period that has ended.
    if budget is not None and budget.spent >= budget.amount and not one.in_use:
        key = one.key[2] if one.key else ""
        options = [("--key", Quoted(key)), ("--budget", "N")] if key else [("--amount", "N")]
        command = cited("coord limit set", Quoted(one.limit.name[1]), *options)
        return f"{_said(one)} has spent its budget of {budget.amount} (raise it with {command})"
    why = f"{_said(one)} has less than {one.cost} of its budget left"
    if one.key is not None and budget is not None:
        why += f", out of {budget.amount}"
    return f"{why} (running tasks have reserved {one.in_use})" if one.in_use else why


def _held_for_a_while(one: Obstructed) -> Blocker:
    kind, name, opens_in_ms = one.obstacle.kind, one.limit.name[1], one.obstacle.opens_in_ms
    reason = "LIMIT_PAUSED" if kind == PAUSE else kind.upper()
    if opens_in_ms is None:
        why = f"the circuit breaker of {_said(one)} is half-open, and another task is probing it"
        return Blocker(kind, name, reason, why, "that task succeeds")
    left = duration_text(opens_in_ms)
    if kind == PAUSE:
        why = f"{_said(one)} is paused for another {left}"
        return Blocker(kind, name, reason, why, f"it is resumed, or the pause ends in {left}")
    if kind == RATE:
        why = f"{_said(one)} is rate-limited for another {left}"
        return Blocker(kind, name, reason, why, f"the rate limit refills in {left}")
    why = f"the circuit breaker of {_said(one)} is open for another {left} after too many failures"
    return Blocker(kind, name, reason, why, f"the circuit breaker half-opens in {left}")


def held_by_key(key: str, most: int, running: Sequence[str]) -> Blocker:
    """The blocker of a concurrency key. `running`: some tasks that have it."""
    users = f" (running: {', '.join(running)})" if running else ""
    why = f"concurrency key {key!r} allows {counted(most, 'task')} at a time{users}"
    when = (
        "no task with this key is running"
        if most == 1
        else f"fewer than {most} tasks with this key are running"
    )
    return Blocker(CONCURRENCY, key, "CONCURRENCY", why, when, holder="".join(running[:1]))


def held_exclusively(key: str, holder: str, state: str) -> Blocker:
    """The blocker of a task whose exclusive key the task `holder` has, which is in this `state`."""
    why = f"concurrency key {key!r} is held by {holder}, which is {state}"
    if state == "parked":
        why += f": {cited('coord task explain', holder)} shows how to continue it"
    reason = "KEY_BLOCKED" if state == "parked" else "CONCURRENCY"
    return Blocker(CONCURRENCY, key, reason, why, f"{holder} finishes", holder=holder)


def held_in_line(key: str, holder: str, state: str, ahead: int, workflow: str = "") -> Blocker:
    """The blocker of a task that waits for its turn. `holder` has the turn and is in this `state`,
    and `ahead` further tasks wait before this one. `workflow`: that of a holder which cannot be
    retried alone."""
    why = f"ordered key {key!r} is held by {holder}, which is {state}"
    why += f", and {ahead} more {'task is' if ahead == 1 else 'tasks are'} ahead" if ahead else ""
    if state == "parked":
        why += f": {cited('coord task explain', holder)} shows how to continue it"
        return Blocker(
            CONCURRENCY, key, "KEY_BLOCKED", why, f"{holder} continues and finishes", holder=holder
        )
    if state != "dead":
        return Blocker(
            CONCURRENCY, key, "ORDERED", why, "the older tasks with this key finish", holder=holder
        )
    remedy = f"run {cited('coord task retry', holder)}"
    if workflow:
        remedy = f"check whether its workflow {workflow!r} can be resumed"
    advice = f"{remedy}, or run {cited('coord task cancel', holder)} to skip it"
    when = f"{holder} completes or is cancelled"
    return Blocker(CONCURRENCY, key, "KEY_BLOCKED", f"{why}: {advice}", when, holder=holder)
