"""The peers that a node keeps connections to.

They are more than the members. A node also talks to the nodes that a peer with a later membership
named: this is how a node that was away finds the others. While a membership change is not
committed, it talks to the members of the last committed membership as well. For a short while it
also talks to a member that has just been removed, so that the member can be told.

A node without a leader may have missed any number of changes, and log indexes cannot tell whose
list is later, because an entry may be from a leader that lost. So it also talks to *guests*,
unknown nodes that call it, and it believes what each peer says about its own address. Once it has a
leader, it keeps only that guest and believes only that peer, so a removed node cannot disturb a
working cluster.

This concerns connections only: none of these nodes counts for a majority because of it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.replication.membership import MAX_MEMBERS, Membership
from coord.replication.port import Member, Role
from coord.replication.raft.replica_context import ReplicaContext

FAREWELL_S: Final = 3.0  # how long a node still talks to a removed member


class KnownPeers:
    """The addresses, by id, of all other nodes that this one talks to. The `addresses` dict is
    replaced, never changed. `guests` has the addresses of the guests; "" if one gave none."""

    def __init__(self, context: ReplicaContext) -> None:
        self._context = context
        self._told: Membership | None = None  # the latest membership that another node named
        self._departed: dict[str, tuple[str, float]] = {}  # address, and when to forget it
        self._claimed: dict[str, str] = {}  # the address of a peer in that peer's own log
        self.guests: dict[str, str] = {}
        self.addresses: dict[str, str] = self._all_addresses()

    def hear(self, peer_id: str, told: Membership) -> None:
        """Note the membership that a peer named."""
        self._note(peer_id, told)
        self.update()

    def hear_only(self, told: Mapping[str, Membership]) -> None:
        """Forget the memberships that peers have named, except for these, by peer."""
        self._told, self._claimed = None, {}
        for peer_id, membership in told.items():
            self._note(peer_id, membership)
        self.update()

    def _note(self, peer_id: str, told: Membership) -> None:
        sender = told.find(peer_id) if told.index > 0 else None
        if sender is not None and sender.peer_address:
            self._claimed[peer_id] = sender.peer_address
        latest = self._context.electorate.membership.index
        if told.index > max(latest, -1 if self._told is None else self._told.index):
            self._told = told

    def called(self, peer_id: str, address: str) -> None:
        """Take a node as a guest, unless this one has a leader.

        The only voter of a cluster cannot have missed a change, so a caller has another history."""
        context = self._context
        is_alone = context.role is not Role.LEARNER and context.electorate.quorum == 1
        if not is_alone and self._leader_id() is None:
            if peer_id not in self.guests and len(self.guests) >= MAX_MEMBERS:
                del self.guests[next(iter(self.guests))]
            self.guests[peer_id] = address
            self.update()

    def role_changed(self, leader_id: str | None, *, stopped_leading: bool) -> None:
        """See `RoleListener.role_changed`."""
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
        """Drop the guests that are no longer needed, and report the addresses if they changed."""
        if self.guests and (leader_id := self._leader_id()) is not None:
            self.guests = {peer: at for peer, at in self.guests.items() if peer == leader_id}
        addresses = self._all_addresses()
        if addresses != self.addresses:
            self.addresses = addresses
            self._claimed = {peer: at for peer, at in self._claimed.items() if peer in addresses}
            self._context.ports.peers_changed(dict(addresses))

    def _leader_id(self) -> str | None:
        """Return this node if it leads, or the leader that it has just heard from."""
        context = self._context
        is_live = context.role is Role.LEADER or context.election.leader_is_fresh(context.now())
        return context.engine.leader_id if is_live else None

    def _all_addresses(self) -> dict[str, str]:
        context = self._context
        present = context.electorate.membership
        sources = [context.log.memberships.at(context.engine.commit_index), present]
        if self._told is not None and self._told.index > present.index:
            sources.insert(0, self._told)
        if not context.own_join.votes:
            sources.insert(0, context.seeds)
        found = {peer: address for peer, (address, _) in self._departed.items()}
        for source in sources:
            found.update((m.node_id, m.peer_address) for m in source.members if m.peer_address)
        found.update((peer, address) for peer, address in self.guests.items() if address)
        leader_id = self._leader_id()
        for peer, address in self._claimed.items():
            if peer in found and leader_id in (None, peer):
                found[peer] = address
        return {
            peer: address for peer, address in found.items() if peer != context.self_id and address
        }
