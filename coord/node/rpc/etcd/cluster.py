"""etcd's member list, status and alarms, as this node sees them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from coord.core.domains import state_size
from coord.node.rpc.call import Call, Method, Route
from coord.node.rpc.etcd.streams import NO_LEADER, header_of
from coord.node.rpc.needs import ANYBODY
from coord.node.rpc.services.context import Backend, numeric_id
from coord.node.runtime.errors import CallError, unimplemented
from coord.pb import etcd_rpc_pb2 as pb
from coord.replication.port import Role

ETCD_VERSION: Final = "3.5.13"
"""The release of etcd whose API is served. Clients choose features by it: this is the first one
whose requested progress notices never overtake events."""


class EtcdClusterService:
    """The methods MemberList, Status and Alarm."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        yield Method(
            "/etcdserverpb.Cluster/MemberList", self.member_list, needs=ANYBODY, local_if=_is_local
        )
        yield Method("/etcdserverpb.Maintenance/Status", self.status, Route.HERE, needs=ANYBODY)
        yield Method("/etcdserverpb.Maintenance/Alarm", self.alarm, Route.HERE, needs=ANYBODY)

    async def member_list(self, call: Call) -> bytes:
        """Return the members, with the addresses that they advertise."""
        backend = self._backend
        if call.parse(pb.MemberListRequest).linearizable:
            await backend.newest()
        scheme = "http" if backend.certificates is None else "https"
        response = pb.MemberListResponse(header=header_of(backend))
        for member in backend.replicator.status().members:
            response.members.add(
                ID=numeric_id(member.node_id),
                name=member.node_id,
                peerURLs=[f"{scheme}://{member.peer_address}"] if member.peer_address else [],
                clientURLs=[f"{scheme}://{member.client_address}"] if member.client_address else [],
                isLearner=member.learner,
            )
        return response.SerializeToString()

    async def status(self, call: Call) -> bytes:
        """Return the status of this node. The database size is that of the state in memory."""
        backend = self._backend
        call.parse(pb.StatusRequest)
        status, size = backend.replicator.status(), state_size(backend.state)
        return pb.StatusResponse(
            header=header_of(backend),
            version=ETCD_VERSION,
            dbSize=size,
            dbSizeInUse=size,
            leader=numeric_id(status.leader_id) if status.leader_id else 0,
            raftIndex=status.commit_index,
            raftTerm=status.term,
            raftAppliedIndex=status.applied_index,
            errors=[*([] if status.leader_id else [NO_LEADER]), *status.alarms],
            isLearner=status.role is Role.LEARNER,
        ).SerializeToString()

    async def alarm(self, call: Call) -> bytes:
        """Report NOSPACE if this node's disk or a quota is full. The alarm ends with its cause."""
        backend, request = self._backend, call.parse(pb.AlarmRequest)
        if request.action != pb.AlarmRequest.GET:
            raise unimplemented(f"{call.path} with an action other than GET")
        status, response = backend.replicator.status(), pb.AlarmResponse(header=header_of(backend))
        quotas = backend.quota.usage(backend.state, status.members)
        is_full = "DISK_FULL" in status.alarms or any(one.alarm for one in quotas)
        if is_full and request.alarm in (pb.NONE, pb.NOSPACE):
            response.alarms.add(memberID=response.header.member_id, alarm=pb.NOSPACE)
        return response.SerializeToString()


def _is_local(call: Call) -> bool:
    try:
        return not call.parse(pb.MemberListRequest).linearizable
    except CallError:
        return True  # the method reports the error
