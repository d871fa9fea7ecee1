"""Requests for every gRPC method of a node.

Most are recorded from the sample calls of the client (`tests.support.client_samples`). This file
has those of the other unary methods, of calls that wait, and of streams."""

from __future__ import annotations

import itertools
import os
from collections.abc import Awaitable, Callable
from types import SimpleNamespace
from typing import Any
from unittest import mock

from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from coord.client import Client
from coord.client.journal_types import JournalCall
from coord.client.tasks.approvals import ApprovalCalls
from coord.client.transport import channel as client_channel
from coord.client.transport.discovery import Discovery
from coord.node.codec.row import PROTO_METHODS
from coord.pb import task_pb2
from tests.ageing.processes import ProbedNode
from tests.support import (  # noqa: F401 - they add their samples to the others
    identity_samples,
    primitive_samples,
    workflow_client_samples,
)
from tests.support.client_samples import SAMPLES, Face
from tests.support.ports import free_port

HOUR_MS = 3_600_000
# The methods that a cluster without certificates or learners always refuses.
NEVER_ANSWERED = {
    "/coord.v1.Auth/Join",
    "/coord.v1.Auth/RecordAudit",
    "/coord.v1.Cluster/PromoteMember",
    "/etcdserverpb.Auth/Authenticate",
}
Request = tuple[str, Message]
Call = Callable[..., Awaitable[Any]]
_numbers = itertools.count(1)


def request(path: str, **fields: Any) -> Request:
    """Return a request for a method. The prefix `/coord.v1.` of its path may be left out."""
    path = path if path.startswith("/") else f"/coord.v1.{path}"
    return path, GetMessageClass(PROTO_METHODS[path].input_type)(**fields)


async def answer(channel: Any, sent: Request) -> Any:
    path, message = sent
    raw = await channel.unary_unary(path)(message.SerializeToString())
    return GetMessageClass(PROTO_METHODS[path].output_type).FromString(raw)


async def answered_requests(leader: ProbedNode, follower: ProbedNode) -> list[Request]:
    """Use every unary method through a follower. Return the requests that were answered."""
    answered: list[Request] = []
    send = client_channel.Connection.call

    async def recording(connection: Any, method: Any, message: Message, *args: Any, **kwargs: Any):
        response = await send(connection, method, message, *args, **kwargs)
        answered.append((method.path, type(message).FromString(message.SerializeToString())))
        return response

    with (
        mock.patch.object(client_channel.Connection, "call", recording),
        mock.patch.object(client_channel, "MAX_CALL_BYTES", -1),  # no call shares a stream
        mock.patch.object(Discovery, "pick", lambda self: self.connection(follower.listen)),
    ):
        async with Client(follower.listen, timeout_ms=60_000, session_ttl_ms=HOUR_MS) as client:
            await _use_the_client(client, leader, follower)
            async with follower.channel() as channel:

                async def call(path: str, **fields: Any) -> Any:
                    answered.append(request(path, **fields))
                    return await answer(channel, answered[-1])

                await _use_etcd_methods(call)
                await _use_methods_of_runs(call, client)
                await _use_other_methods(call, client)
    return answered


async def _use_the_client(client: Client, leader: ProbedNode, follower: ProbedNode) -> None:
    async with Client(leader.listen, kind="worker", session_ttl_ms=HOUR_MS) as worker:
        cluster = SimpleNamespace(
            leader=SimpleNamespace(config=leader),
            follower=SimpleNamespace(config=follower),
            worker=await worker.open_session(),
        )
        for sample in dict.fromkeys(SAMPLES.values()):
            if sample is not SAMPLES["cluster.add_member"]:  # its addresses are not the test's
                await sample(Face(client), cluster)
    await client.cluster.add_member("n9", f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}")
    await client.cluster.remove_member("n9")


async def _use_etcd_methods(call: Call) -> None:
    await call("/etcdserverpb.Cluster/MemberList")
    await call("/etcdserverpb.Maintenance/Alarm")
    await call("/etcdserverpb.Maintenance/Status")
    held = await call("/v3lockpb.Lock/Lock", name=b"lock")
    await call("/v3lockpb.Lock/Unlock", key=held.key)
    won = await call("/v3electionpb.Election/Campaign", name=b"election")
    await call("/v3electionpb.Election/Proclaim", leader=won.leader, value=b"v")
    await call("/v3electionpb.Election/Leader", name=b"election")
    await call("/v3electionpb.Election/Resign", leader=won.leader)
    for size in (8_000, 200_000):  # a node counts the first, and reserves room for the second
        await call("/etcdserverpb.KV/Put", key=b"large-%d" % size, value=bytes(size))
        await call("/etcdserverpb.KV/Range", key=b"large-%d" % size)


async def _use_methods_of_runs(call: Call, client: Client) -> None:
    """Use the methods that only a worker calls, for the task that it holds."""
    await client.tasks.submit("runs", b"")
    (task,) = await client.tasks.claim(["runs"], lease_ttl_ms=HOUR_MS)
    lease = {"task_id": task.task_id, "fencing_token": task.fencing_token}
    await call("Output/Emit", items=[lease])
    await call("Output/Read", task_id=task.task_id)
    await call("Blobs/Link", **lease, source_prefix="published/")
    await call("Boards/Watch", **lease, board="b", key="k", signal="$board:k")
    await call("Journal/RetryChild", **lease, child_id="child")
    entered = await call("Locks/Enter", call={**lease, "key": "enter"}, name="of-a-run")
    await call("Locks/Exit", call={**lease, "key": "exit"}, block=entered.recorded.number)
    await call("Mailboxes/Open", mailbox="inbox")
    await client.mailboxes.send("inbox", 1)
    await call("Mailboxes/ListReady", mailboxes=["inbox"])
    await call("Mailboxes/Receive", call={**lease, "key": "get"}, mailbox="inbox")
    await call("Mailboxes/Return", call={**lease, "key": "put"}, mailbox="inbox", received_as="get")
    await ApprovalCalls(client).request(JournalCall(*lease.values(), "ask"), b"1", name="go")
    await call("Waits/WithdrawApproval", call={**lease, "key": "ask"})


