"""The limits that a running attempt waits for, in a `ctx.limit` block or before a model request.

The state records which budgets have refused a request. A block's wait is a long poll that
reaches the log only once the limit has room, so the leader passes these waits in."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from coord.common.records import NamedTuple
from coord.core.auth.grants import Grants
from coord.core.explain.blockers import holders_of
from coord.core.scheduling.blockers import (
    BUDGET,
    LIMIT,
    Blocker,
    Obstructed,
    held_by_limit,
    obstructions,
)
from coord.core.scheduling.needs import Demands
from coord.core.scheduling.queries import moment
from coord.core.state import State
from coord.core.tasks.attempts.reservations import key_for
from coord.core.tasks.commands.limits import TakeLimit
from coord.core.tasks.records import Task

AWAITS_LIMIT: Final = "AWAITS_LIMIT"
_MAX_SHOWN: Final = 3

OpenTakes = Callable[[str], Iterable[TakeLimit]]
"""Returns the waiting requests of the task with an ID."""


class LimitWait(NamedTuple):
    """A limit that a task waits for. `obstacles` is empty if only its turn has not come."""

    name: str
    is_request: bool
    obstacles: Sequence[Obstructed]

    @property
    def is_budget(self) -> bool:
        return self.is_request or any(one.obstacle.kind == BUDGET for one in self.obstacles)


def limit_waits(state: State, task: Task, now_ms: int, takes: OpenTakes | None) -> list[LimitWait]:
    """Return the first few limits that a task waits for, or nothing if it is not running."""
    if task.lease is None:
        return []
    refused = () if task.spending is None else task.spending.refused
    costs, taken = dict.fromkeys(refused, 1), task.lease.uses or {}
    for one in () if takes is None else takes(task.task_id):
        is_open = one.fencing_token == task.token and (one.name, one.use) not in taken
        if is_open and not one.for_request:
            costs.setdefault(one.name, one.cost)
    tables, namespace, found = state.task_tables.scheduling, task.queue[0], []
    for name in [one for one in sorted(costs) if (namespace, one) in tables.limits][:_MAX_SHOWN]:
        key, demands = (
            key_for(tables, (namespace, name), task),
            Demands(limits=((name, costs[name]),)),
        )
        keys = [] if key is None else [key]
        against = obstructions(tables, namespace, demands, moment(state, now_ms), keys)
        if name in refused:  # a request ignores the other parts of a limit
            against = [one for one in against if one.obstacle.kind == BUDGET]
        found.append(LimitWait(name, name in refused, against))
    return found


def report_limit_waits(
    state: State, task: Task, now_ms: int, takes: OpenTakes | None, caller: Grants | None
) -> tuple[list[tuple[str, str]], list[Blocker]]:
    """Return the reasons with their sentences, and the blockers."""
    found, blockers, queue = list[tuple[str, str]](), list[Blocker](), state.queues[task.queue]
    for wait in limit_waits(state, task, now_ms, takes):
        own = [held_by_limit(one, holders_of(state, queue, one, caller)) for one in wait.obstacles]
        said = f"its handler is waiting for limit {wait.name!r}"
        if wait.is_request:
            said = f"a model request is waiting for budget {wait.name!r}"
        own = own or [_turn(wait)]
        found.append((AWAITS_LIMIT, f"{said}: {', and '.join(one.why for one in own)}"))
        found += [(one.reason, "") for one in own]
        blockers += [one._replace(since_ms=task.since_ms) for one in own]
    return found, blockers


def _turn(wait: LimitWait) -> Blocker:
    kind = BUDGET if wait.is_request else LIMIT
    return Blocker(kind, wait.name, kind.upper(), "its turn has not come yet", "its turn comes")
