"""The quota methods of coord.v1.Cluster, for memory and disk. The leader serves them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from functools import partial

from coord.core.base.access import Thing
from coord.core.domains import DOMAINS
from coord.core.explain.counts import object_counts
from coord.core.idle_queues.state import retention_ms
from coord.core.state import State
from coord.core.tasks.commands.queues import SetNamespaceQuota
from coord.node.codec.cluster import ClusterKind
from coord.node.codec.tasks.commands import TaskKind, namespace_quota_message
from coord.node.rpc.call import Call, Method
from coord.node.rpc.needs import reads
from coord.node.rpc.services.context import Backend, accepted
from coord.node.runtime.state_quota import Usage, is_limited, remedy
from coord.pb import cluster_pb2 as pb

_PATH = "/coord.v1.Cluster/"
_SHOWN_AS = {
    "kv": "keys",
    "auth": "access control",
    "children": "tasks",
    "journal": "tasks",
    "idle_queues": "tasks",
}
_WITH_VALUES = ("tasks", "workflows", "topics", "boards", "blobs")


class QuotaMethods:
    """The methods that show and set the quota."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """Yield these methods for the method table of the service."""
        yield Method(f"{_PATH}GetQuota", self.get, needs=reads(Thing.CLUSTER))
        for name, kind in (
            ("Quota", ClusterKind.SET_QUOTA),
            ("DiskQuota", ClusterKind.SET_DISK_QUOTA),
            ("IdleQueueRetention", ClusterKind.SET_IDLE_QUEUE_RETENTION),
        ):
            yield Method(f"{_PATH}Set{name}", partial(self.set, kind), needs=None, writes=True)
        yield Method(f"{_PATH}GetNamespaceQuota", self.get_namespace, needs=reads(Thing.CLUSTER))
        yield Method(f"{_PATH}SetNamespaceQuota", self.set_namespace, needs=None, writes=True)

    async def get(self, call: Call) -> bytes:
        """Return the quota and its current use."""
        call.parse(pb.GetQuotaRequest)
        await self._backend.read(call)
        return self._answer_with_counts()

    async def set(self, kind: ClusterKind, call: Call) -> bytes:
        """Change a setting. Repeating this changes nothing."""
        backend = self._backend
        command, request_id = backend.decode(kind, call)
        accepted(await backend.submit(kind, call, command, request_id))
        return self._answer_with_counts()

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

    def _answer_with_counts(self) -> bytes:
        """The cluster's status has no counts, because every client asks for it."""
        answer = self.answer()
        for kind, count, limit in object_counts(self._backend.state):
            answer.counts.add(kind=kind, count=count, limit=limit)
        return answer.SerializeToString()

    def answer(self) -> pb.QuotaResponse:
        """Return the quota as this node sees it."""
        backend = self._backend
        state = backend.state
        memory, disk = backend.quota.usage(state, backend.leadership.members.values())
        in_memory, on_disk = _used_by(state)
        return pb.QuotaResponse(
            bytes=memory.used_bytes,
            limit_bytes=memory.limit_bytes,
            alarm=memory.alarm or disk.alarm,
            automatic=memory.automatic,
            usage=[_message(memory, in_memory), _message(disk, on_disk)],
            idle_queue_retention_ms=retention_ms(state.settings),
        )


def _used_by(state: State) -> tuple[Counter[str], Counter[str]]:
    """Estimate the memory and the disk that each kind of data uses. A domain counts its values in
    either form, so those on disk are split in proportion to the sizes of the domains."""
    in_memory: Counter[str] = Counter()
    for domain in DOMAINS:
        in_memory[_SHOWN_AS.get(domain.name, domain.name)] += domain.size(state.parts[domain.name])
    refs, inputs = state.ctx.refs, state.task_tables.input_sizes  # quotas leave inputs out
    in_memory[_SHOWN_AS["journal"]] -= inputs.total
    size, saved = refs.size - inputs.on_disk, refs.saved_bytes - (inputs.total - inputs.in_memory)
    total = sum(in_memory[name] for name in _WITH_VALUES) or 1
    on_disk = Counter({name: size * in_memory[name] // total for name in _WITH_VALUES})
    in_memory.subtract({name: saved * in_memory[name] // total for name in _WITH_VALUES})
    return in_memory, on_disk


def _message(usage: Usage, used_by: Counter[str]) -> pb.ResourceUsage:
    return pb.ResourceUsage(
        resource=usage.resource,
        bytes=usage.used_bytes,
        limit_bytes=usage.limit_bytes if is_limited(usage) else 0,
        automatic=usage.automatic,
        alarm=usage.alarm,
        exhausted=usage.exhausted,
        used_by=+used_by,
        remedy=remedy(usage) if usage.alarm else "",
    )
