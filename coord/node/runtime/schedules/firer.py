"""The leader's timer for schedules: it proposes a step for each one that is due in the agenda.

It keeps nothing that matters: positions are replicated, and the state machine refuses a step that
is outdated. Idle schedules cost one timer in all."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import fields
from functools import partial
from typing import Any, Final

import structlog

from coord.core.base.names import Name
from coord.core.base.refusal import Rejected
from coord.core.domains import cost_us, text_of
from coord.core.schedules.firing import FireSchedule
from coord.core.schedules.state import ScheduleTables, schedule_tables
from coord.node.codec.schedules import ScheduleKind
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.errors import CallError
from coord.node.runtime.proposer import Proposer
from coord.node.runtime.scheduler import Outcome, Timer, Timers
from coord.node.runtime.schedules.planning import plan
from coord.node.runtime.state_machine import ReplicatedStateMachine
from coord.pb.schedule_pb2 import FireScheduleRequest
from coord.replication.port import ReplicationError

log = structlog.get_logger()

_FIELDS: Final = tuple(one.name for one in fields(FireSchedule))
_MAX_UNDER_WAY: Final = 128
_EFFORT_PER_TURN: Final = 200  # due times computed in one turn of the event loop
_AFTER_REFUSAL_S: Final = 0.2
# Timers do not notice a step of the wall clock. Any log entry does, so this bound matters only in
# a cluster without clients.
_MAX_SLEEP_S: Final = 600.0


def _accept(command: FireSchedule, user: str) -> Rejected | None:
    return None


class ScheduleFirer:
    """Call `look` after every applied entry; it is cheap while nothing is due. A server sets
    `check_quota`, which returns why the cluster has no room for a user's command."""

    def __init__(
        self,
        state_machine: ReplicatedStateMachine,
        clock: ClusterClock,
        proposer: Proposer[Any],
        timers: Timers,
    ) -> None:
        self.check_quota: Callable[[FireSchedule, str], Rejected | None] = _accept
        self._state_machine = state_machine
        self._clock = clock
        self._proposer = proposer
        self._timers = timers
        self._leading = False
        self._timer: Timer | None = None
        self._timer_due = 0.0
        self._under_way: set[Name] = set()

    def lead(self) -> None:
        """Start firing, because this node leads."""
        self._leading = True
        self.look()

    def rest(self) -> None:
        """Stop firing, because another node leads, or none."""
        self._leading = False
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def look(self) -> None:
        """Check when a schedule is due next, which may have changed."""
        if self._leading and (agenda := self._tables().agenda):
            self._wake_at(agenda.first()[0])

    def _tables(self) -> ScheduleTables:
        return schedule_tables(self._state_machine.state)

    def _wake_at(self, unix_ms: int) -> None:
        if self._state_machine.state.ctx.on_hold:
            return
        sleep_s = min(max(unix_ms - self._clock.wall_ms(), 0) / 1_000, _MAX_SLEEP_S)
        due = self._timers.time() + sleep_s
        if self._timer is not None:
            if self._timer_due <= due:
                return
            self._timer.cancel()
        self._timer_due = due
        self._timer = self._timers.call_at(due, self._fire_due)

    def _fire_due(self) -> None:
        self._timer = None
        if self._state_machine.state.ctx.on_hold:
            return
        tables, now_ms, effort = self._tables(), self._clock.wall_ms(), 0
        for wake_ms, name in tables.agenda:
            if len(self._under_way) >= _MAX_UNDER_WAY:
                return  # the end of a step looks again
            if name in self._under_way:
                continue
            if wake_ms > now_ms or effort >= _EFFORT_PER_TURN:
                self._wake_at(wake_ms)
                return
            step = plan(tables.schedules[name], now_ms)
            effort += step.effort
            self._propose(name, step.command)

    def _propose(self, name: Name, command: FireSchedule) -> None:
        self._under_way.add(name)
        schedule = self._tables().schedules[name]
        backfill = schedule.backfill if command.backfill else None
        author = schedule.author if backfill is None else backfill.author
        if (full := self.check_quota(command, author.user if author else "")) is not None:
            command.problem = text_of(full)
        request = FireScheduleRequest(**{field: getattr(command, field) for field in _FIELDS})
        raw = request.SerializeToString()
        cost = cost_us(self._state_machine.state, command, len(raw), namespace=name[0])
        try:
            outcome = self._proposer.submit(
                ScheduleKind.FIRE_SCHEDULE, raw, command, namespace=name[0], cost_us=cost
            )
        except CallError, ReplicationError:
            self._postpone(name)
        else:
            outcome.add_done_callback(partial(self._ended, name, command))

    def _ended(self, name: Name, command: FireSchedule, outcome: Outcome[Any]) -> None:
        is_applied = not outcome.cancelled() and outcome.exception() is None
        schedule = self._tables().schedules.get(name)
        if schedule is not None and schedule.mod_revision == command.mod_revision:
            self._postpone(name)  # nothing has changed, so the same step would follow
            return
        if command.missed and is_applied and not isinstance(outcome.result(), Rejected):
            log.warning(
                "schedule_missed", namespace=name[0], schedule=name[1], due_times=command.missed
            )
        self._release(name)

    def _postpone(self, name: Name) -> None:
        self._timers.call_at(self._timers.time() + _AFTER_REFUSAL_S, partial(self._release, name))

    def _release(self, name: Name) -> None:
        self._under_way.discard(name)
        self.look()
