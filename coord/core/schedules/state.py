"""The tables of schedules, the agenda that is derived from them, and their invariants."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from coord.core.base.context import Context
from coord.core.base.invariants import invariant
from coord.core.base.levels import OPEN_RUNS_LEVEL, SCHEDULES_LEVEL
from coord.core.base.limits import Limits
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected
from coord.core.base.sorted_keys import SortedKeys
from coord.core.base.table import GivenRow, Row, Table
from coord.core.schedules.errors import run_is_open
from coord.core.schedules.records import (
    NEVER,
    Overlap,
    Run,
    Schedule,
    decode_schedule,
    encode_schedule,
)
from coord.core.state import State
from coord.core.tasks.controls import SCHEDULE, Turn
from coord.core.tasks.overlap import ScheduledRun
from coord.core.tasks.records import task_id_of
from coord.core.workflows.lifecycle.transitions import has_pending_handlers
from coord.core.workflows.state.records import GOES_ON, TERMINAL
from coord.core.workflows.state.tables import FlowTables, find_definition

STARTED: Final = "started"
SKIPPED: Final = "skipped"
MISSED: Final = "missed"
_MAX_OLDER_RUNS: Final = 64


class ScheduleTables:
    """The schedules, and the totals of all that ever existed. It implements `overlap.Schedules`."""

    __slots__ = (
        "adopted",
        "agenda",
        "awaited",
        "blocked",
        "flows",
        "paused",
        "schedules",
        "size",
        "tasks",
        "totals",
    )

    def __init__(self, flows: FlowTables) -> None:
        self.flows = flows
        self.tasks = flows.tasks
        self.tasks.schedules = self
        self.schedules: Table[Name, Schedule] = Table(
            "schedules", encode_schedule, decode_schedule, place=1200
        )
        self.totals: Table[str, int] = Table("schedule_totals", _encode, _decode, place=1201)
        # ---- derived
        # When the leader next has to look at each schedule. Every node keeps it, so a new leader
        # has nothing to compute. No command reads it.
        self.agenda: SortedKeys[tuple[int, Name]] = SortedKeys()
        self.awaited: dict[int, Name] = {}
        self.adopted: dict[Name, set[Name]] = {}  # the schedules of each application
        self.size = 0
        self.paused = 0
        self.blocked = 0

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [self.schedules, self.totals]

    def add_to_total(self, outcome: str, count: int) -> None:
        """Count due times with one outcome."""
        known = self.totals.get(outcome)
        if known is not None:
            self.totals.replace(outcome, known + count)
        elif count:
            self.totals.insert(outcome, count)

    def open_run(self, schedule: Schedule) -> Run | None:
        """Return the unfinished run that a new one must not overlap, if there is one."""
        if schedule.policy.overlap == Overlap.ALLOW:
            return None
        return next(filter(self._is_open, reversed(schedule.runs)), None)

    def add_run(self, ctx: Context, schedule: Schedule, run: Run) -> None:
        """Record a new run, and keep the unfinished ones for a policy that forbids overlaps. Of a
        long backlog, those that are likely to end last stay: the oldest and the newest."""
        if ctx.level >= OPEN_RUNS_LEVEL:
            # Only the latest run of a backfill makes regular due times wait under every policy.
            older = [
                one._replace(is_backfill=False) for one in filter(self._is_open, schedule.runs)
            ]
            if len(older) > _MAX_OLDER_RUNS:
                del older[_MAX_OLDER_RUNS // 2]
            schedule.older_runs = tuple(older)
        schedule.last_run = run

    def _is_open(self, run: Run) -> bool:
        if run.workflow_id:
            workflow = self.flows.workflows.get(run.serial)
            if workflow is None:
                return False
            return workflow.state not in TERMINAL or has_pending_handlers(workflow)
        task = self.tasks.tasks.get(run.serial)
        return task is not None and not task.finished

    def must_wait(self, schedule: Schedule, run: Run) -> bool:
        """Return whether regular due times wait for an open run. A backfill always does."""
        overlap = schedule.policy.overlap
        if overlap == Overlap.QUEUE or run.is_backfill:
            return True
        if overlap != Overlap.CANCEL or not run.workflow_id:
            return False
        return self.flows.workflows[run.serial].state not in GOES_ON  # stopping or cleaning up

    def enter(self, schedule: Schedule) -> None:
        """Add a schedule to the derived data, after it was created or changed."""
        self._count(schedule, 1)
        run = self.open_run(schedule)
        if run is None:
            self._move(schedule, min(schedule.regular_wake_ms, schedule.backfill_wake_ms))
            return
        waits = self.must_wait(schedule, run)
        self._move(schedule, NEVER if waits else schedule.regular_wake_ms)
        if waits or schedule.backfill is not None:
            self.awaited[run.serial] = schedule.name

    def leave(self, schedule: Schedule) -> None:
        """Remove a schedule from the derived data, before it is changed or deleted."""
        self._count(schedule, -1)
        self._move(schedule, NEVER)
        for run in schedule.runs:
            self.awaited.pop(run.serial, None)

    def is_exclusive(self, run: ScheduledRun) -> bool:
        """Any submitter can set labels, so the run must also match the schedule's target."""
        schedule = self.schedules.get(run.schedule)
        if schedule is None or schedule.policy.overlap == Overlap.ALLOW:
            return False
        if not run.workflow_id:
            return dict(schedule.target.options).get("queue") == run.target
        stored = find_definition(self.flows, run.schedule[0], schedule.target.definition)
        return stored is not None and stored.definition.name == run.target

    def turn_of(self, run: ScheduledRun | None) -> Turn | None:
        if run is None or not self.is_exclusive(run):
            return None
        is_known = any(one.serial == run.serial for one in self.schedules[run.schedule].runs)
        return Turn(SCHEDULE, *run.schedule) if is_known else None

    def check(self, run: ScheduledRun) -> Rejected | None:
        other = self.open_run(self.schedules[run.schedule]) if self.is_exclusive(run) else None
        if other is None:
            return None
        return run_is_open(run.schedule[1], other.workflow_id or task_id_of(other.serial))

    def adopt(self, run: ScheduledRun) -> None:
        if self.is_exclusive(run):
            schedule = self.schedules.edit(run.schedule)
            self.leave(schedule)
            schedule.last_run = Run(run.serial, run.workflow_id, run.due_ms, is_backfill=False)
            self.enter(schedule)

    def run_ended(self, serial: int) -> None:
        schedule = self.schedules[self.awaited.pop(serial)]
        self._move(schedule, min(schedule.regular_wake_ms, schedule.backfill_wake_ms))

    def _move(self, schedule: Schedule, wake_ms: int) -> None:
        if schedule.wake_ms != NEVER:
            self.agenda.remove((schedule.wake_ms, schedule.name))
        schedule.wake_ms = wake_ms
        if wake_ms != NEVER:
            self.agenda.add((wake_ms, schedule.name))

    def _count(self, schedule: Schedule, sign: int) -> None:
        size, namespace, usage = sign * schedule.size, schedule.name[0], self.tasks.other_bytes
        self.size += size
        usage[namespace] = usage.get(namespace, 0) + size
        if not usage[namespace]:
            del usage[namespace]
        self.paused += sign * (schedule.pause is not None)
        self.blocked += sign * is_blocked(schedule)
        if schedule.declarer is not None:
            for application in schedule.declarer.applications:
                if sign > 0:
                    self.adopted.setdefault((namespace, application), set()).add(schedule.name)
                    continue
                self.adopted[namespace, application].remove(schedule.name)
                if not self.adopted[namespace, application]:
                    del self.adopted[namespace, application]


