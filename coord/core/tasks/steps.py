"""Invariants of what can happen to tasks and queues from one state to a later one."""

from __future__ import annotations

from typing import NamedTuple

from coord.core.base.invariants import invariant
from coord.core.base.names import Name
from coord.core.state import State
from coord.core.tasks.commands import TaskState
from coord.core.tasks.records import Queue
from coord.core.tasks.states import REACHABLE


class Marks(NamedTuple):
    """What `check_step` needs to remember of an earlier state."""

    tasks: dict[int, tuple[TaskState, int, int, bytes]]
    queues: dict[int, Name]  # of the tasks
    totals: dict[Name, tuple[int, ...]]
    kept: frozenset[int]  # for their parents


def mark(state: State) -> Marks:
    """The marks of a state; costs a walk over it."""
    return Marks(
        {t.serial: (t.state, t.mod_revision, t.token, t.result) for t in state.tasks.values()},
        {t.serial: t.queue for t in state.tasks.values()},
        {q.name: _totals(q) for q in state.queues.values()},
        frozenset([t.serial for t in state.tasks.values() if t.kept]),
    )


def check_step(before: Marks, after: Marks) -> None:
    """Raise InvariantViolation for a step that cannot be."""
    for serial, (was, mod, token, result) in before.tasks.items():
        if serial not in after.tasks:
            continue
        now_is, now_mod, now_token, now_result = after.tasks[serial]
        where = (serial, was, now_is)
        invariant(mod <= now_mod, "task revision does not go back", where)
        invariant(token <= now_token, "task token does not go back", where)
        invariant((was is now_is) or mod < now_mod, "a transition takes a revision", where)
        possible = now_is is was or now_is in REACHABLE[was]
        invariant(possible, "a task takes the ways there are", where)
        if was is TaskState.COMPLETED:
            released = serial in before.kept and serial not in after.kept  # takes a revision
            same = now_result == result and (now_mod == mod or released)
            invariant(same, "a completed task does not change", where)
    lasting = {before.queues[serial] for serial in before.tasks.keys() & after.tasks.keys()}
    for name, totals in before.totals.items():
        if name not in lasting:
            continue  # the queue may have been deleted, and made anew
        grown = all(a <= b for a, b in zip(totals, after.totals[name], strict=True))
        invariant(grown, "queue totals do not decrease", name)


def _totals(queue: Queue) -> tuple[int, ...]:
    return (
        queue.submitted_total,
        queue.completed_total,
        queue.dead_total,
        queue.cancelled_total,
        queue.lost_leases_total,
        queue.retried_total,
    )
