"""The membership of the cluster, and the rules for changing it. Pure.

A membership is a log entry with the complete list of members. It is in force as soon as the entry
is in a log, committed or not, and no longer when the entry is truncated (Raft dissertation section
4.1). Two successive memberships differ by at most one voter, so any majority of the one shares a
node with any majority of the other. This holds because a leader begins no change while the last one
is uncommitted, and none before an entry of its own term is committed.

A new node begins as a learner: it copies the log and counts for no majority. Once it has caught up,
a promotion makes it a voter. A node that is not in the membership of its own log never stands for
election. Votes, acknowledgements and confirmations of reads count only if they come from voters.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from typing import NoReturn

import msgpack

from coord.common.records import dataclass
from coord.replication.errors import InvariantError
from coord.replication.port import (
    AddLearner,
    Member,
    MembershipChange,
    MembershipRefusal,
    MembershipRefusedError,
    Promote,
    Remove,
)

MAX_MEMBERS = 9
MAX_VOTERS = 7
_MAX_TEXT = 512
MAX_ENCODED_BYTES = 64 * 1024  # of a list of members; more than 9 of the longest members take


@dataclass(frozen=True, slots=True)
class Membership:
    """The members, ordered by id, as of the log entry at `index`.

    Index 0 stands for the members that the cluster began with. They are in the configuration of its
    nodes and not in the log."""

    index: int
    members: tuple[Member, ...]

    @property
    def ids(self) -> tuple[str, ...]:
        return tuple(member.node_id for member in self.members)

    @property
    def voters(self) -> tuple[str, ...]:
        return tuple(member.node_id for member in self.members if not member.learner)

    def find(self, node_id: str) -> Member | None:
        """Return the member with this id, or None."""
        return next((member for member in self.members if member.node_id == node_id), None)


def membership(index: int, members: Iterable[Member]) -> Membership:
    """Return a membership with its members in order."""
    return Membership(index, tuple(sorted(members, key=lambda member: member.node_id)))


def encode_members(members: Iterable[Member]) -> bytes:
    """Encode members for entries, snapshots and messages."""
    rows = [[m.node_id, m.peer_address, m.client_address, m.learner] for m in members]
    data: bytes = msgpack.packb(rows)
    return data


def decode_members(data: bytes) -> tuple[Member, ...]:
    """Decode a list of members. Raises ValueError if it is malformed or has no voter."""
    if len(data) > MAX_ENCODED_BYTES:
        raise ValueError(f"{len(data)} bytes are not a valid member list")
    try:
        rows = msgpack.unpackb(data, max_array_len=MAX_MEMBERS, max_map_len=0, max_ext_len=0)
    except Exception as error:
        raise ValueError(f"not a valid member list: {error!r:.80}") from error
    if type(rows) is not list or not 1 <= len(rows) <= MAX_MEMBERS:
        raise ValueError(f"a cluster must have 1 to {MAX_MEMBERS} members")
    if not all(map(_is_row, rows)):
        raise ValueError("a member is malformed")
    members = tuple(Member(*row) for row in rows)
    ids = [member.node_id for member in members]
    if ids != sorted(set(ids)) or all(member.learner for member in members):
        raise ValueError(f"the members are unsorted, duplicated or without a voter: {ids}")
    return members


def _is_row(row: object) -> bool:
    if type(row) is not list or len(row) != 4 or type(row[3]) is not bool:
        return False
    return all(type(text) is str and len(text) <= _MAX_TEXT for text in row[:3]) and row[0] != ""


def changed(present: Membership, change: MembershipChange) -> tuple[Member, ...]:
    """Return the members after a change. Raises MembershipRefusedError."""
    match change:
        case AddLearner(member):
            return _with(present, replace(member, learner=True))
        case Promote(node_id):
            return _promoted(present, node_id)
        case Remove(node_id):
            return _without(present, node_id)


def _with(present: Membership, new: Member) -> tuple[Member, ...]:
    if present.find(new.node_id) is not None:
        refuse(MembershipRefusal.MEMBER_EXISTS, f"{new.node_id} is already a member")
    if len(present.members) >= MAX_MEMBERS:
        refuse(
            MembershipRefusal.TOO_MANY_MEMBERS, f"a cluster can have at most {MAX_MEMBERS} members"
        )
    if new.peer_address and not all(member.peer_address for member in present.members):
        refuse(
            MembershipRefusal.TOO_MANY_MEMBERS,
            "an embedded store has only one member; restore its backup into a cluster instead",
        )
    taken = {a for m in present.members for a in (m.peer_address, m.client_address)}
    if taken & {new.peer_address, new.client_address} or new.peer_address == new.client_address:
        refuse(
            MembershipRefusal.ADDRESS_IN_USE, "another member already uses one of these addresses"
        )
    return membership(0, (*present.members, new)).members


def _promoted(present: Membership, node_id: str) -> tuple[Member, ...]:
    if not _known(present, node_id).learner:
        refuse(MembershipRefusal.ALREADY_VOTER, f"{node_id} is already a voter")
    if len(present.voters) >= MAX_VOTERS:
        refuse(
            MembershipRefusal.TOO_MANY_MEMBERS, f"a cluster can have at most {MAX_VOTERS} voters"
        )
    return tuple(replace(m, learner=False) if m.node_id == node_id else m for m in present.members)


def _without(present: Membership, node_id: str) -> tuple[Member, ...]:
    if present.voters == (_known(present, node_id).node_id,):
        refuse(MembershipRefusal.LAST_VOTER, f"{node_id} is the only voter")
    return tuple(member for member in present.members if member.node_id != node_id)


def _known(present: Membership, node_id: str) -> Member:
    member = present.find(node_id)
    if member is None:
        refuse(
            MembershipRefusal.UNKNOWN_MEMBER,
            f"{node_id} is not a member; members are {', '.join(present.ids)}",
        )
    return member


def refuse(reason: MembershipRefusal, text: str) -> NoReturn:
    """Raise MembershipRefusedError."""
    raise MembershipRefusedError(reason, text)


class MembershipHistory:
    """The memberships in a log, oldest first. The first one precedes the entries of the log."""

    def __init__(self, first: Membership) -> None:
        self._list = [first]
        self.latest = first

    def at(self, index: int) -> Membership:
        """Return the membership of a state that has applied the log up to `index`."""
        return next((one for one in reversed(self._list) if one.index <= index), self._list[0])

    def append(self, new: Membership) -> None:
        if new.index <= self.latest.index:
            raise InvariantError(f"membership {new.index} follows {self.latest.index}")
        self._list.append(new)
        self.latest = new

    def cut_from(self, index: int) -> None:
        """Forget the memberships from `index` on: the log was truncated there."""
        while len(self._list) > 1 and self.latest.index >= index:
            self._list.pop()
            self.latest = self._list[-1]

    def forget_before(self, index: int) -> None:
        """Forget the memberships that only matter for indexes before `index`."""
        while len(self._list) > 1 and self._list[1].index <= index:
            del self._list[0]

    def replace_first(self, first: Membership) -> None:
        """Correct the membership that precedes all changes, unless it is already forgotten."""
        if self._list[0].index == 0 and self._list[0] != first:
            self._list[0] = first
            self.latest = self._list[-1]

    def reset(self, first: Membership) -> None:
        """Start over with this membership: the log was replaced."""
        self._list = [first]
        self.latest = first


class Electorate:
    """The membership from the point of view of one member. It changes with the log, so everything
    that counts votes or acknowledgements has to ask here each time."""

    def __init__(self, self_id: str, first: Membership) -> None:
        self.self_id = self_id
        self.adopt(first)

    def adopt(self, new: Membership) -> None:
        """Count by this membership from now on."""
        self.membership = new
        self.peers: tuple[str, ...] = tuple(i for i in new.ids if i != self.self_id)
        self.voting_peers: tuple[str, ...] = tuple(i for i in new.voters if i != self.self_id)
        self.learners: tuple[str, ...] = tuple(i for i in self.peers if i not in new.voters)
        self.votes = self.self_id in new.voters  # this node may stand for election
        self.quorum = len(new.voters) // 2 + 1

    def is_majority(self, supporters: Collection[str]) -> bool:
        """Return whether these nodes, together with this one, are a majority of the voters."""
        return self.votes + sum(peer in supporters for peer in self.voting_peers) >= self.quorum


def same_ids(lists: Sequence[Membership]) -> bool:
    """Return whether all lists have the same members, whatever their addresses."""
    return len({one.ids for one in lists}) <= 1


def voters_setting(members: Iterable[Member]) -> str:
    """Return the voters in the notation of the setting `members`, in a canonical order."""
    voters = (one for one in members if not one.learner)
    return ";".join(sorted(f"{m.node_id}={m.peer_address},{m.client_address}" for m in voters))
