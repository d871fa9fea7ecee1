"""The quota methods of coord.v1.Cluster, for the size of the state. The leader serves them."""

from __future__ import annotations

from collections.abc import Iterable

from coord.codec.cluster import ClusterKind
from coord.codec.tasks.commands import TaskKind, namespace_quota_message
from coord.core.base.access import Thing
from coord.core.domains import state_size
from coord.core.tasks.commands.queues import SetNamespaceQuota
from coord.pb import cluster_pb2 as pb
from coord.rpc.call import Call, Method
from coord.rpc.needs import reads
from coord.rpc.services.context import Backend, accepted

_PATH = "/coord.v1.Cluster/"


class QuotaMethods:
    """The methods that show and set the quota."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """Yield these methods for the method table of the service."""
        yield Method(f"{_PATH}GetQuota", self.get, needs=reads(Thing.CLUSTER))
        yield Method(f"{_PATH}SetQuota", self.set, needs=None, writes=True)
        yield Method(f"{_PATH}GetNamespaceQuota", self.get_namespace, needs=reads(Thing.CLUSTER))
        yield Method(f"{_PATH}SetNamespaceQuota", self.set_namespace, needs=None, writes=True)

    async def get(self, call: Call) -> bytes:
        """Return the quota and its current use."""
        call.parse(pb.GetQuotaRequest)
        await self._backend.read(call)
        return self.answer().SerializeToString()

    async def set(self, call: Call) -> bytes:
        """Set the quota. Repeating this changes nothing."""
        backend, kind = self._backend, ClusterKind.SET_QUOTA
        command, request_id = backend.decode(kind, call)
        accepted(await backend.submit(kind, call, command, request_id))
        return self.answer().SerializeToString()

    async def set_namespace(self, call: Call) -> bytes:
        """Set the quota of a namespace."""
        backend, kind = self._backend, TaskKind.SET_NAMESPACE_QUOTA
        command, request_id = backend.decode(kind, call)
        assert isinstance(command, SetNamespaceQuota)
        accepted(await backend.submit(kind, call, command, request_id))
        return namespace_quota_message(backend.state, command.namespace).SerializeToString()

    async def get_namespace(self, call: Call) -> bytes:
        """Return what the tasks of a namespace take, and may take."""
        request = call.parse(pb.GetNamespaceQuotaRequest)
        state = await self._backend.read(call)
        return namespace_quota_message(state, request.namespace).SerializeToString()

    def answer(self) -> pb.QuotaResponse:
        """Return the quota as this node sees it."""
        backend = self._backend
        state, members = backend.state, backend.leadership.members.values()
        limit, automatic = backend.quota.limit_bytes(state, members)
        return pb.QuotaResponse(
            bytes=state_size(state),
            limit_bytes=limit,
            alarm=backend.quota.alarm(state, members),
            automatic=automatic,
        )
