"""`coord.v1.Auth.Join`: takes in a new node that shows a join token. The leader serves it. Later it
renews the certificates of nodes that have no key of the authority.

The token is used up in the log, and bound to the key of the node. So a node that has lost the reply
asks again, and nobody else can. Tokens that this leader does not know are refused before anything
is logged."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Final

from coord.core.auth.errors import join_refused
from coord.core.auth.queries import join_token
from coord.core.auth.tokens import UseJoinToken
from coord.core.base.access import INTERNAL
from coord.node.codec.auth import AuthKind
from coord.node.rpc.call import Call, Method
from coord.node.rpc.needs import ANYBODY
from coord.node.rpc.own_commands import RENEW
from coord.node.rpc.services.context import Backend, accepted
from coord.node.rpc.services.members import checked_learner
from coord.node.rpc.status import refusal
from coord.node.runtime import errors
from coord.pb import auth_pb2 as pb
from coord.replication.port import AddLearner, Member
from coord.security.tokens import hash_of

# A node without TLS starts faster without cryptography.
lazy from coord.security.signing import IssuedCertificate, NewKey, NodeAuthority, key_in

PATH: Final = "/coord.v1.Auth/Join"


class NodeJoins:
    """The method that takes in nodes."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """Yield these methods for the method table of the service."""
        yield Method(PATH, self.join, needs=ANYBODY, public=True, writes=True)
        yield Method(RENEW, self.renew, needs=None)

    async def join(self, call: Call) -> bytes:
        """Give a new node its certificate, and make it a learner."""
        request = call.parse(pb.JoinRequest)
        await asyncio.to_thread(self._signer)  # before the token is used up
        secret_hash = hash_of(request.secret)
        state = await self._backend.newest()
        token = join_token(state, secret_hash, self._backend.clock.corrected_ms())
        if token is None:
            error = refusal(join_refused("unknown_join_token", request.node_id))
            self._backend.rules.refused(call, error, request.node_id)
            raise error
        key = _key_in(request.certificate_request)
        node_id = request.node_id or token.node_id
        new = checked_learner(node_id, request.address, request.peer_address)
        await self._use_token(secret_hash, node_id, key)
        members = await self._take_in(new)
        return _answer(self._backend.cluster_id, await self._sign(new, key), members)

    async def renew(self, call: Call) -> bytes:
        """Give another node a certificate for its present key."""
        member = self._backend.leadership.members.get(call.caller.forwarder or "")
        if call.principal != INTERNAL or member is None:
            raise errors.denied("only cluster nodes may call this method")
        key = _key_in(call.parse(pb.JoinRequest).certificate_request)
        return _answer(self._backend.cluster_id, await self._sign(member, key), ())

    async def _use_token(self, secret_hash: bytes, node_id: str, key: NewKey) -> None:
        command = UseJoinToken(secret_hash, node_id, key.hash)
        raw = pb.UseJoinTokenRequest(
            secret_hash=secret_hash, node_id=node_id, key_hash=key.hash
        ).SerializeToString()
        accepted(await self._backend.proposer.submit(AuthKind.USE_JOIN_TOKEN, raw, command))

    async def _take_in(self, new: Member) -> Iterable[Member]:
        """Return the members once the node is one of them. It may be one already, if it has lost
        the reply or its disk."""
        replicator = self._backend.replicator
        members = replicator.status().members
        for member in members:
            if (member.node_id, member.client_address, member.peer_address) == (
                new.node_id,
                new.client_address,
                new.peer_address,
            ):
                return members
        return await replicator.change_members(AddLearner(new))

    def _signer(self) -> NodeAuthority:
        authority = self._backend.authority
        if authority is None or not authority.can_sign():
            raise errors.no_authority(self._backend.node_id)
        return authority

    async def _sign(self, member: Member, key: NewKey) -> IssuedCertificate:
        hosts = dict.fromkeys(_host_of(one) for one in (member.client_address, member.peer_address))
        try:
            signer = await asyncio.to_thread(self._signer)
            return await asyncio.to_thread(signer.issue, member.node_id, key.key, hosts)
        except OSError, ValueError:
            raise errors.no_authority(self._backend.node_id) from None


def _key_in(request: bytes) -> NewKey:
    try:
        return key_in(request)
    except ValueError as error:
        raise errors.invalid(
            f"the certificate request cannot be used: {error}", "certificate_request"
        ) from None


def _host_of(address: str) -> str:
    return address.rpartition(":")[0]


def _answer(cluster_id: str, issued: IssuedCertificate, members: Iterable[Member]) -> bytes:
    return pb.JoinResponse(
        cluster_id=cluster_id,
        certificate=issued.certificate,
        roots=issued.roots,
        members=[
            pb.JoinMember(
                id=member.node_id, peer_address=member.peer_address, address=member.client_address
            )
            for member in members
        ],
    ).SerializeToString()
