"""How fit a node is to lead: the state of its stores and of its client port, and whether it is
replaying its log.

This only influences which node leads. No safety rule of Raft depends on it."""

from __future__ import annotations

import math
from collections.abc import Callable
from enum import IntEnum
from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.replication.engine.log import EngineLog
from coord.replication.engine.pysyncobj import HardenedEngine
from coord.replication.port import DiskFault, Role
from coord.replication.raft.vitals.exchange import Vitals
from coord.replication.settings import MEBIBYTE, ReplicaSettings

STALL_S: Final = 2.0
RECOVERED_S: Final = 300.0
_REPLAY_BYTES: Final = 4 * MEBIBYTE


class Condition(IntEnum):
    """The conditions of a node, from best to worst. Messages carry these numbers."""

    FIT = 0
    RECOVERED = 1  # from a recent disk fault
    IMPAIRED = 2  # by a fault that does not stop it from committing and applying entries
    NOT_SERVING = 3  # it stores entries, but is replaying its log or clients cannot reach it
    BLOCKED = 4


class StoreState(NamedTuple):
    """A store's report. `progress` is None while it is idle, and changes while it works."""

    progress: int | None = None
    fault: DiskFault | None = None


@dataclass(slots=True)
class _Watch:
    name: str
    report: Callable[[], StoreState]
    vital: bool
    progress: int | None = None
    progressed_at: float = 0.0


class Health:
    """The condition of one node as of its last tick. `faults` has the faulty stores by name.

    `reported` is the condition that peers see. It improves with a delay, so that a disk which
    stalls in every write does not look healthy in between."""

    def __init__(
        self, log: EngineLog, engine: HardenedEngine, vitals: Vitals, settings: ReplicaSettings
    ) -> None:
        self._log = log
        self._engine = engine
        self._vitals = vitals
        self._stall_s = max(STALL_S, 2 * settings.election.min_s)
        self._replay_entries = settings.replay_entries
        self._replays_until = log.start_of_tail(_REPLAY_BYTES)
        self._watches: list[_Watch] = []
        self._reported_until = dict.fromkeys(Condition, -math.inf)
        self.faults: dict[str, DiskFault] = {}
        self.condition = self.reported = self._without_faults()

    @property
    def is_slow(self) -> bool:
        """True if a peer's disk is clearly faster."""
        return DiskFault.SLOW in self.faults.values()

    def watch(self, name: str, report: Callable[[], StoreState], *, vital: bool = False) -> None:
        """Call `report` at every tick. A leader cannot serve without a `vital` store."""
        self._watches.append(_Watch(name, report, vital))

    def tick(self, now: float, may_apply: Callable[[], bool]) -> None:
        """Examine the stores. `now` must not count time in which the process could not run."""
        self.faults, self.condition = {}, self._without_faults()
        until = self._reported_until
        for watch in self._watches:
            if (fault := self._fault_of(watch, now)) is None:
                continue
            self.faults[watch.name] = fault
            blocks = watch.vital or (fault is DiskFault.STALLED and not may_apply())
            caused = Condition.BLOCKED if blocks else Condition.IMPAIRED
            self.condition = max(self.condition, caused)
            until[caused], until[Condition.RECOVERED] = now + 1.5 * self._stall_s, now + RECOVERED_S
        self.reported = max([self.condition, *[one for one, end in until.items() if now < end]])

    def _fault_of(self, watch: _Watch, now: float) -> DiskFault | None:
        progress, fault = watch.report()
        if progress is None or progress != watch.progress or fault is not None:
            watch.progress, watch.progressed_at = progress, now
        return DiskFault.STALLED if now - watch.progressed_at >= self._stall_s else fault

    def _without_faults(self) -> Condition:
        """A leader's own entries do not count as replay: that load would follow it to any node."""
        engine = self._engine
        end = engine.own_term_index if engine.role is Role.LEADER else self._log.last_index
        ready_at = max(end - self._replay_entries, min(end, self._replays_until))
        serves = engine.applied_index >= ready_at and not self._vitals.is_unreachable
        return Condition.FIT if serves else Condition.NOT_SERVING
