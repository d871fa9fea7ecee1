"""What a node does of itself around its state machine, put together: it proposes, lets time pass,
keeps the feature level and lets claims through. Whoever runs a node tells the driver what happens.

It does no I/O: a server runs it on its event loop, and the simulator on a simulated clock.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final, Generic, Protocol, cast

from coord.core.base.levels import HIGHEST_LEVEL, LOWEST_LEVEL
from coord.core.base.names import Name
from coord.core.base.request import Event, EventKind
from coord.core.cluster.hold import HoldEvent
from coord.core.scheduling.state import SchedulingEvent
from coord.node.codec.envelope import BatchCache
from coord.node.runtime.claim_queue import ClaimQueue
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.level_keeper import Builds, LevelKeeper
from coord.node.runtime.matches import Matches
from coord.node.runtime.parts import Leadership, Part
from coord.node.runtime.proposer import EntryLog, Proposer, ProposerLimits
from coord.node.runtime.scheduler import OutcomeT, Scheduler
from coord.node.runtime.schedules.firer import ScheduleFirer
from coord.node.runtime.state_machine import ReplicatedStateMachine
from coord.node.runtime.task_supply import TaskSupply
from coord.node.runtime.ticker import Ticker
from coord.node.runtime.timekeeper import Timekeeper
from coord.node.runtime.workflows.value_supply import ValueSupply
from coord.replication.port import NotLeaderError

_FINISHED: Final = EventKind.TASK_FINISHED
_OPENING: Final = frozenset({SchedulingEvent.LIMIT_FREED, SchedulingEvent.KEY_OPENED})
"""Events after which a limit may let tasks through that it has held."""


class DriverLog(EntryLog, Builds, Protocol):
    """What the driver needs of replication; a `Replicator` has it."""


class Driver(Part, Generic[OutcomeT]):
    """See the module. `cache` is the one that `state_machine` applies from. For
    `records_time`, see `coord.node.runtime.timekeeper`."""

    def __init__(
        self,
        replicator: DriverLog,
        state_machine: ReplicatedStateMachine,
        clock: ClusterClock,
        cache: BatchCache,
        leadership: Leadership,
        scheduler: Scheduler[Any],
        limits: ProposerLimits | None = None,
        founding_level: int = HIGHEST_LEVEL,
        *,
        records_time: bool = True,
    ) -> None:
        self._records_time = records_time
        self._clock = clock
        self._awaits_level = False  # it leads, but its state is below LOWEST_LEVEL
        self.proposer: Proposer[OutcomeT] = Proposer(replicator, clock, cache, scheduler, limits)
        self.claims: ClaimQueue[Any] = ClaimQueue(
            TaskSupply(state_machine, clock),
            scheduler,
            Matches(self.proposer, lambda: state_machine.state),
        )
        self.levels = LevelKeeper(
            replicator, state_machine, self.proposer, leadership, scheduler, founding_level
        )
        self._supply = ValueSupply(state_machine, self.proposer, scheduler)
        self.schedules = ScheduleFirer(state_machine, clock, self.proposer, scheduler)
        self._ticker = Ticker(
            clock, state_machine.next_deadline_ms, self.proposer.propose_empty, scheduler
        )
        self._timekeeper = Timekeeper(
            clock, lambda: state_machine.state, self.proposer.propose_empty, scheduler
        )

    def on_applied(self, events: Iterable[Event]) -> None:
        """See `Part.on_applied`."""
        for event in events:
            if event.kind is _FINISHED:  # most events, and nobody here waits for them
                continue
            if event.kind is EventKind.TASK_READY:
                self.claims.look((cast(Name, event.subject),))
            elif event.kind in _OPENING:
                self.claims.limit_freed(cast(Name, event.subject))
            elif event.kind is SchedulingEvent.WORKER_CHANGED:
                self.claims.worker_changed(int(cast(str, event.subject)))
                self.claims.look_where_workers_matter()
            elif event.kind is SchedulingEvent.REJECTIONS_ENDED:
                self.claims.offer_again(cast(Name, event.subject))
            elif event.kind is EventKind.SESSION_ENDED:
                self.claims.look_where_workers_matter()
            elif event.kind is HoldEvent.LIFTED:
                self.claims.look_everywhere()
        self.levels.tell()
        if self._awaits_level:
            self._lead()
        self._ticker.look()
        self._timekeeper.look()
        self._supply.look()
        self.schedules.look()

    def on_restored(self) -> None:
        """See `Part.on_restored`."""
        self.claims.look_everywhere()
        self.levels.tell()
        if self._awaits_level:
            self._lead()
        self._ticker.look()
        self._timekeeper.look()
        self._supply.look()
        self.schedules.look()

    def on_leader_change(self, leadership: Leadership) -> None:
        """See `Part.on_leader_change`."""
        if leadership.is_leader:
            self._clock.start()
            self._lead()
            self.levels.lead()
            return
        self._clock.stop()
        self.rest()
        # Nothing of these was logged: their calls follow the leadership.
        moved = NotLeaderError(leadership.leader_id)
        self.proposer.fail_waiting(moved)
        self.end_waits(moved)

    def _lead(self) -> None:
        """Start the leader's own work, but not under rules that are only kept for replay."""
        self._awaits_level = self.levels.level < LOWEST_LEVEL
        if self._awaits_level:
            return
        self._ticker.lead()
        if self._records_time:
            self._timekeeper.lead()
        self._supply.lead()
        self.schedules.lead()

    def end_waits(self, error: Exception) -> None:
        """See `Part.end_waits`: claims wait here."""
        self.claims.end_all(error)

    def rest(self) -> None:
        """Propose nothing of itself any more: this node is on its way out, or leads no more."""
        self._awaits_level = False
        self._ticker.rest()
        self._timekeeper.rest()
        self.levels.rest()
        self._supply.rest()
        self.schedules.rest()