async def _use_other_methods(call: Call, client: Client) -> None:
    await call("Activity/CountAttention")
    await call("Auth/GetRoots")
    # Whether the client uses these three depends on timing.
    await call("Boards/Wait", board="b", key="k")
    await call("Locks/AwaitLoss", session_id=await client.open_session())
    await call("Locks/Observe", kind="election", name="e")
    board = client.boards.named("large")
    version = await board.set("k", os.urandom(1_100_000).hex())
    await call("Boards/ReadChunk", board="large", key="k", version=version)
    await call("Bulk/ApplyToWorkflows", action="BULK_ACTION_CANCEL", ids=["w"], revision=1)
    await call("Erasure/Find", kind="tasks", labels={"user": "ada"})
    await call("Erasure/Erase", step="remove", kind="tasks", labels={"user": "ada"})
    await call("Erasure/Status")
    header = {"session_id": await client.open_session(), "sequence": 100_000}
    await call(
        "TaskTypes/Declare", header=header, queue="q", fingerprint="f", types=[{"name": "t"}]
    )
    header["sequence"] += 1
    await call("Locks/Leave", header=header, kind="semaphore", name="s", holder="h")


async def waiting_requests(client: Client, other: Client, channel: Any) -> list[Request]:
    """Return a request for each method that can wait for something, which does not happen.
    `client` holds what they wait for, and they use the session of `other`."""
    name = f"waits-{next(_numbers)}"
    await client.tasks.submit(name, b"")
    await client.tasks.submit(name, b"")
    holder, waiter = await client.tasks.claim([name], max_tasks=2, lease_ttl_ms=HOUR_MS)
    lease = {"task_id": waiter.task_id, "fencing_token": waiter.fencing_token}
    await client.limits.set(name, slots=1)
    await client.limits.take(holder, name)
    await client.topics.subscribe(name, "s")
    await client.workflows.start(workflow_client_samples.definition(name), workflow_id=name)
    grant = await client.locks.acquire(name)
    session_id, sequences = await other.open_session(), itertools.count(1)
    held = {"name": name, "fencing_token": grant.fencing_token}

    def waits(path: str, **fields: Any) -> Request:
        path, message = request(path, **fields, wait_ms=60_000)
        if "header" in message.DESCRIPTOR.fields_by_name:
            message.header.session_id, message.header.sequence = session_id, next(sequences)
        return path, message

    etcd_lock = request("/v3lockpb.Lock/Lock", name=name.encode())
    await answer(channel, etcd_lock)
    observed = await answer(channel, request("Locks/Observe", kind="election", name=name))
    return [
        waits("Boards/Wait", board=name, key="k"),
        waits("Cluster/NodeDigest", min_applied_index=1 << 40),
        waits("Cluster/NodeStatus", after_term=1 << 40),
        waits("Locks/Acquire", name=name),
        waits("Locks/AwaitLoss", session_id=await client.open_session(), grants=[held]),
        waits("Locks/Join", kind="barrier", name=name, permits=1, limit=1_000),
        waits("Locks/Observe", kind="election", name=name, version=observed.version),
        waits("Mailboxes/GetReply", mailbox=name, request_id=1 << 40),
        waits("Scheduling/TakeLimit", name=name, cost=1, **lease),
        waits("Tasks/Claim", queues=[f"{name}-empty"], max_tasks=1),
        waits("Tasks/Wait", task_ids=[holder.task_id]),
        waits("Topics/Fetch", topic=name, subscription="s"),
        waits("Topics/Read", topic=name, from_end=True),
        waits("Workflows/Wait", id=name, after_revision=1 << 40),
        etcd_lock,
    ]


async def stream_requests(client: Client) -> list[Request]:
    """Return a first message for each streaming method. The node responds to each."""
    name = f"streams-{next(_numbers)}"
    task = await client.tasks.submit(name, b"")
    lease = await client.leases.grant(HOUR_MS)
    await client.kv.put(f"{name}/leader", "v")
    hello = {"session_id": await client.open_session(), "queues": ["idle"], "lease_ttl_ms": 60_000}
    wait = task_pb2.WaitTasksRequest(task_ids=[task.task_id], wait_ms=HOUR_MS).SerializeToString()
    calls = [
        {"id": 1, "method": "/coord.v1.Tasks/Wait", "request": wait},
        {"id": 2, "method": "/coord.v1.Cluster/NodeStatus"},
    ]
    return [
        request("Backups/CreateBackup"),
        request("Output/Follow", begin=[{"id": 1, "task_id": task.task_id}]),
        request("Stream/Calls", calls=calls),
        request("Work/Work", hello=hello, free_slots=1, claim_sequences=[10_000 + next(_numbers)]),
        request("/etcdserverpb.Lease/LeaseKeepAlive", ID=lease.id),
        request("/etcdserverpb.Watch/Watch", create_request={"key": b"k"}),
        request("/v3electionpb.Election/Observe", name=name.encode()),
    ]


# Messages for open streams that make the node call the leader.
LATER_MESSAGES = [
    request("Output/Follow", begin=[{"id": 2, "task_id": "t1"}]),
    request("Work/Work", keep_alive=True),
    request("/etcdserverpb.Lease/LeaseKeepAlive", ID=1),
]
