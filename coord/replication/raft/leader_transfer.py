"""Leadership transfer (Raft dissertation section 3.10).

Writes stop, their callers get their outcomes, and the target catches up. It is then told to stand
for election at once. The transfer is complete when this node follows the target."""

from __future__ import annotations

from collections.abc import Callable, Collection

from coord.common.records import dataclass
from coord.replication.port import NotLeaderError, ReplicationError, Role
from coord.replication.raft.health import Condition
from coord.replication.raft.replica_context import ReplicaContext

TransferDone = Callable[[str | None], None]
"""A callback that gets the id of the new leader, or None after a timeout."""


@dataclass(slots=True)
class _Pending:
    target: str
    deadline: float
    done: TransferDone
    why: str
    told: bool = False


class LeadershipTransfer:
    """The leadership transfers of a leader, one at a time."""

    def __init__(self, context: ReplicaContext) -> None:
        self._context = context
        self._electorate = context.electorate
        self._engine = context.engine
        self._log = context.log
        self._outbox = context.outbox
        self._now = context.now
        self._bound_s = context.settings.transfer_s
        self._pending: _Pending | None = None

    @property
    def under_way(self) -> bool:
        return self._pending is not None

    @property
    def description(self) -> str:
        """The transfer whose target was told to take over, for the log, or "" if there is none."""
        pending = self._pending
        if pending is None or not pending.told:
            return ""
        return f"this node handed over to {pending.target} {pending.why}"

    def begin(self, target: str | None, able: Collection[str], done: TransferDone, why: str) -> str:
        """Begin a transfer. Return the id of the target, which is a voter among `able`.

        Raises NotLeaderError, or ReplicationError if no node can take over or a transfer is under
        way."""
        if self._engine.role is not Role.LEADER:
            raise NotLeaderError(self._engine.leader_id)
        if self._pending is not None:
            raise ReplicationError("a leadership transfer is already in progress")
        voters = self._electorate.voting_peers
        matches = {peer: self._engine.match_index(peer) for peer in voters if peer in able}
        chosen = target or pick_target(self._fittest(self._electable(matches)))
        if chosen is None or chosen not in matches:
            raise ReplicationError(
                f"cannot transfer leadership to {target or 'any node'} right now"
            )
        self._pending = _Pending(chosen, self._now() + self._bound_s, done, why)
        self.advance()
        return chosen

    def _electable(self, matches: dict[str, int]) -> dict[str, int]:
        """Prefer peers that respond, and among them those that are connected with a majority even
        without this node, which may be about to stop."""
        context = self._context
        heard_at = context.account.current().heard_at
        since = self._now() - context.settings.election.min_s
        alive = {p: at for p, at in matches.items() if p in heard_at and heard_at[p] >= since}
        electable = {
            peer: at
            for peer, at in alive.items()
            if sum(other == peer or context.vitals.are_linked(peer, other) for other in alive)
            >= self._electorate.quorum
        }
        return electable or alive or matches

    def _fittest(self, matches: dict[str, int]) -> dict[str, int]:
        """Prefer peers that can serve, and among them healthy ones that can catch up quickly."""
        condition = self._context.account.current().conditions.get
        ready = {p: at for p, at in matches.items() if condition(p, 0) < Condition.NOT_SERVING}
        recent = self._log.last_index - self._context.settings.replay_entries
        healthy = {
            p: at
            for p, at in ready.items()
            if condition(p, 0) < Condition.IMPAIRED and at >= recent
        }
        return healthy or ready or matches

    def others_keep_more(self) -> bool:
        """Return whether a majority without this node has stored what its own disk did not take.

        Otherwise a transfer would not help: writes would stop under another leader as well, and so
        would reads until that leader's first entry is committed."""
        last = self._log.last_index
        conditions = self._context.account.current().conditions
        voters = [
            p for p in self._electorate.voting_peers if conditions.get(p, 0) < Condition.BLOCKED
        ]
        keep = [peer for peer in voters if self._engine.match_index(peer) == last]
        enough = len(keep) >= self._electorate.quorum
        return enough and self._log.synced_index < last and self._pending is None

    def advance(self) -> None:
        """Tell the target to take over once it has the whole log. Give up if that takes too
        long."""
        pending = self._pending
        if pending is None or self._engine.role is not Role.LEADER:
            return
        last = self._log.last_index
        caught_up = self._engine.match_index(pending.target) == last and self._is_settled(last)
        if self._now() >= pending.deadline:
            self._pending = None
            pending.done(None)
        elif caught_up and not pending.told:
            self._context.account.current().lease.give_up()
            pending.told = self._outbox.transmit(pending.target, self._outbox.make("timeout_now"))

    def _is_settled(self, last_index: int) -> bool:
        """Return whether all callers have their outcomes: a leader that follows cannot tell them.
        One that is unable to write, or not serving, would wait in vain. So would one whose
        remaining syncs would use up half of the transfer's time."""
        blocked = self._context.write_block_reason is not None
        delayed = self._context.health.condition >= Condition.NOT_SERVING
        remaining_s = 2 * self._context.vitals.syncs.at_least_s  # the running sync and the next
        is_slow = remaining_s > self._bound_s / 2
        return blocked or delayed or is_slow or self._engine.applied_index == last_index

    def leader_is(self, leader_id: str | None) -> None:
        """Complete the transfer if another node leads now."""
        pending = self._pending
        if pending is not None and leader_id not in (None, self._electorate.self_id):
            self._pending = None
            pending.done(leader_id)


def pick_target(matches: dict[str, int]) -> str | None:
    """Return the peer with the highest match index. Among equals, the lowest id wins."""
    candidates = sorted((-match, peer) for peer, match in matches.items())
    return candidates[0][1] if candidates else None
