"""Cluster administration: status, leadership, membership and quotas."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable

from coord.client.cluster_types import (
    BackupStatus,
    ClusterStatus,
    FeatureLevel,
    LeaderTransfer,
    Member,
    MemberStatus,
    NamespaceQuota,
    NodeDiagnosis,
    NodeDigest,
    NodeStatus,
    ObjectCount,
    Quota,
    ResourceUsage,
)
from coord.client.context import ClientContext
from coord.client.durations import Duration, to_ms
from coord.client.history_copies import wait_for_history_copy
from coord.client.transport.channel import ClientMethod, Connection
from coord.client.transport.errors import (
    CoordError,
    FailedPreconditionError,
)
from coord.client.transport.liveness import NODE_STATUS
from coord.client.transport.retry import Deadline
from coord.pb import cluster_pb2 as pb

_SERVICE = "/coord.v1.Cluster/"
STATUS = ClientMethod(_SERVICE + "Status", pb.StatusRequest, pb.StatusResponse, bulky=True)
NODE_DIGEST = ClientMethod(
    _SERVICE + "NodeDigest", pb.NodeDigestRequest, pb.NodeDigestResponse, alone=True
)
DIAGNOSE = ClientMethod(_SERVICE + "Diagnose", pb.DiagnoseRequest, pb.DiagnoseResponse, alone=True)
TRANSFER = ClientMethod(
    _SERVICE + "TransferLeader",
    pb.TransferLeaderRequest,
    pb.TransferLeaderResponse,
    alone=True,
)
GET_LEVEL = ClientMethod(_SERVICE + "GetLevel", pb.GetLevelRequest, pb.LevelResponse, alone=True)
RAISE_LEVEL = ClientMethod(
    _SERVICE + "RaiseLevel", pb.RaiseLevelRequest, pb.LevelResponse, alone=True
)
GET_QUOTA = ClientMethod(_SERVICE + "GetQuota", pb.GetQuotaRequest, pb.QuotaResponse, alone=True)
SET_QUOTA = ClientMethod(_SERVICE + "SetQuota", pb.SetQuotaRequest, pb.QuotaResponse, alone=True)
SET_DISK_QUOTA = ClientMethod(
    _SERVICE + "SetDiskQuota", pb.SetDiskQuotaRequest, pb.QuotaResponse, alone=True
)
SET_IDLE_QUEUE_RETENTION = ClientMethod(
    _SERVICE + "SetIdleQueueRetention",
    pb.SetIdleQueueRetentionRequest,
    pb.QuotaResponse,
    alone=True,
)
GET_NAMESPACE_QUOTA = ClientMethod(
    _SERVICE + "GetNamespaceQuota",
    pb.GetNamespaceQuotaRequest,
    pb.NamespaceQuotaResponse,
    alone=True,
)
SET_NAMESPACE_QUOTA = ClientMethod(
    _SERVICE + "SetNamespaceQuota",
    pb.SetNamespaceQuotaRequest,
    pb.NamespaceQuotaResponse,
    alone=True,
)
RESUME = ClientMethod(_SERVICE + "Resume", pb.ResumeClusterRequest, pb.ResumeClusterResponse)
LIST_MEMBERS = ClientMethod(
    _SERVICE + "ListMembers", pb.ListMembersRequest, pb.MembersResponse, alone=True
)
ADD_MEMBER = ClientMethod(
    _SERVICE + "AddMember", pb.AddMemberRequest, pb.MembersResponse, alone=True
)
PROMOTE_MEMBER = ClientMethod(
    _SERVICE + "PromoteMember", pb.PromoteMemberRequest, pb.MembersResponse, alone=True
)
REMOVE_MEMBER = ClientMethod(
    _SERVICE + "RemoveMember", pb.RemoveMemberRequest, pb.MembersResponse, alone=True
)

DIGEST_WAIT_MS = 2_000
TRY_AGAIN_S = 0.1


class Cluster:
    """Inspect nodes, transfer leadership, and manage membership and quotas."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core

    async def status(self, *, timeout_ms: Duration | None = None) -> ClusterStatus:
        """Return the status of every member. Works without a leader, as long as one node
        responds."""
        reply = await self._core.read(STATUS, pb.StatusRequest(), timeout_ms)
        return ClusterStatus(
            cluster_id=reply.cluster_id,
            leader=reply.leader,
            term=reply.term,
            revision=reply.revision,
            members=tuple(_member(member) for member in reply.members),
            node_id=reply.node_id,
            state_bytes=reply.state_bytes,
            quota_bytes=reply.quota_bytes,
            quota_alarm=reply.quota_alarm,
            usage=_usage(reply.usage),
            backup=_backup(reply.backup),
            on_hold=reply.on_hold,
            restored_revision=reply.restored_revision,
            restored_state_unix_ms=reply.restored_state_unix_ms,
        )

    async def node_status(self, address: str, *, timeout_ms: Duration | None = None) -> NodeStatus:
        """Return the status reported by the node at `address`. The call is not retried."""
        timeout_s = self._core.deadline(timeout_ms).remaining_s
        async with self._new_connection(address) as connection:
            reply = await connection.call(NODE_STATUS, pb.NodeStatusRequest(), timeout_s)
        return NodeStatus(
            cluster_id=reply.cluster_id,
            member=_member(reply.member),
            leader=reply.leader,
            revision=reply.revision,
            write_block_reason=reply.write_block_reason,
            cluster_time_ms=reply.cluster_time_ms,
            snapshot_index=reply.snapshot_index,
            log_first_index=reply.log_first_index,
            log_last_index=reply.log_last_index,
            usage=_usage(reply.usage),
        )

    async def digests(self, *, timeout_ms: Duration | None = None) -> list[NodeDigest]:
        """Return each member's state digest, taken after the member has applied everything
        committed at the time of the call. The result for an unreachable member has `error` set."""
        deadline = self._core.deadline(timeout_ms)
        status = await self.status(timeout_ms=timeout_ms)
        index = max((member.commit_index for member in status.members), default=0)
        timeout_s = max(deadline.remaining_s, 0.05)
        digests = [self._digest(member, index, timeout_s) for member in status.members]
        return list(await asyncio.gather(*digests))

    async def diagnose(self, *, timeout_ms: Duration | None = None) -> list[NodeDiagnosis]:
        """Measure each member's disk, clock and network delay, as `coord doctor` does. The node
        that responded comes first; unreachable members are omitted. Works without a leader."""
        return _diagnoses(await self._core.read(DIAGNOSE, pb.DiagnoseRequest(), timeout_ms))

    async def transfer_leader(
        self, target: str = "", *, timeout_ms: Duration | None = None
    ) -> LeaderTransfer:
        """Transfer leadership to the node with the ID `target`, by default the most up-to-date
        follower."""
        deadline = self._core.deadline(timeout_ms)
        # Without a target, a repeat would move the leadership once more.
        reply = await self._core.caller.call(
            TRANSFER,
            pb.TransferLeaderRequest(target=target),
            deadline,
            repeatable=bool(target),
            wait_ms=deadline.remaining_ms,
        )
        self._core.caller.discovery.refresh_soon()
        return LeaderTransfer(reply.leader, reply.term)

    async def members(self, *, timeout_ms: Duration | None = None) -> list[Member]:
        """Return the members of the cluster. The read is linearizable."""
        return _members(await self._core.read(LIST_MEMBERS, pb.ListMembersRequest(), timeout_ms))

    async def add_member(
        self, node_id: str, address: str, peer_address: str, *, timeout_ms: Duration | None = None
    ) -> list[Member]:
        """Add a node as a learner and return the members. A learner replicates the log but does not
        vote until it is promoted. Raises FailedPreconditionError if the ID or an address is in use,
        the cluster has too many members, or another membership change is still in progress."""
        request = pb.AddMemberRequest(id=node_id, address=address, peer_address=peer_address)
        deadline = self._core.deadline(timeout_ms)
        return await self._when_possible(
            lambda: self._core.caller.call(ADD_MEMBER, request, deadline), deadline
        )

    async def promote_member(
        self, node_id: str, *, timeout_ms: Duration | None = None
    ) -> list[Member]:
        """Promote a learner to a voting member and return the members. Waits up to the timeout for
        the learner to catch up. Raises NotFoundError for an unknown node, and
        FailedPreconditionError if it cannot be promoted."""
        request = pb.PromoteMemberRequest(id=node_id)
        deadline = self._core.deadline(timeout_ms)
        return await self._when_possible(
            lambda: self._core.caller.call(PROMOTE_MEMBER, request, deadline), deadline
        )

    async def remove_member(
        self, node_id: str, *, force: bool = False, timeout_ms: Duration | None = None
    ) -> list[Member]:
        """Remove a member and return the remaining ones. A leader transfers leadership first, and
        the removed node shuts down.

        The call first waits until another member has a complete copy of the run history. `force`
        skips that, and loses the runs that only this node has. The timeout applies to that wait and
        to the removal separately.

        Raises NotFoundError for an unknown node, and FailedPreconditionError if there is no such
        copy or the cluster would lose its quorum. The call is not retried if its outcome is
        unknown; check `members` in that case.
        """
        if not force:  # while a member is down, the check alone can use up a short timeout
            await wait_for_history_copy(self, node_id, self._core.deadline(timeout_ms).remaining_ms)
        request = pb.RemoveMemberRequest(id=node_id)
        deadline = self._core.deadline(timeout_ms)
        return await self._when_possible(
            lambda: self._core.caller.call(
                REMOVE_MEMBER, request, deadline, repeatable=False, wait_ms=deadline.remaining_ms
            ),
            deadline,
        )

    async def level(self, *, timeout_ms: Duration | None = None) -> FeatureLevel:
        """Return the cluster's feature level and the highest level that each member supports. The
        read is linearizable."""
        return _level(await self._core.read(GET_LEVEL, pb.GetLevelRequest(), timeout_ms))

    async def raise_level(
        self, level: int = 0, *, timeout_ms: Duration | None = None
    ) -> FeatureLevel:
        """Raise the feature level, by default to the highest that the leader supports. The level
        cannot be lowered again. Raises FailedPreconditionError if a member is disconnected or does
        not support the level. The call is idempotent."""
        request = pb.RaiseLevelRequest(level=level)
        deadline = self._core.deadline(timeout_ms)
        return _level(await self._core.caller.call(RAISE_LEVEL, request, deadline))

    async def quota(self, *, timeout_ms: Duration | None = None) -> Quota:
        """Return the size of the replicated state and its quota. The read is linearizable."""
        return _quota(await self._core.read(GET_QUOTA, pb.GetQuotaRequest(), timeout_ms))

    async def set_quota(self, limit_bytes: int, *, timeout_ms: Duration | None = None) -> Quota:
        """Set the maximum size of the replicated state. With 0, the limit is derived from the
        machine's memory. The call is idempotent."""
        request = pb.SetQuotaRequest(limit_bytes=limit_bytes)
        deadline = self._core.deadline(timeout_ms)
        return _quota(await self._core.caller.call(SET_QUOTA, request, deadline))

    async def set_disk_quota(
        self, limit_bytes: int, *, timeout_ms: Duration | None = None
    ) -> Quota:
        """Set the maximum size of the values on disk. With 0, only the free disk space limits
        it. The call is idempotent."""
        request = pb.SetDiskQuotaRequest(limit_bytes=limit_bytes)
        deadline = self._core.deadline(timeout_ms)
        return _quota(await self._core.caller.call(SET_DISK_QUOTA, request, deadline))

    async def set_idle_queue_retention(
        self, retention_ms: Duration, *, timeout_ms: Duration | None = None
    ) -> Quota:
        """Set how long queues without settings, tasks or workers are kept after their last use: at
        least a second, or 0 for the default of one day. The 1,000 most recently used ones stay
        indefinitely. The call is idempotent."""
        request = pb.SetIdleQueueRetentionRequest(retention_ms=to_ms(retention_ms))
        deadline = self._core.deadline(timeout_ms)
        return _quota(await self._core.caller.call(SET_IDLE_QUEUE_RETENTION, request, deadline))

    async def namespace_quota(
        self, namespace: str, *, timeout_ms: Duration | None = None
    ) -> NamespaceQuota:
        """Return a namespace's task usage and quota. An empty name means the default namespace. The
        read is linearizable."""
        request = pb.GetNamespaceQuotaRequest(namespace=namespace)
        return _of_namespace(await self._core.read(GET_NAMESPACE_QUOTA, request, timeout_ms))

    async def set_namespace_quota(
        self,
        namespace: str,
        *,
        limit_tasks: int = 0,
        limit_bytes: int = 0,
        timeout_ms: Duration | None = None,
    ) -> NamespaceQuota:
        """Limit the number and total size of a namespace's tasks; 0 means unlimited. The call is
        idempotent."""
        request = pb.SetNamespaceQuotaRequest(
            namespace=namespace, limit_tasks=limit_tasks, limit_bytes=limit_bytes
        )
        deadline = self._core.deadline(timeout_ms)
        reply = await self._core.caller.call(SET_NAMESPACE_QUOTA, request, deadline)
        return _of_namespace(reply)

    async def resume(self, *, timeout_ms: Duration | None = None) -> bool:
        """Lift the hold of a restored cluster, so that tasks are assigned and timers run again.
        Paused queues stay paused. Return False if the cluster was not on hold."""
        reply = await self._core.write(
            RESUME, lambda header: pb.ResumeClusterRequest(header=header), timeout_ms
        )
        return reply.was_on_hold

    async def _when_possible(
        self, call: Callable[[], Awaitable[pb.MembersResponse]], deadline: Deadline
    ) -> list[Member]:
        """Ask again while the cluster says that it may accept the change a moment later."""
        while True:
            try:
                return _members(await call())
            except FailedPreconditionError as error:
                if not error.retryable or deadline.remaining_s < 2 * TRY_AGAIN_S:
                    raise
            await asyncio.sleep(TRY_AGAIN_S)

    @contextlib.asynccontextmanager
    async def _new_connection(self, address: str) -> AsyncIterator[Connection]:
        """Open a temporary connection. The usual one fails calls until its next reconnect, even if
        the node is back."""
        connection = Connection(address, access=self._core.caller.discovery.access)
        try:
            yield connection
        finally:
            await connection.close()

    def _address_of(self, member: MemberStatus | Member) -> str:
        """The node of an embedded store advertises no address, and is the only endpoint."""
        return member.address or self._core.caller.discovery.addresses[0]

    async def _digest(self, member: MemberStatus, index: int, timeout_s: float) -> NodeDigest:
        wait_ms = min(DIGEST_WAIT_MS, int(timeout_s * 900))
        request = pb.NodeDigestRequest(min_applied_index=index, wait_ms=wait_ms)
        try:
            async with self._new_connection(self._address_of(member)) as connection:
                reply = await connection.call(NODE_DIGEST, request, timeout_s)
        except CoordError as error:
            return NodeDigest(member.id, member.address, 0, 0, "", error)
        return NodeDigest(
            reply.node_id, member.address, reply.applied_index, reply.revision, reply.digest
        )


