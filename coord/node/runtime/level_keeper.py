"""The feature level at run time. The level keeper tells replication which level is in force.

No node serves below LOWEST_LEVEL, so a leader that finds a lower one raises it first: a new cluster
to the highest level, and stored data to LOWEST_LEVEL. Beyond that, an operator raises the level
(`coord cluster level raise`), because the previous release cannot be used afterwards.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Generic, Protocol

import structlog

from coord.core.base.levels import HIGHEST_LEVEL, LOWEST_LEVEL
from coord.core.cluster.commands import RaiseLevel
from coord.node.codec.cluster import ClusterKind
from coord.node.runtime import errors
from coord.node.runtime.errors import CallError
from coord.node.runtime.parts import Leadership
from coord.node.runtime.proposer import Proposer
from coord.node.runtime.scheduler import Outcome, OutcomeT, Timer, Timers
from coord.node.runtime.state_machine import ReplicatedStateMachine
from coord.pb import cluster_pb2 as pb
from coord.replication.port import ReplicationError

log = structlog.get_logger()

_LOOK_AGAIN_S = 0.05
_CONNECT_S = 3.0  # within which a running member has reported its level


class Builds(Protocol):
    """The part of replication that the level keeper needs; a `Replicator` implements it."""

    @property
    def member_levels(self) -> dict[str, int | None]:
        """See `Replicator.member_levels`."""
        ...

    @property
    def has_unapplied_data(self) -> bool:
        """See `Replicator.has_unapplied_data`."""
        ...

    def require_level(self, level: int) -> None:
        """See `Replicator.require_level`."""
        ...


class LevelKeeper(Generic[OutcomeT]):
    """The level keeper of a node. A new cluster starts at `founding_level`, or at the highest
    level that the connected members support."""

    def __init__(
        self,
        replicator: Builds,
        state_machine: ReplicatedStateMachine,
        proposer: Proposer[OutcomeT],
        leadership: Leadership,
        timers: Timers,
        founding_level: int = HIGHEST_LEVEL,
    ) -> None:
        self._replicator = replicator
        self._state_machine = state_machine
        self._proposer = proposer
        self._leadership = leadership
        self._told = 0
        self._unheard_until: float | None = None
        self._timers = timers
        self._founding_level = founding_level
        self._timer: Timer | None = None

    @property
    def level(self) -> int:
        """The level in force, as applied on this node."""
        return self._state_machine.state.level

    def tell(self) -> None:
        """Make replication refuse builds that do not support the level in force."""
        if self.level != self._told:
            self._told = self.level
            self._replicator.require_level(self._told)

    def lead(self) -> None:
        """Start leading, and keep trying to raise a level at which the node cannot serve."""
        self.rest()
        if self.level >= LOWEST_LEVEL:
            return
        if (level := self._first_level()) is None:
            self._try_again()
            return
        if self._state_machine.state.revision:
            log.info("level_raising", before=self.level, after=level)
        try:
            self._propose(level).add_done_callback(self._raised)
        except (CallError, ReplicationError) as error:
            self._failed(error)

    def rest(self) -> None:
        """Stop leading: another node leads, or none."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def missing(self, level: int) -> dict[str, int | None]:
        """Return the members that do not support `level`, or have not reported it on a live
        connection."""
        levels = self._replicator.member_levels
        return {
            node_id: levels.get(node_id)
            for node_id in self._leadership.members
            if (levels.get(node_id) or 0) < level
        }

    def raise_to(self, level: int) -> OutcomeT | None:
        """Raise the level. The outcome is set once the level is in force. Return None if it is in
        force already.

        Raises a definite CallError if a member does not support the level, and whatever the
        proposer raises."""
        if level <= self.level:
            return None
        if level > HIGHEST_LEVEL:
            raise errors.invalid(
                f"level is {level}; this build supports levels up to {HIGHEST_LEVEL}", "level"
            )
        missing = self.missing(level)
        if missing:
            raise _members_behind(level, missing)
        return self._propose(level)

    def _propose(self, level: int) -> OutcomeT:
        raw = pb.RaiseLevelRequest(level=level).SerializeToString()
        return self._proposer.submit(ClusterKind.RAISE_LEVEL, raw, RaiseLevel(level))

    def _first_level(self) -> int | None:
        """Return the level to serve at, or None if it must not be raised yet."""
        if self._replicator.has_unapplied_data:  # the log may still contain data, or a raise
            return None
        builds = self._replicator.member_levels.values()
        lowest = min([self._founding_level, *(top for top in builds if top is not None)])
        if not self._state_machine.state.revision and not self.level:
            return max(lowest, LOWEST_LEVEL)
        # The raise cannot be undone, so it waits until the operator has stopped every older node.
        now = self._timers.time()
        self._unheard_until = self._unheard_until or now + _CONNECT_S
        may_be_connecting = None in builds and now < self._unheard_until
        return None if lowest < self._founding_level or may_be_connecting else LOWEST_LEVEL

    def _raised(self, done: Outcome[Any]) -> None:
        if not done.cancelled() and (error := done.exception()) is not None:
            self._failed(error)

    def _failed(self, error: BaseException) -> None:
        log.warning("level_not_raised", why=str(error))
        self.rest()
        if self._leadership.is_leader:
            self._try_again()

    def _try_again(self) -> None:
        self._timer = self._timers.call_at(self._timers.time() + _LOOK_AGAIN_S, self.lead)


def _members_behind(level: int, missing: Mapping[str, int | None]) -> CallError:
    said = ", ".join(
        f"{node_id} is not connected" if found is None else f"{node_id} supports {found}"
        for node_id, found in sorted(missing.items())
    )
    return errors.members_behind(level, said)
