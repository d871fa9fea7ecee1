"""coord.v1.Cluster: the leader, the progress of all members, and whether their states agree."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable
from contextlib import suppress

from coord.core.base.access import Thing
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.table import ViewGivenUpError
from coord.core.cluster.hold import restored_from
from coord.core.digest import Digester
from coord.node.rpc.call import Call, Method, Route
from coord.node.rpc.needs import ANYBODY, manages, reads
from coord.node.rpc.services.backups import backup_status, cluster_backup_status
from coord.node.rpc.services.context import Backend
from coord.node.rpc.services.members import MemberChanges
from coord.node.rpc.services.quota import QuotaMethods
from coord.node.rpc.version import VERSION
from coord.node.runtime import errors
from coord.node.runtime.errors import CallError, Code, ServiceReason
from coord.node.runtime.parts import Part
from coord.pb import cluster_pb2 as pb
from coord.replication.background import AWAITED, rest_s
from coord.replication.epoch import are_other_histories
from coord.replication.port import Member, NotLeaderError, ReplicaStatus, ReplicationError, Role
from coord.security.channels import PortCertificates

_PATH = "/coord.v1.Cluster/"
_READS = reads(Thing.CLUSTER)
_MANAGES = manages(Thing.CLUSTER)
_ASK_TIMEOUT_S = 0.5
_MAX_ASK_TIMEOUT_S = 3.0
_MAX_ELECTION_WAIT_MS = 60_000
_OTHER_EPOCH = (
    "it is running, but a restore has separated it from this cluster; stop the nodes that have "
    "data from before the restore"
)
_OTHER_HISTORY = (
    "it is running, but has the data of another cluster of the same name; stop the nodes whose "
    "data is obsolete, move their data directories away and start them again"
)
_MAX_DIGEST_WAIT_MS = 60_000
_DIGEST_RETRY_MS = 1_000  # after a digest that exceeded its memory limit for changed rows


class ClusterService(Part):
    """The methods with which nodes report on themselves and on each other."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._forwarder = backend.forwarder
        self._levels = backend.levels
        self._members = MemberChanges(backend)
        self._quota = QuotaMethods(backend)
        self._is_closing = False

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        # Clients ask for the status to find the leader.
        yield Method(f"{_PATH}Status", self.status, Route.HERE, needs=ANYBODY)
        yield Method(f"{_PATH}NodeStatus", self.node_status, Route.HERE, needs=ANYBODY)
        yield Method(f"{_PATH}NodeDigest", self.node_digest, Route.HERE, needs=_READS)
        yield Method(f"{_PATH}TransferLeader", self.transfer_leader, needs=_MANAGES, writes=True)
        yield Method(f"{_PATH}GetLevel", self.get_level, needs=_READS)
        yield Method(f"{_PATH}RaiseLevel", self.raise_level, needs=_MANAGES, writes=True)
        yield from self._members.methods()
        yield from self._quota.methods()

    async def status(self, call: Call) -> bytes:
        """Return the status of all members. A member that does not answer quickly is reported as
        unreachable."""
        call.parse(pb.StatusRequest)
        own = self._own_status()
        replica = self._backend.replicator.status()
        members = replica.members
        answers = await asyncio.gather(
            *(self._ask(one, own, one.node_id in replica.connected) for one in members)
        )
        known = [answer for answer in answers if answer is not None]
        # The newest term decides who leads; a node that was cut off may have an outdated view.
        leader, term = "", 0
        for answer in known:
            if answer.member.term > term or (answer.member.term == term and not leader):
                leader, term = answer.leader, answer.member.term
        leading = next((one for one in known if one.member.id == leader), pb.NodeStatusResponse())
        newest = max(known, key=lambda answer: answer.revision, default=own)
        return pb.StatusResponse(
            cluster_id=self._backend.cluster_id,
            node_id=self._backend.node_id,
            leader=leader,
            term=term,
            state_bytes=leading.state_bytes,
            quota_bytes=leading.quota_bytes,
            quota_alarm=leading.quota_alarm,
            usage=leading.usage,
            backup=cluster_backup_status(known, leader),
            revision=newest.revision,
            on_hold=newest.on_hold,
            restored_revision=newest.restored_revision,
            restored_state_unix_ms=newest.restored_state_unix_ms,
            members=[
                _unreachable(member, _why_silent(member, replica))
                if answer is None
                else answer.member
                for member, answer in zip(members, answers, strict=True)
            ],
        ).SerializeToString()

    async def _ask(
        self, member: Member, own: pb.NodeStatusResponse, is_connected: bool
    ) -> pb.NodeStatusResponse | None:
        if member.node_id == self._backend.node_id:
            return own
        # On a slow network, connecting to a healthy member takes longer than the usual timeout.
        patient_s = self._backend.election_timeout_ms / 2000 if is_connected else 0
        timeout_s = min(max(_ASK_TIMEOUT_S, patient_s), _MAX_ASK_TIMEOUT_S)
        raw = await self._forwarder.ask(member.client_address, f"{_PATH}NodeStatus", b"", timeout_s)
        if raw is None:
            return None
        answer = pb.NodeStatusResponse.FromString(raw)
        if _is_of_another_epoch(answer, own):
            return pb.NodeStatusResponse(member=_unreachable(member, _OTHER_EPOCH))
        # A node of 0.9.0 names its history only in its handshake.
        refused = () if answer.history_id else self._backend.replicator.status().of_other_history
        if member.node_id in refused or are_other_histories(own.history_id, answer.history_id):
            return pb.NodeStatusResponse(member=_unreachable(member, _OTHER_HISTORY))
        return answer

    async def node_status(self, call: Call) -> bytes:
        """Return the status of this node."""
        request = call.parse(pb.NodeStatusRequest)
        if request.wait_ms:
            until = self._backend.wait_until(call, min(request.wait_ms, _MAX_ELECTION_WAIT_MS))
            await self._await_election(request.after_term, until)
        return (self._brief_status() if request.brief else self._own_status()).SerializeToString()

    async def _await_election(self, after_term: int, until: float) -> None:
        leadership = self._backend.leadership
        with suppress(TimeoutError):
            async with asyncio.timeout_at(until):
                while leadership.leader_id is None or leadership.term <= after_term:
                    if self._is_closing:
                        raise errors.shutting_down()
                    await leadership.wait_for_change(_MAX_ELECTION_WAIT_MS / 1000)

    def end_waits(self, error: Exception) -> None:
        """See `Part.end_waits`."""
        self._is_closing = True
        self._backend.leadership.wake_all()

    def _brief_status(self) -> pb.NodeStatusResponse:
        backend = self._backend
        status = backend.replicator.status()
        return pb.NodeStatusResponse(
            cluster_id=backend.cluster_id,
            member=pb.MemberStatus(
                id=backend.node_id,
                role=status.role.value,
                term=status.term,
                applied_index=status.applied_index,
            ),
            leader=status.leader_id or "",
            epoch=status.epoch,
            history_id=status.history_id,
            member_addresses=[one.client_address for one in status.members],
            sessions=len(backend.state.sessions),
        )

    def _own_status(self) -> pb.NodeStatusResponse:
        backend = self._backend
        status = backend.replicator.status()
        quota = self._quota.answer()
        restored_revision, restored_wall_ms = restored_from(backend.state.settings)
        own = next((one for one in status.members if one.node_id == backend.node_id), None)
        return pb.NodeStatusResponse(
            cluster_id=backend.cluster_id,
            member=pb.MemberStatus(
                id=backend.node_id,
                address=own.client_address if own else "",
                peer_address=own.peer_address if own else "",
                role=status.role.value,
                term=status.term,
                commit_index=status.commit_index,
                applied_index=status.applied_index,
                reachable=True,
                version=VERSION,
                checked_index=status.checked_index,
                watchers=backend.key_watches.count,
                alarms=(*status.alarms, *backend.backups.alarms),
                secured=backend.certificates is not None,
                certificate_expires_unix_ms=_expires_ms(backend.certificates),
            ),
            leader=status.leader_id or "",
            revision=backend.state.revision,
            write_block_reason=status.write_block_reason or "",
            cluster_time_ms=backend.clock.now_ms(),
            wall_unix_ms=backend.clock.machine_ms(),
            snapshot_index=status.snapshot_index,
            log_first_index=status.first_log_index,
            log_last_index=status.last_log_index,
            state_bytes=quota.bytes,
            quota_bytes=quota.limit_bytes,
            quota_alarm=quota.alarm,
            usage=quota.usage,
            backup=backup_status(backend),
            on_hold=backend.state.ctx.on_hold,
            restored_revision=restored_revision,
            restored_state_unix_ms=restored_wall_ms,
            epoch=status.epoch,
            history_id=status.history_id,
            sessions=len(backend.state.sessions),
            member_addresses=[one.client_address for one in status.members],
        )

    async def node_digest(self, call: Call) -> bytes:
        """Return the digest of this node's state. It is computed in slices, with pauses between
        them."""
        request = call.parse(pb.NodeDigestRequest)
        backend = self._backend
        if request.min_applied_index:
            until = backend.wait_until(call, min(request.wait_ms, _MAX_DIGEST_WAIT_MS))
            try:
                async with asyncio.timeout_at(until):
                    await backend.replicator.wait_applied(request.min_applied_index)
            except TimeoutError:
                pass  # the response contains the progress of this node
        applied_index = backend.replicator.status().applied_index
        try:
            with Digester(backend.state) as digester:
                digest = await _digest_in_slices(digester)
        except ViewGivenUpError as error:
            raise errors.busy(_DIGEST_RETRY_MS) from error
        return pb.NodeDigestResponse(
            node_id=backend.node_id,
            applied_index=applied_index,
            revision=digester.revision,
            digest=digest,
        ).SerializeToString()

    async def transfer_leader(self, call: Call) -> bytes:
        """Transfer the leadership."""
        target = call.parse(pb.TransferLeaderRequest).target
        replicator, leadership = self._backend.replicator, self._backend.leadership
        if target and target not in leadership.members:
            raise errors.invalid(
                f"target is {target!r}; it must be one of {', '.join(sorted(leadership.members))}",
                "target",
            )
        if target == self._backend.node_id:
            return pb.TransferLeaderResponse(
                leader=target, term=leadership.term
            ).SerializeToString()
        try:
            leader = await replicator.transfer_leadership(target or None)
        except NotLeaderError:
            raise
        except ReplicationError as error:
            raise CallError(
                Code.FAILED_PRECONDITION,
                ServiceReason.TRANSFER_FAILED,
                str(error),
                definite=error.definite,
            ) from error
        term = replicator.status().term
        return pb.TransferLeaderResponse(leader=leader, term=term).SerializeToString()

    async def get_level(self, call: Call) -> bytes:
        """Return the level in force, and the levels that the builds of the members support."""
        call.parse(pb.GetLevelRequest)
        await self._backend.replicator.read_barrier()
        return self._level_answer()

    async def raise_level(self, call: Call) -> bytes:
        """Raise the level. 0 in the request means the highest level that this build supports."""
        level = call.parse(pb.RaiseLevelRequest).level or HIGHEST_LEVEL
        raised = self._levels.raise_to(level)
        if raised is not None:
            await raised
        return self._level_answer()

    def _level_answer(self) -> bytes:
        known = self._backend.replicator.member_levels
        return pb.LevelResponse(
            level=self._levels.level,
            highest=HIGHEST_LEVEL,
            members=[
                pb.MemberLevel(
                    id=node_id,
                    highest=known.get(node_id) or 0,
                    known=known.get(node_id) is not None,
                )
                for node_id in self._backend.leadership.members
            ],
        ).SerializeToString()