def _backup(status: pb.BackupStatus) -> BackupStatus:
    return BackupStatus(
        status.last_unix_ms,
        status.last_revision,
        status.last_node_id,
        status.interval_ms,
        status.failed_unix_ms,
        status.error,
        status.log_interval_ms,
        status.restorable_from_unix_ms,
        status.restorable_until_unix_ms,
    )


def _quota(reply: pb.QuotaResponse) -> Quota:
    return Quota(
        reply.bytes,
        reply.limit_bytes,
        reply.alarm,
        reply.automatic,
        _usage(reply.usage),
        reply.idle_queue_retention_ms,
        tuple(ObjectCount(one.kind, one.count, one.limit) for one in reply.counts),
    )


def _usage(messages: Iterable[pb.ResourceUsage]) -> tuple[ResourceUsage, ...]:
    return tuple(
        ResourceUsage(
            resource=one.resource,
            bytes=one.bytes,
            limit_bytes=one.limit_bytes,
            automatic=one.automatic,
            alarm=one.alarm,
            exhausted=one.exhausted,
            used_by=tuple(sorted(one.used_by.items(), key=lambda part: (-part[1], part[0]))),
            remedy=one.remedy,
        )
        for one in messages
    )


def _diagnoses(reply: pb.DiagnoseResponse) -> list[NodeDiagnosis]:
    return [
        NodeDiagnosis(
            id=one.id,
            disk_free_bytes=one.disk.free_bytes,
            disk_total_bytes=one.disk.total_bytes,
            sync_median_us=one.disk.sync_median_us,
            disk_error=one.disk.error,
            memory_bytes=one.memory_bytes,
            clock_offset_ms=one.clock_offset_ms,
            round_trip_us=one.round_trip_us,
            election_timeout_ms=one.election_timeout_ms,
            certificate_begins_unix_ms=one.certificate_begins_unix_ms,
            ca_expires_unix_ms=one.ca_expires_unix_ms,
            value_scans=one.value_scans,
            damaged_values=one.damaged_values,
            history_copy=one.history_copy,
            recent_writes=one.commits.writes,
            commit_delay_p90_us=one.commits.delay_p90_us,
            backup_destination=one.backup.destination,
            backup_key_id=one.backup.key_id,
            backup_key_error=one.backup.key_error,
            backup_log_interval_ms=one.backup.log_interval_ms,
        )
        for one in reply.nodes
    ]


def _of_namespace(reply: pb.NamespaceQuotaResponse) -> NamespaceQuota:
    return NamespaceQuota(reply.tasks, reply.limit_tasks, reply.bytes, reply.limit_bytes)


def _level(reply: pb.LevelResponse) -> FeatureLevel:
    members = {one.id: one.highest if one.known else None for one in reply.members}
    return FeatureLevel(reply.level, reply.highest, members)


def _members(reply: pb.MembersResponse) -> list[Member]:
    return [Member(m.id, m.address, m.peer_address, m.learner, m.pending) for m in reply.members]


def _member(member: pb.MemberStatus) -> MemberStatus:
    return MemberStatus(
        id=member.id,
        address=member.address,
        role=member.role,
        term=member.term,
        commit_index=member.commit_index,
        applied_index=member.applied_index,
        reachable=member.reachable,
        version=member.version,
        peer_address=member.peer_address,
        checked_index=member.checked_index,
        watchers=member.watchers,
        alarms=tuple(member.alarms),
        note=member.note,
        secured=member.secured,
        certificate_expires_unix_ms=member.certificate_expires_unix_ms,
    )