def is_blocked(schedule: Schedule) -> bool:
    """Return whether a start was refused and will be tried again."""
    backfill = schedule.backfill
    if backfill is not None and backfill.retry_ms and not backfill.held:
        return True
    return schedule.pause is None and schedule.retry_ms > 0


def _encode(outcome: str, count: int) -> Row:
    return (outcome, count)


def _decode(row: GivenRow) -> tuple[str, int]:
    return row[0], row[1]


def schedule_tables(state: State) -> ScheduleTables:
    """Return the tables of this domain."""
    tables: ScheduleTables = state.parts["schedules"]
    return tables


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> ScheduleTables:
    """Return empty tables."""
    return ScheduleTables(parts["workflows"])


def tables_size(tables: ScheduleTables) -> int:
    """Return the bytes of all rows."""
    return tables.size


def rebuild(ctx: Context, tables: ScheduleTables) -> None:
    for schedule in tables.schedules.values():
        tables.enter(schedule)


def check(state: State) -> None:
    tables = schedule_tables(state)
    known = list(tables.schedules.values())
    invariant(not known or state.level >= SCHEDULES_LEVEL, "schedules need their level", known)
    listed = sorted([(one.wake_ms, one.name) for one in known if one.wake_ms != NEVER])
    invariant(listed == list(tables.agenda), "agenda of schedules", listed)
    counts = (
        sum([one.size for one in known]),
        sum([one.pause is not None for one in known]),
        sum([is_blocked(one) for one in known]),
    )
    invariant(counts == (tables.size, tables.paused, tables.blocked), "counts of schedules", counts)
    adopted = {(at[1], name) for at, names in tables.adopted.items() for name in names}
    declared = [(one.declarer.applications, one.name) for one in known if one.declarer]
    expected = {(at, name) for applications, name in declared for at in applications}
    invariant(adopted == expected, "schedules of applications", sorted(adopted))
    for one in known:
        is_ahead = not one.next_ms or one.next_ms > one.after_ms
        invariant(is_ahead, "next due time is after the position", one.name)
        if one.wake_ms > min(one.regular_wake_ms, one.backfill_wake_ms):
            run = tables.open_run(one)
            is_woken = run is not None and run.serial in tables.awaited
            invariant(is_woken, "a waiting schedule is woken by its run", one.name)
