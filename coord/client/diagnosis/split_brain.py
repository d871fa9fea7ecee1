"""The search for nodes that have the same cluster ID but different histories.

Two leaders prove nothing, because one of them may be deposed without knowing it yet. Nor do two
member lists, because a node may have missed a change. Only these count as proof:

- The nodes have different history IDs, so their clusters were founded separately.
- The nodes have different epochs, so a restore separates them.
- A leader serves a linearizable read, although another node has already reported a leader of a
  later term, another leader of the same term, or a committed entry beyond that leader's log. Raft
  rules out each of these within one history.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from coord.client.cluster import LIST_MEMBERS
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import CoordError, PermissionDeniedError, UnauthenticatedError
from coord.client.transport.liveness import NODE_STATUS
from coord.pb import cluster_pb2 as pb

if TYPE_CHECKING:
    from coord.client.client import Client

Call = Callable[[str, ClientMethod[Any, Any]], Awaitable[Any]]
"""Sends an empty request to the node at an address, once. Raises CoordError."""


class History(NamedTuple):
    """The nodes that share a history, as IDs by address, and the highest revision among them.

    A node that restarts without a leader applies nothing after its snapshot, so its revision is too
    low. `unapplied` counts the log entries that none of the nodes has applied."""

    nodes: Mapping[str, str]
    revision: int
    unapplied: int = 0


class Comparison(NamedTuple):
    """The histories that were found, and the addresses that did not answer or denied access."""

    histories: tuple[History, ...] = ()
    unreachable: tuple[str, ...] = ()
    denied: tuple[str, ...] = ()


async def compare_histories(
    client: Client, cluster_id: str, addresses: Iterable[str], timeout_s: float
) -> Comparison:
    """Compare the nodes at these addresses, and all members that any of them names. `timeout_s`
    limits each call."""

    async def call(address: str, method: ClientMethod[Any, Any]) -> Any:
        request = pb.NodeStatusRequest() if method is NODE_STATUS else pb.ListMembersRequest()
        async with client.cluster._new_connection(address) as connection:
            return await connection.call(method, request, timeout_s)

    return await Survey(call, cluster_id).compare(addresses)


class Survey:
    """One comparison. It ignores nodes with another cluster ID, and nodes without data."""

    def __init__(self, call: Call, cluster_id: str) -> None:
        self._call, self._cluster_id = call, cluster_id
        self._nodes: dict[str, pb.NodeStatusResponse] = {}  # by address
        self._conflicts: set[frozenset[str]] = set()  # pairs of addresses
        self._unreachable: set[str] = set()
        self._denied: set[str] = set()

    async def compare(self, addresses: Iterable[str]) -> Comparison:
        asked, known = {""}, set(addresses)
        while new := known - asked:
            asked |= new
            await asyncio.gather(*map(self._visit, new))
            known.update(*(node.member_addresses for node in self._nodes.values()))
        leaders = [address for address, node in self._nodes.items() if node.member.role == "leader"]
        await asyncio.gather(*map(self._challenge, leaders))
        return Comparison(
            tuple(map(self._history_of, self._groups())),
            tuple(sorted(self._unreachable)),
            tuple(sorted(self._denied)),
        )

    async def _ask(self, address: str, method: ClientMethod[Any, Any]) -> Any:
        """Return the response, or None if the call fails."""
        try:
            return await self._call(address, method)
        except PermissionDeniedError, UnauthenticatedError:
            self._denied.add(address)
        except CoordError:
            if address not in self._nodes:
                self._unreachable.add(address)
        return None

    async def _visit(self, address: str) -> None:
        node = await self._ask(address, NODE_STATUS)
        if node is not None and node.cluster_id == self._cluster_id and node.log_last_index:
            self._nodes[address] = node

    async def _challenge(self, address: str) -> None:
        """Record the nodes that contradict a leader, if it proves that it still leads."""
        leader = await self._while_leading(address)  # its log may have grown since the visit
        if leader is None:
            return
        others = [other for other, node in self._nodes.items() if _contradicts(node, leader)]
        if not others or await self._ask(address, LIST_MEMBERS) is None:
            return
        if await self._while_leading(address) is not None:  # so it has not forwarded the read
            self._conflicts.update(frozenset((address, other)) for other in others)

    async def _while_leading(self, address: str) -> pb.NodeStatusResponse | None:
        """Return the current status of a leader, or None if its term of office has ended."""
        before = self._nodes[address].member
        now: pb.NodeStatusResponse | None = await self._ask(address, NODE_STATUS)
        if now is None or now.member.role != "leader":
            return None
        return now if (now.member.id, now.member.term) == (before.id, before.term) else None

    def _groups(self) -> list[list[str]]:
        """Group the addresses so that no group has a conflict. A node that fits several groups
        joins the one whose first node has the most similar member list."""
        groups: list[list[str]] = []
        for address in sorted(self._nodes, key=self._rank):
            fitting = [
                group
                for group in groups
                if not any(self._conflict(address, other) for other in group)
            ]
            if fitting:
                max(fitting, key=lambda group: self._similarity(address, group[0])).append(address)
            else:
                groups.append([address])
        return groups

    def _rank(self, address: str) -> tuple[bool, bool, int, str]:
        """Put the nodes first about which most is known, so that they found the groups."""
        member = self._nodes[address].member
        has_conflict = any(self._conflict(address, other) for other in self._nodes)
        return not has_conflict, member.role != "leader", -member.commit_index, address

    def _conflict(self, address: str, other: str) -> bool:
        epochs = {_epoch(self._nodes[one]) for one in (address, other)} - {None}
        ids = {self._nodes[one].history_id for one in (address, other)} - {""}
        return len(ids) > 1 or len(epochs) > 1 or frozenset((address, other)) in self._conflicts

    def _similarity(self, address: str, other: str) -> float:
        ours, theirs = (set(self._nodes[one].member_addresses) for one in (address, other))
        return len(ours & theirs) / max(1, len(ours | theirs))

    def _history_of(self, group: Collection[str]) -> History:
        ordered = sorted(group, key=lambda address: (self._nodes[address].member.id, address))
        nodes = [self._nodes[address] for address in group]
        return History(
            {address: self._nodes[address].member.id for address in ordered},
            max(node.revision for node in nodes),
            max(node.log_last_index for node in nodes)
            - max(node.member.applied_index for node in nodes),
        )


def _epoch(node: pb.NodeStatusResponse) -> str | None:
    """Return the epoch, which is empty if the cluster was never restored, or None if the node may
    not know it yet."""
    may_be_joining = node.on_hold or node.member.role == "learner" or not node.member.applied_index
    return None if may_be_joining and not node.epoch else node.epoch


def _contradicts(node: pb.NodeStatusResponse, leader: pb.NodeStatusResponse) -> bool:
    """Return whether the leader must be deposed, if it shares its history with a node that
    reported this status earlier."""
    if node.member.commit_index > leader.log_last_index:
        return True
    if not node.leader or node.member.term < leader.member.term:
        return False
    is_namesake = node.member.role == "leader" and node.member.address != leader.member.address
    return node.member.term > leader.member.term or node.leader != leader.member.id or is_namesake
