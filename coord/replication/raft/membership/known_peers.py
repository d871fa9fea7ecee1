"""The peers that a node keeps connections to.

They are more than the members. A node also talks to the nodes that a peer with a later membership
named: this is how a node that was away finds the others. While a membership change is not
committed, it talks to the members of the last committed membership as well. For a short while it
also talks to a member that has just been removed, so that the member can be told. This concerns
connections only: none of these nodes counts for a majority because of it.
"""

from __future__ import annotations

from typing import Final

from coord.replication.membership import Membership
from coord.replication.port import Member
from coord.replication.raft.replica_context import ReplicaContext

FAREWELL_S: Final = 3.0  # how long a node still talks to a removed member


class KnownPeers:
    """The addresses, by id, of all other nodes that this one talks to. The `addresses` dict is
    replaced, never changed."""

    def __init__(self, context: ReplicaContext) -> None:
        self._context = context
        self._told: Membership | None = None  # the latest membership that another node named
        self._departed: dict[str, tuple[str, float]] = {}  # address, and when to forget it
        self.addresses: dict[str, str] = self._all_addresses()

    def hear(self, told: Membership) -> None:
        """Note the membership that a peer named."""
        latest = self._context.electorate.membership.index
        if told.index > max(latest, -1 if self._told is None else self._told.index):
            self._told = told
            self.update()

    def removed(self, member: Member) -> None:
        """Keep talking to a removed member for a while."""
        self._departed[member.node_id] = (member.peer_address, self._context.now() + FAREWELL_S)

    def tick(self) -> None:
        """Forget members that were removed a while ago, and seeds that are no longer needed."""
        now = self._context.now()
        for peer_id, (_, until) in list(self._departed.items()):
            if now >= until:
                del self._departed[peer_id]
        self.update()

    def update(self) -> None:
        """Report the addresses if they have changed."""
        addresses = self._all_addresses()
        if addresses != self.addresses:
            self.addresses = addresses
            self._context.ports.peers_changed(dict(addresses))

    def _all_addresses(self) -> dict[str, str]:
        context = self._context
        present = context.electorate.membership
        sources = [context.log.memberships.at(context.engine.commit_index), present]
        if not context.own_join.votes:
            sources.insert(0, context.seeds)
        if self._told is not None and self._told.index > present.index:
            sources.append(self._told)
        found = {peer: address for peer, (address, _) in self._departed.items()}
        for source in sources:
            found.update((member.node_id, member.peer_address) for member in source.members)
        return {
            peer: address for peer, address in found.items() if peer != context.self_id and address
        }
