"""The one way by which settled amounts reach the records of costs.

Whatever charges a budget also makes a *booking*: a model call, a charge of the task's own, or an
estimate that stood. So for each budget, the bookings add up to what it has spent."""

from __future__ import annotations

from collections.abc import Mapping

from coord.common.records import NamedTuple
from coord.core.base.context import Context
from coord.core.tasks.attempts.model_calls import (
    EMPTY_CALL,
    PROVISIONAL,
    TAKEN_BACK,
    CallKind,
    ReportedCall,
)
from coord.core.tasks.events import Change
from coord.core.tasks.records import Task
from coord.core.tasks.tables import TaskTables


class Booking(NamedTuple):
    """A settled amount. `call.charges` has what budgets were charged for it. With a `sign` of -1,
    it takes back the equal booking that was made at `wall_ms`."""

    call: ReportedCall
    wall_ms: int
    sign: int = 1


def book(ctx: Context, tables: TaskTables, task: Task, token: int, bookings: list[Booking]) -> None:
    """Record what a task has cost under a lease. The caller has just taken a revision, which no
    other record of the history may have."""
    for call, wall_ms, sign in bookings:
        tables.add_to_totals(ctx, task, call, wall_ms, sign)
        for name, _ in call.charges:
            tables.events.note(Change.CHARGED, task, 0, name)
    if bookings and tables.recorder is not None:
        calls = [
            call if sign > 0 else call._replace(number=TAKEN_BACK) for call, _, sign in bookings
        ]
        tables.recorder.models_called(task, token, calls)


def other_charges(kind: CallKind, amounts: Mapping[str, int], wall_ms: int) -> list[Booking]:
    """Return the booking for final amounts that belong to no model call, unless all are 0."""
    charges = tuple([(name, amount) for name, amount in sorted(amounts.items()) if amount])
    return [Booking(EMPTY_CALL._replace(kind=int(kind), charges=charges), wall_ms)] * bool(charges)


def assumed_estimate(name: str, amount: int, wall_ms: int, sign: int = 1, use: int = 0) -> Booking:
    """Return the booking for an estimate that a late report may replace. The number of a `use`
    distinguishes equal estimates of one lease."""
    kind, charges = int(CallKind.ESTIMATE), ((name, amount),)
    call = EMPTY_CALL._replace(number=PROVISIONAL, kind=kind, request=use, charges=charges)
    return Booking(call, wall_ms, sign)
