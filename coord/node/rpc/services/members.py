"""The membership methods of coord.v1.Cluster. The leader serves them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from coord.core.auth.queries import used_join_tokens
from coord.core.auth.tokens import RevokeToken
from coord.core.base.access import Thing
from coord.node.codec.auth import AuthKind
from coord.node.rpc.call import Call, Method
from coord.node.rpc.needs import manages, reads
from coord.node.rpc.services.context import Backend
from coord.node.runtime import errors
from coord.pb import auth_pb2
from coord.pb import cluster_pb2 as pb
from coord.replication.names import ADDRESS_RULE, NAME_RULE, checked_address, checked_name
from coord.replication.port import (
    AddLearner,
    Member,
    MembershipChange,
    MembershipRefusal,
    MembershipRefusedError,
    NotLeaderError,
    Promote,
    Remove,
    Replicator,
)

_PATH = "/coord.v1.Cluster/"
# A new member sees everything and has a vote, so whoever adds one decides about security.
_CHANGES = manages(Thing.SECURITY)


class MemberChanges:
    """The methods that list and change the members."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """Yield these methods for the method table of the service."""
        yield Method(f"{_PATH}ListMembers", self.list_members, needs=reads(Thing.CLUSTER))
        yield Method(f"{_PATH}AddMember", self.add, needs=_CHANGES, writes=True)
        yield Method(f"{_PATH}PromoteMember", self.promote, needs=_CHANGES, writes=True)
        yield Method(f"{_PATH}RemoveMember", self.remove, needs=_CHANGES, writes=True)

    async def list_members(self, call: Call) -> bytes:
        """Return the members. The leader first confirms that it still leads."""
        call.parse(pb.ListMembersRequest)
        return _answer(*await self._confirmed_members())

    async def add(self, call: Call) -> bytes:
        """Add a member as a learner. It is not an error if its addition with these addresses is
        committed already."""
        request = call.parse(pb.AddMemberRequest)
        new = checked_learner(request.id, request.address, request.peer_address)
        return await self._change_unless(
            lambda one: one.node_id == new.node_id and _places(one) == _places(new), AddLearner(new)
        )

    async def promote(self, call: Call) -> bytes:
        """Make a learner a voter. It is not an error if its promotion is committed already."""
        node_id = _name(call.parse(pb.PromoteMemberRequest).id)
        return await self._change_unless(
            lambda one: one.node_id == node_id and not one.learner, Promote(node_id)
        )

    async def remove(self, call: Call) -> bytes:
        """Remove a member. If it is the leader, it transfers the leadership, and the call follows
        the new leader."""
        node_id = _name(call.parse(pb.RemoveMemberRequest).id)
        await self._end_tokens(node_id)
        try:
            return await self._change(Remove(node_id))
        except MembershipRefusedError as error:
            if error.reason is not MembershipRefusal.LEADER_LEAVES:
                raise
        raise NotLeaderError(await self._replicator.transfer_leadership())

    async def _end_tokens(self, node_id: str) -> None:
        """Revoke the tokens with which a node has joined, so that it does not come back."""
        for token_id in used_join_tokens(self._backend.state, node_id):
            raw = auth_pb2.RevokeTokenRequest(id=token_id).SerializeToString()
            await self._backend.proposer.submit(AuthKind.REVOKE_TOKEN, raw, RevokeToken(token_id))

    @property
    def _replicator(self) -> Replicator:
        return self._backend.replicator

    async def _confirmed_members(self) -> tuple[Sequence[Member], Sequence[Member]]:
        """Return the latest and the committed members, once this node has confirmed that it
        leads."""
        await self._replicator.read_barrier()
        status = self._replicator.status()
        return status.members, status.committed_members or status.members

    async def _change_unless(
        self, is_result: Callable[[Member], bool], change: MembershipChange
    ) -> bytes:
        """Make a change, unless its result is committed and no later change undoes it.

        While an earlier request for it is not committed, the change is refused as in progress, and
        the caller asks again."""
        if any(map(is_result, self._replicator.status().members)):
            latest, committed = await self._confirmed_members()
            if any(map(is_result, latest)) and any(map(is_result, committed)):
                return _answer(latest, committed)
        return await self._change(change)

    async def _change(self, change: MembershipChange) -> bytes:
        members = await self._replicator.change_members(change)
        return _answer(members, members)


def checked_learner(node_id: str, address: str, peer_address: str) -> Member:
    """Return the member that a request describes. Raises CallError if there can be none."""
    return Member(
        _name(node_id),
        _address("peer_address", peer_address),
        _address("address", address),
        learner=True,
    )


def _answer(latest: Iterable[Member], committed: Iterable[Member]) -> bytes:
    """Encode the members. One that is being removed is listed until that is committed."""
    before, after = ({one.node_id: one for one in members} for members in (committed, latest))
    return pb.MembersResponse(
        members=[
            pb.Member(
                id=member.node_id,
                address=member.client_address,
                peer_address=member.peer_address,
                learner=member.learner,
                pending=_pending(before.get(node_id), after.get(node_id)),
            )
            for node_id, member in sorted((before | after).items())
        ]
    ).SerializeToString()


def _pending(before: Member | None, after: Member | None) -> str:
    if before is None:
        return "add"
    if after is None:
        return "remove"
    return "promote" if before.learner and not after.learner else ""


def _places(member: Member) -> tuple[str, str]:
    return member.peer_address, member.client_address


def _name(value: str) -> str:
    try:
        return checked_name(value)
    except ValueError:
        raise errors.invalid(f"id is {value[:80]!r}; it must be {NAME_RULE}", "id") from None


def _address(field: str, value: str) -> str:
    try:
        return checked_address(value)
    except ValueError:
        text = f"{field} is {value[:80]!r}; it must be {ADDRESS_RULE}"
        raise errors.invalid(text, field) from None