def _is_of_another_epoch(answer: pb.NodeStatusResponse, own: pb.NodeStatusResponse) -> bool:
    """Return whether a restore separates two nodes. A learner may not know its epoch yet."""
    if answer.epoch and own.epoch:
        return answer.epoch != own.epoch
    restored = [one for one in (answer, own) if one.epoch or one.on_hold]
    other = answer if own in restored else own
    return len(restored) == 1 and other.member.role != Role.LEARNER


def _expires_ms(certificates: PortCertificates | None) -> int:
    return 0 if certificates is None else int(certificates.expires_at.timestamp() * 1000)


async def _digest_in_slices(digester: Digester) -> str:
    began = time.perf_counter()
    for digest in digester:
        if digest is not None:
            return digest
        await asyncio.sleep(rest_s(began, AWAITED))
        began = time.perf_counter()
    raise errors.internal()


def _why_silent(member: Member, replica: ReplicaStatus) -> str:
    """Return what this node knows about a member that did not answer, if it is running."""
    if member.node_id in replica.one_way:
        return (
            f"it is running but does not respond at its registered address {member.peer_address}; "
            "was it started with different addresses?"
        )
    if member.node_id in replica.blocked:
        return (
            f"it is running, but {replica.node_id} cannot connect to its client address "
            f"{member.client_address}; check its firewall and its `listen` setting"
        )
    return ""


def _unreachable(member: Member, note: str) -> pb.MemberStatus:
    return pb.MemberStatus(
        id=member.node_id,
        address=member.client_address,
        peer_address=member.peer_address,
        note=note,
    )
