"""Fences: the condition that a write is made by the current holder of a task or a grant."""

from __future__ import annotations

from collections.abc import Sequence

from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.transport.channel import ClientMethod
from coord.common.records import dataclass
from coord.pb import common_pb2, etcd_rpc_pb2
from coord.pb import fence_pb2 as pb

FENCED_TXN = ClientMethod("/coord.v1.Fences/Txn", pb.FencedTxnRequest, pb.FencedTxnResponse)


@dataclass(frozen=True, slots=True)
class Fence:
    """The lease of a task, or the grant of a lock, semaphore, election or group. A key-value write
    with `fence=` is applied only while that lease or grant is current, and otherwise raises
    StaleFencingTokenError. Use `ctx.fence` in a handler, and `grant.fence` for a grant."""

    fencing_token: int
    task_id: str = ""
    name: str = ""

    @classmethod
    def task(cls, task_id: str, fencing_token: int) -> Fence:
        """Return the fence of a claimed task."""
        return cls(fencing_token, task_id=task_id)

    @classmethod
    def grant(cls, name: str, fencing_token: int) -> Fence:
        """Return the fence of a grant, for example one that another process holds."""
        return cls(fencing_token, name=name)


Fences = Fence | Sequence[Fence]


async def fenced_txn(
    core: ClientContext, fence: Fences, txn: etcd_rpc_pb2.TxnRequest, timeout_ms: Duration | None
) -> etcd_rpc_pb2.TxnResponse:
    """Run a transaction if all fences hold."""
    fences: Sequence[object] = fence if isinstance(fence, list | tuple) else (fence,)
    messages = []
    for one in fences:
        if not isinstance(one, Fence):
            raise TypeError(
                f"fence must be a Fence, such as ctx.fence or grant.fence, not {type(one).__name__}"
            )
        messages.append(
            pb.Fence(task_id=one.task_id, name=one.name, fencing_token=one.fencing_token)
        )

    def build(header: common_pb2.RequestHeader) -> pb.FencedTxnRequest:
        return pb.FencedTxnRequest(header=header, fences=messages, txn=txn)

    return (await core.write(FENCED_TXN, build, timeout_ms)).txn


async def set_owned(
    core: ClientContext, fence: Fence, prefixes: Sequence[str], *, owned: bool
) -> None:
    """Set whether the keys and named blobs with these prefixes are deleted when the fence's task is
    purged."""

    def build(header: common_pb2.RequestHeader) -> pb.FencedTxnRequest:
        lease = pb.Fence(task_id=fence.task_id, fencing_token=fence.fencing_token)
        request = pb.FencedTxnRequest(header=header, fences=[lease])
        (request.own if owned else request.disown).extend(prefixes)
        return request

    await core.write(FENCED_TXN, build, None)
