"""Every method and stream of the API asks who calls, and whether the caller may.

The methods come from the protobuf descriptors. A new one fails here until it has a row that says
which role may call it."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any, Final

import pytest
from google.protobuf.message_factory import GetMessageClass

from coord.node.codec.row import PROTO_METHODS
from coord.pb import output_pb2, stream_pb2, task_pb2, work_pb2
from tests.support.rpc import refused
from tests.support.secured import Person, Secured, method_of, secured_node

REFUSED: Final = {"UNAUTHENTICATED", "PERMISSION_DENIED"}
PUBLIC: Final = "public"
KNOWN: Final = "known"  # every user may call it, for what is its own
NODES: Final = "nodes"
ROLES: Final = ("reader", "worker", "submitter", "operator", "admin")

HASH: Final = b"h" * 32
TASK: Final = {"task_id": "t1", "fencing_token": 1}
ITEMS: Final = {"items": [TASK]}
SUBSCRIPTION: Final = {"topic": "t", "subscription": "s"}
SPEC: Final = {"queue": "q", "type": "t"}
DEFINITION: Final = {"name": "w", "nodes": [{"name": "n", "task": {"task": SPEC}}]}

# The role that a caller needs, and a request that gets as far as the rules.
METHODS: Final[dict[str, tuple[str, dict[str, Any]]]] = {
    "coord.v1.Sessions/Open": (KNOWN, {"ttl_ms": 10_000, "nonce": b"n", "kind": "client"}),
    "coord.v1.Sessions/KeepAlive": (KNOWN, {"session_id": 1}),
    "coord.v1.Sessions/Close": (KNOWN, {"session_id": 1}),
    "coord.v1.Sessions/List": ("reader", {}),
    "coord.v1.Tasks/Submit": ("submitter", {"tasks": [SPEC]}),
    "coord.v1.Tasks/Claim": (
        "worker",
        {"queues": ["q"], "max_tasks": 1, "lease_ttl_ms": 5_000},
    ),
    "coord.v1.Tasks/Heartbeat": ("worker", ITEMS),
    "coord.v1.Tasks/Complete": ("worker", ITEMS),
    "coord.v1.Tasks/Fail": ("worker", ITEMS),
    "coord.v1.Tasks/Release": ("worker", ITEMS),
    "coord.v1.Tasks/Find": ("reader", {"queue": "q", "idempotency_key": "k"}),
    "coord.v1.Tasks/Get": ("reader", {"task_id": "t1"}),
    "coord.v1.Tasks/Wait": ("reader", {"task_ids": ["t1"]}),
    "coord.v1.Tasks/List": ("reader", {}),
    "coord.v1.Tasks/SetPriority": ("submitter", {"task_id": "t1"}),
    "coord.v1.Tasks/Pause": ("submitter", {"task_id": "t1"}),
    "coord.v1.Tasks/Cancel": ("submitter", {"task_id": "t1"}),
    "coord.v1.Tasks/Retry": ("submitter", {"task_id": "t1"}),
    "coord.v1.Tasks/Redrive": ("operator", {"queue": "q", "limit": 1}),
    "coord.v1.Tasks/Explain": ("reader", {"task_id": "t1"}),
    "coord.v1.Tasks/ListQueues": ("reader", {}),
    "coord.v1.Tasks/QueueStats": ("reader", {"queue": "q"}),
    "coord.v1.Activity/Get": ("reader", {}),
    "coord.v1.Activity/CountAttention": ("reader", {}),
    "coord.v1.Keys/History": ("reader", {"key": b"k"}),
    "coord.v1.Tasks/PauseQueue": ("operator", {"queue": "q"}),
    "coord.v1.Tasks/SetQueue": ("operator", {"queue": "q"}),
    "coord.v1.Tasks/ClearCache": ("submitter", {"queue": "q"}),
    "coord.v1.Tasks/DeleteQueue": ("operator", {"queue": "q"}),
    "coord.v1.Locks/Acquire": ("worker", {"name": "l"}),
    "coord.v1.Locks/Release": ("worker", {"name": "l", "fencing_token": 1}),
    "coord.v1.Locks/Refresh": ("worker", {"name": "l", "fencing_token": 1}),
    "coord.v1.Locks/Get": ("reader", {"name": "l"}),
    "coord.v1.Locks/List": ("reader", {}),
    "coord.v1.Locks/Join": ("worker", {"name": "l", "permits": 1}),
    "coord.v1.Locks/Leave": ("worker", {"name": "l"}),
    "coord.v1.Locks/Enter": ("worker", {"call": {**TASK, "key": "k"}, "name": "l"}),
    "coord.v1.Locks/Exit": ("worker", {"call": {**TASK, "key": "k"}, "block": 1}),
    "coord.v1.Locks/SetValue": ("worker", {"name": "l", "fencing_token": 1}),
    "coord.v1.Locks/Observe": ("reader", {"name": "l"}),
    "coord.v1.Locks/Explain": ("reader", {"name": "l"}),
    "coord.v1.Locks/AwaitLoss": (KNOWN, {}),
    "coord.v1.Fences/Txn": (
        "worker",
        {
            "fences": [{"name": "l", "fencing_token": 1}],
            "txn": {"success": [{"request_put": {"key": b"k"}}]},
        },
    ),
    "coord.v1.Journal/Write": (
        "worker",
        {"items": [{**TASK, "key": "k", "state": 1}]},
    ),
    "coord.v1.Journal/Fork": ("submitter", {"task_id": "t1"}),
    "coord.v1.Journal/Resolve": ("operator", {"task_id": "t1", "note": 1}),
    "coord.v1.Output/ListTree": ("reader", {"task_id": "t1"}),
    "coord.v1.Output/Read": ("reader", {"task_id": "t1"}),
    "coord.v1.Journal/Read": ("reader", {"task_id": "t1"}),
    "coord.v1.Journal/RetryChild": ("worker", {**TASK, "child_id": "t2"}),
    "coord.v1.Waits/Suspend": ("worker", {**TASK, "key": "k", "timeout_ms": 10}),
    "coord.v1.Waits/RequestApproval": ("worker", {"call": {**TASK, "key": "k"}, "name": "n"}),
    "coord.v1.Waits/WithdrawApproval": ("worker", {"call": {**TASK, "key": "k"}}),
    "coord.v1.Waits/DecideApproval": (KNOWN, {"task_id": "t1", "name": "n"}),
    "coord.v1.Waits/ListApprovals": ("reader", {}),
    "coord.v1.Waits/Signal": (
        "submitter",
        {"task_id": "t1", "name": "s", "signal_id": "1"},
    ),
    "coord.v1.Scheduling/SetLimit": ("operator", {"name": "x", "slots": 1}),
    "coord.v1.Scheduling/SetKeyBudget": ("operator", {"name": "x"}),
    "coord.v1.Scheduling/DeleteLimit": ("operator", {"name": "x"}),
    "coord.v1.Scheduling/PauseLimit": ("operator", {"name": "x", "for_ms": 1}),
    "coord.v1.Scheduling/TakeLimit": ("worker", {**TASK, "name": "x", "cost": 1}),
    "coord.v1.Scheduling/Charge": ("worker", TASK),
    "coord.v1.Scheduling/ReturnLimit": ("worker", {**TASK, "name": "x"}),
    "coord.v1.Scheduling/ListLimits": ("reader", {}),
    "coord.v1.Scheduling/ListLimitKeys": ("reader", {"name": "x"}),
    "coord.v1.Scheduling/SetWorker": ("worker", {"slots": 1}),
    "coord.v1.Scheduling/DrainWorker": ("operator", {"session_id": 1, "draining": True}),
    "coord.v1.Bulk/Find": ("reader", {"action": 1, "tasks": {}}),
    "coord.v1.Bulk/ApplyToTasks": ("operator", {"action": 1, "ids": ["t1"], "revision": 1}),
    "coord.v1.Bulk/ApplyToWorkflows": ("operator", {"action": 1, "ids": ["w"], "revision": 1}),
    "coord.v1.Topics/Put": ("submitter", {"topic": "t"}),
    "coord.v1.Mailboxes/Send": ("submitter", {"mailbox": "m"}),
    "coord.v1.Mailboxes/Open": ("worker", {"mailbox": "m"}),
    "coord.v1.Mailboxes/Receive": ("worker", {"mailbox": "m", "call": {**TASK, "key": "k"}}),
    "coord.v1.Mailboxes/Return": ("worker", {"mailbox": "m", "call": {**TASK, "key": "k"}}),
    "coord.v1.Mailboxes/Reply": ("worker", {"mailbox": "m"}),
    "coord.v1.Mailboxes/GetReply": ("submitter", {"mailbox": "m"}),
    "coord.v1.Mailboxes/ListReady": ("worker", {"mailboxes": ["m"]}),
    "coord.v1.Mailboxes/List": ("reader", {}),
    "coord.v1.Mailboxes/SetMember": ("worker", {"group": "g", "mailbox": "m"}),
    "coord.v1.Mailboxes/ListMembers": ("reader", {"group": "g"}),
    "coord.v1.Mailboxes/SetAgent": ("worker", {"name": "a"}),
    "coord.v1.Mailboxes/ListAgents": ("reader", {}),
    "coord.v1.Topics/Delete": ("operator", {"topic": "t"}),
    "coord.v1.Topics/Get": ("reader", {"topic": "t"}),
    "coord.v1.Topics/List": ("reader", {}),
    "coord.v1.Topics/Publish": ("submitter", {"messages": [{"topic": "t"}]}),
    "coord.v1.Topics/Read": ("reader", {"topic": "t"}),
    "coord.v1.Topics/Subscribe": ("worker", SUBSCRIPTION),
    "coord.v1.Topics/Unsubscribe": ("worker", SUBSCRIPTION),
    "coord.v1.Topics/Fetch": ("worker", {**SUBSCRIPTION, "max_messages": 1}),
    "coord.v1.Topics/Acknowledge": ("worker", {**SUBSCRIPTION, "acks": [{"token": 1}]}),
    "coord.v1.Topics/ListDeadLetters": ("reader", SUBSCRIPTION),
    "coord.v1.Topics/Redrive": ("operator", SUBSCRIPTION),
    "coord.v1.Boards/Write": ("worker", {"board": "b", "key": "k"}),
    "coord.v1.Boards/Get": ("reader", {"board": "b", "key": "k"}),
    "coord.v1.Boards/Wait": ("reader", {"board": "b", "key": "k"}),
    "coord.v1.Boards/ReadChunk": ("reader", {"board": "b", "key": "k"}),
    "coord.v1.Boards/ListEntries": ("reader", {"board": "b"}),
    "coord.v1.Boards/List": ("reader", {}),
    "coord.v1.Boards/Watch": ("worker", {"board": "b", "key": "k", "signal": "$board:", **TASK}),
    "coord.v1.Blobs/Write": ("worker", {"name": "b", "last": True}),
    "coord.v1.Blobs/Read": ("reader", {"name": "b"}),
    "coord.v1.Blobs/List": ("reader", {}),
    "coord.v1.Blobs/Link": ("worker", {"names": ["a" * 64], **TASK}),
    "coord.v1.Blobs/Delete": ("worker", {"name": "b"}),
    "coord.v1.History/List": ("reader", {}),
    "coord.v1.History/Get": ("reader", {"task_id": "t1"}),
    "coord.v1.History/GetCost": ("reader", {}),
    "coord.v1.History/Status": ("reader", {}),
    "coord.v1.History/Configure": ("operator", {}),
    "coord.v1.History/SetCostLabel": ("operator", {"label": "tenant"}),
    "coord.v1.History/SetQueue": ("operator", {"queue": "q"}),
    "coord.v1.History/Erase": ("operator", {"task_id": "t1"}),
    "coord.v1.Erasure/Find": ("admin", {"kind": "tasks"}),
    "coord.v1.Erasure/Erase": ("admin", {"step": "remove", "kind": "tasks"}),
    "coord.v1.Erasure/Status": ("reader", {}),
    "coord.v1.Schedules/Put": (
        "submitter",
        {"name": "s", "spec": {"cron": "@yearly", "task": {"queue": "q"}}},
    ),
    "coord.v1.Schedules/Get": ("reader", {"name": "s"}),
    "coord.v1.Schedules/List": ("reader", {}),
    "coord.v1.Schedules/Pause": ("submitter", {"name": "s"}),
    "coord.v1.Schedules/Resume": ("submitter", {"name": "s"}),
    "coord.v1.Schedules/Trigger": ("submitter", {"name": "s"}),
    "coord.v1.Schedules/Backfill": ("submitter", {"name": "s", "cancel": True}),
    "coord.v1.Schedules/Delete": ("submitter", {"name": "s"}),
    "coord.v1.TaskTypes/List": ("reader", {}),
    "coord.v1.TaskTypes/Declare": ("worker", {"queue": "q", "fingerprint": "f"}),
    "coord.v1.Deployments/List": ("reader", {}),
    "coord.v1.Deployments/Set": ("operator", {"version": "1"}),
    "coord.v1.Deployments/Move": ("operator", {"source": "1"}),
    "coord.v1.Deployments/Retire": ("operator", {"release": "0123456789abcdef"}),
    "coord.v1.Scheduling/ListWorkers": ("reader", {}),
    "coord.v1.Scheduling/ExplainWorker": ("reader", {"session_id": 1}),
    "coord.v1.Workflows/PutDefinition": ("submitter", {"definition": DEFINITION}),
    "coord.v1.Workflows/GetDefinition": ("reader", {"definition": "w"}),
    "coord.v1.Workflows/ListDefinitions": ("reader", {}),
    "coord.v1.Workflows/DeleteDefinition": ("operator", {"digest": "d"}),
    "coord.v1.Workflows/Start": ("submitter", {"definition": "w"}),
    "coord.v1.Workflows/Get": ("reader", {"id": "w1"}),
    "coord.v1.Workflows/List": ("reader", {}),
    "coord.v1.Workflows/Wait": ("reader", {"id": "w1"}),
    "coord.v1.Workflows/Results": ("reader", {"id": "w1", "node": "n"}),
    "coord.v1.Workflows/History": ("reader", {"id": "w1"}),
    "coord.v1.Workflows/Explain": ("reader", {"id": "w1"}),
    "coord.v1.Workflows/Signal": ("submitter", {"id": "w1", "signal": {"name": "s", "id": "1"}}),
    # The approval itself says who may decide.
    "coord.v1.Workflows/Decide": (KNOWN, {"id": "w1", "node": "n"}),
    "coord.v1.Workflows/Control": ("operator", {"id": "w1", "control": 1}),
    "coord.v1.Workflows/ControlNode": ("operator", {"id": "w1", "node": "n", "control": 1}),
    "coord.v1.Workflows/Redrive": ("operator", {"id": "w1"}),
    "coord.v1.Workflows/Fork": ("operator", {"id": "w1", "node": "n"}),
    "coord.v1.Workflows/ListApprovals": ("reader", {}),
    "coord.v1.Workflows/Upgrade": ("operator", {"id": "w1", "definition": "w"}),
    "coord.v1.Output/Emit": ("worker", {"items": [TASK]}),
    "coord.v1.Cluster/Status": (KNOWN, {}),
    "coord.v1.Cluster/NodeStatus": (KNOWN, {}),
    "coord.v1.Cluster/Diagnose": ("reader", {}),
    "coord.v1.Cluster/NodeDigest": ("reader", {}),
    "coord.v1.Cluster/TransferLeader": ("operator", {"target": "n1"}),
    "coord.v1.Cluster/ListMembers": ("reader", {}),
    "coord.v1.Cluster/AddMember": ("admin", {"id": "n1"}),
    "coord.v1.Cluster/PromoteMember": ("admin", {"id": "n1"}),
    "coord.v1.Cluster/RemoveMember": ("admin", {"id": "n9"}),
    "coord.v1.Cluster/GetLevel": ("reader", {}),
    "coord.v1.Cluster/RaiseLevel": ("operator", {}),
    "coord.v1.Cluster/GetQuota": ("reader", {}),
    "coord.v1.Cluster/Resume": ("operator", {}),
    "coord.v1.Cluster/SetQuota": ("operator", {}),
    "coord.v1.Cluster/SetDiskQuota": ("operator", {}),
    "coord.v1.Cluster/SetIdleQueueRetention": ("operator", {}),
    "coord.v1.Cluster/GetNamespaceQuota": ("reader", {}),
    "coord.v1.Cluster/SetNamespaceQuota": ("operator", {"limit_tasks": 1_000}),
    "coord.v1.Backups/BackupBarrier": ("admin", {}),
    "coord.v1.Backups/ConfirmMove": ("admin", {}),
    "coord.v1.Backups/RecordBackup": ("admin", {"created_unix_ms": 1, "node_id": "n1"}),
    "coord.v1.Auth/WhoAmI": (KNOWN, {}),
    "coord.v1.Auth/GetRoots": (PUBLIC, {}),
    "coord.v1.Auth/Login": (PUBLIC, {"user": "nobody", "password": "x", "secret_hash": HASH}),
    "coord.v1.Auth/Join": (PUBLIC, {"secret": "x", "node_id": "n4"}),
    "coord.v1.Auth/PutUser": ("admin", {"name": "u"}),
    "coord.v1.Auth/DeleteUser": ("admin", {"name": "u"}),
    "coord.v1.Auth/ListUsers": ("admin", {}),
    "coord.v1.Auth/PutRole": ("admin", {"name": "r"}),
    "coord.v1.Auth/DeleteRole": ("admin", {"name": "r"}),
    "coord.v1.Auth/ListRoles": ("admin", {}),
    "coord.v1.Auth/CreateToken": (KNOWN, {"secret_hash": HASH}),
    "coord.v1.Auth/RevokeToken": (KNOWN, {"id": "k999"}),
    "coord.v1.Auth/ListTokens": ("admin", {}),
    "coord.v1.Auth/RevokeCertificate": ("admin", {"serial": "ff"}),
    "coord.v1.Auth/RecordAudit": (NODES, {}),
    "coord.v1.Auth/ListAudit": ("admin", {}),
    "etcdserverpb.Auth/Authenticate": (PUBLIC, {"name": "nobody", "password": "x"}),
    "etcdserverpb.KV/Range": ("reader", {"key": b"k"}),
    "etcdserverpb.KV/Put": ("worker", {"key": b"k"}),
    "etcdserverpb.KV/DeleteRange": ("worker", {"key": b"k"}),
    "etcdserverpb.KV/Txn": ("worker", {"success": [{"request_put": {"key": b"k"}}]}),
    "etcdserverpb.KV/Compact": ("operator", {"revision": 1}),
    "etcdserverpb.Lease/LeaseGrant": ("worker", {"TTL": 5}),
    "etcdserverpb.Lease/LeaseRevoke": ("worker", {"ID": 1}),
    "etcdserverpb.Lease/LeaseTimeToLive": ("reader", {"ID": 1}),
    "etcdserverpb.Lease/LeaseLeases": ("reader", {}),
    "v3lockpb.Lock/Lock": ("worker", {"name": b"l", "lease": 1}),
    "v3lockpb.Lock/Unlock": ("worker", {"key": b"l/1"}),
    "v3electionpb.Election/Campaign": ("worker", {"name": b"e", "lease": 1}),
    "v3electionpb.Election/Proclaim": ("worker", {"leader": {"key": b"e/1"}}),
    "v3electionpb.Election/Resign": ("worker", {"leader": {"key": b"e/1"}}),
    "v3electionpb.Election/Leader": ("reader", {"name": b"e"}),
    "etcdserverpb.Cluster/MemberList": (KNOWN, {}),
    "etcdserverpb.Maintenance/Alarm": (KNOWN, {}),
    "etcdserverpb.Maintenance/Status": (KNOWN, {}),
}
SECRETS: Final = {
    "coord.v1.Auth/Login",
    "coord.v1.Auth/Join",
    "etcdserverpb.Auth/Authenticate",
}
"""Public methods that want a secret in the request."""

STREAMING: Final = {
    "coord.v1.Backups/CreateBackup",
    "coord.v1.Stream/Calls",
    "coord.v1.Work/Work",
    "coord.v1.Output/Follow",
    "etcdserverpb.Watch/Watch",
    "v3electionpb.Election/Observe",
    "etcdserverpb.Lease/LeaseKeepAlive",
}


@pytest.fixture
async def node() -> AsyncIterator[Secured]:
    async with secured_node() as node:
        task = task_pb2.SubmitRequest(tasks=[SPEC])
        await node.admin.call("/coord.v1.Tasks/Submit", task)
        yield node


def request_of(path: str, session_id: int = 0) -> Any:
    kind: Any = GetMessageClass(method_of(f"/{path}").input_type)
    request = kind(**METHODS[path][1])
    if session_id and "header" in kind.DESCRIPTOR.fields_by_name:
        request.header.session_id = session_id
    return request


async def reason_for(person: Person, path: str, session_id: int = 0) -> str:
    """Why a call is refused; empty if it is not."""
    try:
        _, reason, _, _ = await refused(person.call(f"/{path}", request_of(path, session_id)))
    except AssertionError:
        return ""
    return reason


def test_every_method_has_a_row() -> None:
    methods = {path[1:]: method.server_streaming for path, method in PROTO_METHODS.items()}
    unary = {path for path, is_stream in methods.items() if not is_stream}
    assert unary - METHODS.keys() == set(), "say here which role may call it"
    assert METHODS.keys() - unary == set()
    assert {path for path, is_stream in methods.items() if is_stream} == STREAMING


@pytest.mark.slow
async def test_a_stranger_may_call_nothing_but_what_is_public(node: Secured) -> None:
    reasons = {path: await reason_for(node.stranger, path) for path in METHODS}
    assert reasons["coord.v1.Auth/Login"] == "UNAUTHENTICATED", "the password is wrong"
    allowed = {path for path, reason in reasons.items() if reason != "UNAUTHENTICATED"}
    assert allowed - SECRETS == {"coord.v1.Auth/GetRoots"}


@pytest.mark.slow
async def test_a_user_without_roles_may_do_nothing(node: Secured) -> None:
    nobody = await node.person("nobody")
    session_id = await nobody.open_session()
    reasons = {path: await reason_for(nobody, path, session_id) for path in METHODS}
    allowed = {path for path, reason in reasons.items() if reason not in REFUSED}
    of_all = {path for path, (role, _) in METHODS.items() if role in (KNOWN, PUBLIC)}
    assert allowed - SECRETS == of_all - SECRETS


@pytest.mark.slow
@pytest.mark.parametrize("role", ROLES)
async def test_a_role_may_do_its_part(node: Secured, role: str) -> None:
    person = await node.person("ann", (role, "*"))
    session_id = await person.open_session()
    wrong = {
        path: reason
        for path, (needed, _) in METHODS.items()
        if needed == role and (reason := await reason_for(person, path, session_id)) in REFUSED
    }
    assert wrong == {}


async def test_only_nodes_add_to_the_audit_log(node: Secured) -> None:
    assert await reason_for(node.admin, "coord.v1.Auth/RecordAudit") == "PERMISSION_DENIED"


# ---- streams


def opened(person: Person, path: str) -> Any:
    return person.channel.stream_stream(f"/{path}")(metadata=person.metadata)


@pytest.mark.parametrize("path", sorted(STREAMING))
async def test_a_stranger_opens_no_stream(node: Secured, path: str) -> None:
    _, reason, metadata, message = await refused(opened(node.stranger, path).read())
    assert reason == "UNAUTHENTICATED"
    assert "COORD_TOKEN" in metadata.get("message", message)


async def test_each_call_on_a_stream_is_checked(node: Secured) -> None:
    nobody = await node.person("nobody")
    stream = opened(nobody, "coord.v1.Stream/Calls")
    method = "/coord.v1.Tasks/List"
    await stream.write(
        stream_pb2.CallBatch(calls=[stream_pb2.StreamCall(id=1, method=method)]).SerializeToString()
    )
    answer = stream_pb2.AnswerBatch.FromString(await stream.read()).answers[0]
    assert answer.failure.code == 7
    stream.cancel()


async def test_a_worker_gets_tasks_only_of_its_queues(node: Secured) -> None:
    await node.put_role("other", ("work", "queue", b"other", b"other\0"))
    person = await node.person("ann", "other")
    stream = opened(person, "coord.v1.Work/Work")
    session_id = await person.open_session()
    hello = work_pb2.WorkerHello(
        session_id=session_id, queues=["q"], lease_ttl_ms=5_000, worker="w"
    )
    await stream.write(
        work_pb2.WorkerMessage(hello=hello, free_slots=1, claim_sequences=[1]).SerializeToString()
    )

    async def read_on() -> None:
        while True:
            message = work_pb2.ServerMessage.FromString(await stream.read())
            assert not message.assignments

    _, reason, _, _ = await refused(read_on())
    assert reason == "PERMISSION_DENIED"


async def test_output_is_read_only_of_own_queues(node: Secured) -> None:
    await node.put_role("other", ("read", "queue", b"other", b"other\0"))
    person = await node.person("ann", "other")
    tasks = (await node.admin.call("/coord.v1.Tasks/List")).tasks
    stream = opened(person, "coord.v1.Output/Follow")
    begin = output_pb2.FollowTask(id=1, task_id=tasks[0].task_id)
    await stream.write(output_pb2.FollowRequest(begin=[begin]).SerializeToString())
    news = output_pb2.FollowResponse.FromString(await stream.read()).news[0]
    assert news.failure.code == 7
    stream.cancel()
