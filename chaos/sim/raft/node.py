"""A node of the profile `raft`, which is observed after each of its steps."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from chaos.sim.clock import SimClock
from chaos.sim.nodes.base import NodeWatcher
from chaos.sim.nodes.hardened import HardenedNode
from chaos.sim.plan import SimPlan
from coord.replication.membership import Membership


class RaftNode(HardenedNode):
    """A node that calls `stepped` after each step that it survives."""

    tick_s = 0.05  # as on a real node; ticks take most of a run's time

    def __init__(
        self,
        node_id: str,
        plan: SimPlan,
        clock: SimClock,
        watcher: NodeWatcher,
        stepped: Callable[[RaftNode], None],
    ) -> None:
        super().__init__(node_id, plan, clock, watcher)
        self.disks_lost = 0
        self._stepped = stepped
        self._voted = False
        self._lists: list[Membership] = []
        self._synced: set[tuple[int, int]] = set()  # index and term, at its last death
        self._lost: set[tuple[int, int]] = set()

    def guard(self, action: Callable[[], Any]) -> Any:
        result = super().guard(action)
        if self.replica is not None:
            self._stepped(self)
        return result

    def _stop(self) -> None:
        if self.replica is not None:
            self._voted, self._lists = self.takes_part(), self.logged_lists()
            synced = self.replica.log.synced_index
            self._synced.update((index, term) for _, index, term in self.log() if index <= synced)
        super()._stop()

    def lose_disk(self) -> None:
        super().lose_disk()
        self.disks_lost += 1
        self._lost |= self._synced
        self._voted, self._lists, self._synced = False, [], set()

    def holds(self, index: int, term: int) -> bool:
        """A lost disk counts too, because its acknowledgement can still be on its way."""
        return super().holds(index, term) or (index, term) in self._lost

    def campaign(self) -> None:
        """Let the election timeout expire as early as it can, unless the node hears a leader."""
        if self.replica is not None and self.takes_part():
            election = self.replica.context.election
            election.may_stand(self.now() - self.settings.election.fast_max_s)
            self.guard(self.tick)

    @property
    def is_empty(self) -> bool:
        """True if the node runs with a new disk, and has not been admitted yet."""
        return self.replica is not None and self.replica.own_run.is_new

    def can_vote(self) -> bool:
        """Return whether the node votes, or did so when it last ran with its disk."""
        return self.takes_part() if self.replica is not None else self._voted

    def logged_lists(self) -> list[Membership]:
        """Return the member lists in its log that it does not know to be committed, or that it had
        when it last ran with its disk."""
        if self.replica is None:
            return self._lists
        history, lists = self.replica.log.memberships, []
        index = self.replica.log.last_index
        while (found := history.at(index)).index > self.commit_index and found not in lists:
            lists.append(found)
            index = found.index - 1
        return lists
