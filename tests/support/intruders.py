"""A cluster with something of every kind, and one request against it for every method."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

import grpc
from google.protobuf.message_factory import GetMessageClass

from coord.common.journal_keys import PARKED_KEY
from coord.common.released_messages import CHANGED
from coord.core.journal.state import EntryState
from tests.support.rpc import refused
from tests.support.secured import Person, Secured, method_of, secured_node

SECRET = b'"classified"'
"""Every payload, value and result of the victim."""

Fields = dict[str, Any]


def path_of(method: str) -> str:
    if method.startswith("v3"):
        return f"/{method}"
    is_etcd = method.startswith(("KV/", "Lease/"))
    return f"/etcdserverpb.{method}" if is_etcd else f"/coord.v1.{method}"


def request_for(method: str, fields: Fields, session_id: int = 0) -> Any:
    request = GetMessageClass(method_of(path_of(method)).input_type)(**fields)
    if session_id and "header" in request.DESCRIPTOR.fields_by_name:
        request.header.session_id = session_id
    return request


async def ask(person: Person, method: str, session: int = 0, /, **fields: Any) -> Any:
    return await person.call(path_of(method), request_for(method, fields, session))


class Outcome(NamedTuple):
    """`reason`: of the refusal of the call or of its only item. `text`: all that the caller got,
    without the header."""

    reason: str
    text: str


async def attempt(person: Person, method: str, session: int = 0, /, **fields: Any) -> Outcome:
    try:
        response = await ask(person, method, session, **fields)
    except grpc.aio.AioRpcError as error:
        _, reason, metadata, message = await refused(_raise(error))
        return Outcome(reason, f"{message} {metadata}")
    reason = ""
    for field, value in response.ListFields():
        if field.name == "header":
            response.ClearField("header")
        elif field.name in ("results", "items") and hasattr(value[0], "error"):
            reason = value[0].error.reason
    return Outcome(reason, str(response))


async def _raise(error: Exception) -> None:
    raise error


@dataclass(frozen=True)
class Known:
    """The ids and tokens of the victim, which an intruder knows."""

    session: int
    task: str  # held, with an effect that has begun
    token: int
    dead: str
    flow_task: str  # held, in the workflow "run"
    flow_token: int
    lock_token: int
    api_token: str
    digest: str
    term: int
    post_token: int = 0  # of the election "post"
    campaign: Fields | None = None  # the leader key of etcd's election "key"
    parked: str = ""

    def with_tokens_off_by(self, step: int) -> Known:
        return replace(
            self,
            token=self.token + step,
            flow_token=self.flow_token + step,
            lock_token=self.lock_token + step,
            post_token=self.post_token + step,
        )


_SUBSCRIPTION = {"topic": "news", "subscription": "s"}


def _task(queue: str) -> Fields:
    return {"task": {"queue": queue}}


@asynccontextmanager
async def victim(**settings: Any) -> AsyncIterator[tuple[Secured, Known]]:
    """A node on which the administrator owns something of every kind."""
    async with secured_node(**settings) as node:
        admin = node.admin
        opened = await ask(
            admin,
            "Sessions/Open",
            ttl_ms=600_000,
            nonce=b"n",
            kind="worker",
            name="w",
            queues=["q"],
        )
        session = opened.session_id

        async def claim(queue: str) -> Fields:
            fields = {"queues": [queue], "max_tasks": 1, "lease_ttl_ms": 600_000}
            (task,) = (await ask(admin, "Tasks/Claim", session, **fields)).tasks
            return {"task_id": task.task_id, "fencing_token": task.fencing_token}

        await ask(admin, "Scheduling/SetLimit", name="money", budget={"amount": 1_000})
        await ask(admin, "Scheduling/SetLimit", name="plan", budget={"amount": 9}, by="tenant")
        await ask(admin, "Scheduling/SetLimit", name="each", slots=1, by="tenant")
        await ask(admin, "Tasks/Submit", tasks=[{"queue": "q", "payload": SECRET}] * 3)
        if node.node.server.state_machine.state.level >= 8:
            await ask(admin, "Boards/Write", board="chat", key="k", value=SECRET)
            await ask(admin, "Blobs/Write", name="key", data=SECRET, last=True)
            yearly = {"cron": "@yearly", "task": {"queue": "q", "payload": SECRET}}
            await ask(admin, "Schedules/Put", name="s", spec=yearly, paused=True)
            await ask(admin, "Topics/Subscribe", topic="news", subscription="s")
            await ask(admin, "Topics/Publish", messages=[{"topic": "news", "value": SECRET}])
        held, dead = await claim("q"), await claim("q")
        await ask(admin, "Tasks/Fail", items=[{**dead, "error": SECRET.decode()}])
        begun = {**held, "key": "pay", "state": EntryState.BEGUN}
        await ask(admin, "Journal/Write", items=[begun])
        if node.node.server.state_machine.state.level >= 8:
            await ask(admin, "Mailboxes/Send", mailbox="m", value=SECRET)
            await ask(admin, "Mailboxes/Receive", mailbox="m", call={**held, "key": "got"})
        parked = held
        if node.node.server.state_machine.state.level >= 9:
            await ask(admin, "Tasks/Submit", tasks=[{"queue": "q", "payload": SECRET}])
            parked = await claim("q")
            note = {**parked, "key": PARKED_KEY, "state": EntryState.STEP}
            await ask(admin, "Journal/Write", items=[note])
            release = {**parked, "reason": CHANGED, "rejected_by": "code"}
            await ask(admin, "Tasks/Release", items=[release])
            request = {"name": "n", "content": SECRET, "summary": SECRET.decode()}
            await ask(admin, "Waits/RequestApproval", call={**held, "key": "a"}, **request)
        await ask(admin, "Scheduling/TakeLimit", **held, name="money", use=1, cost=1)
        nodes = [
            {"name": "first", "task": _task("flow")},
            {"name": "second", "task": _task("flow"), "after": [{"node": "first"}]},
            {"name": "ok", "approve": {"roles": ["admin"], "starter_may_decide": True}},
        ]
        definition = {"name": "pay", "nodes": nodes, "output": "second"}
        digest = (await ask(admin, "Workflows/PutDefinition", definition=definition)).digest
        await ask(admin, "Workflows/Start", id="run", definition="pay", input=SECRET)
        await ask(admin, "Tasks/Complete", items=[{**await claim("flow"), "result": SECRET}])
        flow = await claim("flow")
        lock = await ask(admin, "Locks/Acquire", session, name="lock")
        lease = 7 if node.node.server.state_machine.state.level >= 8 else 0
        if lease:
            await ask(admin, "Lease/LeaseGrant", ID=lease, TTL=3_600)
            await ask(admin, "Lease/LeaseGrant", ID=8, TTL=3_600)  # without keys
        await ask(admin, "KV/Put", key=b"key", value=SECRET, lease=lease)
        post_token, campaign = 0, None
        if lease:
            post = await ask(admin, "Locks/Join", session, name="post", kind="election", permits=1)
            post_token = post.fencing_token
            won = await ask(admin, "v3electionpb.Election/Campaign", name=b"key", lease=lease)
            campaign = {"name": b"key", "key": won.leader.key, "rev": won.leader.rev, "lease": 7}
        await node.put_role("spare")
        await node.put_user("ann")
        _, api_token = await admin.create_token(user="ann")
        if node.node.server.state_machine.state.level >= 8:
            await ask(admin, "Scheduling/SetWorker", session, slots=9, types=["t"], version="1")
        term = node.node.server.leadership.term
        tokens = (held["fencing_token"], dead["task_id"], *flow.values(), lock.fencing_token)
        others = (api_token, digest, term, post_token, campaign, parked["task_id"])
        yield node, Known(session, held["task_id"], *tokens, *others)


def holder_cases(k: Known) -> list[tuple[str, Fields]]:
    """What only the holder of a lease or a session may do, whatever rights others have to work."""
    held = {"task_id": k.task, "fencing_token": k.token}
    flow = {"task_id": k.flow_task, "fencing_token": k.flow_token}
    spent = {"new": {"money": 500}}
    done, not_done = EntryState.DONE, EntryState.NOT_DONE
    return [
        ("Sessions/KeepAlive", {"session_id": k.session}),
        ("Sessions/Close", {"session_id": k.session}),
        ("Tasks/Submit", {"tasks": [{"queue": "mine"}], "parent": {**held, "called": True}}),
        ("Workflows/Start", {"definition": "mine", "parent": held}),
        ("Boards/Write", {"workflow_id": "run", "key": "k", "call": {**flow, "key": "set"}}),
        ("Boards/Get", {"workflow_id": "run", "key": "k", **flow}),
        ("Boards/Wait", {"workflow_id": "run", "key": "k", **flow}),
        ("Boards/ListEntries", {"workflow_id": "run", **flow}),
        ("Boards/Watch", {"workflow_id": "run", "key": "k", "signal": "$board:", **flow}),
        ("Tasks/Heartbeat", {"items": [{**held, "checkpoint": b"x"}]}),
        ("Tasks/Complete", {"items": [{**held, "charges": {"money": 500}}]}),
        ("Tasks/Complete", {"items": [{**flow, "commit": {"facts": {}}}]}),
        ("Tasks/Fail", {"items": [held]}),
        ("Tasks/Release", {"items": [held]}),
        ("Locks/Release", {"name": "lock", "fencing_token": k.lock_token}),
        ("Locks/SetValue", {"name": "post", "fencing_token": k.post_token}),
        (
            "Locks/AwaitLoss",
            {"session_id": k.session, "grants": [{"name": "lock", "fencing_token": k.lock_token}]},
        ),
        ("Locks/Refresh", {"name": "lock", "fencing_token": k.lock_token}),
        (
            "Journal/Write",
            {"items": [{**held, "key": "new", "state": EntryState.STEP, "charges": spent}]},
        ),
        ("Journal/Write", {"items": [{**held, "key": "new", "state": EntryState.BEGUN}]}),
        ("Journal/Write", {"items": [{**held, "key": "pay", "state": done, "outcome": b"1"}]}),
        ("Journal/Write", {"items": [{**held, "key": "pay", "state": not_done}]}),
        ("Waits/RequestApproval", {"call": {**held, "key": "a"}, "name": "n"}),
        ("Waits/WithdrawApproval", {"call": {**held, "key": "a"}}),
        ("Locks/Enter", {"call": {**held, "key": "l"}, "name": "post"}),
        ("Locks/Exit", {"call": {**held, "key": "l"}, "block": 1}),
        ("Journal/RetryChild", {**held, "child_id": k.parked}),
        ("Waits/Suspend", {**held, "key": "k", "timeout_ms": 10_000}),
        ("Scheduling/TakeLimit", {**held, "name": "money", "use": 2, "cost": 1}),
        ("Scheduling/TakeLimit", {**held, "name": "money", "use": 1, "cost": 1}),
        ("Scheduling/ReturnLimit", {**held, "name": "money", "use": 1, "charge": 500}),
        ("Scheduling/Charge", {**held, "charges": spent}),
        ("Workflows/Results", {"id": "run", "node": "first", **flow}),
        ("Output/Emit", {"items": [held], "term": k.term}),
        ("Auth/CreateToken", {"secret_hash": b"h" * 32, **held}),
    ]


def other_cases(k: Known) -> list[tuple[str, Fields]]:
    """What needs a right on a name of the victim, or on the cluster."""
    task, run, new = {"task_id": k.task}, {"id": "run"}, {"secret_hash": b"h" * 32}
    limited = {"queue": "mine", "needs": {"limits": {"money": 1}}}

    def definition(name: str, **node: Any) -> Fields:
        return {"definition": {"name": name, "nodes": [{"name": "n", **node}]}}

    call = {"task_id": k.task, "fencing_token": k.token, "key": "k"}
    return [
        ("Sessions/Open", {"ttl_ms": 9_000, "nonce": b"x", "kind": "worker", "queues": ["q"]}),
        ("Sessions/List", {}),
        ("Sessions/List", {"session_id": k.session}),
        ("Tasks/Submit", {"tasks": [{"queue": "mine"}, {"queue": "q"}]}),
        ("Tasks/Submit", {"tasks": [limited]}),
        ("Tasks/Claim", {"queues": ["mine", "q"], "max_tasks": 1, "lease_ttl_ms": 5_000}),
        ("Tasks/Get", task),
        ("Tasks/Find", {"queue": "q", "idempotency_key": "k"}),
        ("Tasks/Wait", {"task_ids": [k.dead]}),
        ("Tasks/List", {"queue": "q"}),
        ("Tasks/List", {}),
        ("Tasks/SetPriority", {**task, "priority": 1}),
        ("Tasks/Pause", task),
        ("Tasks/Cancel", task),
        ("Tasks/Retry", {"task_id": k.dead}),
        ("Tasks/Redrive", {"queue": "q", "limit": 1}),
        ("Tasks/Explain", task),
        ("Tasks/ListQueues", {}),
        ("Tasks/QueueStats", {"queue": "q"}),
        ("Activity/Get", {}),
        ("Keys/History", {"key": b"key"}),
        ("Tasks/PauseQueue", {"queue": "q", "paused": True}),
        ("Tasks/SetQueue", {"queue": "q", "quota_tasks": 9}),
        ("Tasks/ClearCache", {"queue": "q"}),
        ("Tasks/DeleteQueue", {"queue": "q", "force": True}),
        ("Locks/Acquire", {"name": "lock"}),
        ("Locks/Get", {"name": "lock"}),
        ("Locks/List", {}),
        ("Locks/Join", {"name": "lock", "permits": 1, "holder": "second"}),
        ("Locks/Leave", {"name": "lock", "release": True}),
        ("Locks/Observe", {"name": "lock"}),
        ("Locks/Explain", {"name": "lock"}),
        (
            "Fences/Txn",
            {
                "fences": [{"name": "lock", "fencing_token": k.lock_token}],
                "txn": {"success": [{"request_range": {"key": b"key"}}]},
            },
        ),
        ("Journal/Fork", {**task, "after": 1}),
        ("Journal/Resolve", {"task_id": k.parked, "note": 1}),
        ("Output/Read", task),
        ("Output/ListTree", task),
        ("Journal/Read", {**task, "fencing_token": k.token}),
        ("Waits/DecideApproval", {**task, "name": "n", "approve": True}),
        ("Waits/ListApprovals", task),
        ("Waits/Signal", {**task, "name": "s", "signal_id": "1"}),
        ("Scheduling/SetLimit", {"name": "money", "slots": 1}),
        ("Scheduling/SetKeyBudget", {"name": "plan", "key": "k", "amount": 1}),
        ("Scheduling/DeleteLimit", {"name": "money"}),
        ("Scheduling/PauseLimit", {"name": "money", "for_ms": 1_000}),
        ("Scheduling/ListLimits", {"name": "money"}),
        ("Scheduling/ListLimitKeys", {"name": "each"}),
        ("Scheduling/SetWorker", {"header": {"session_id": k.session}, "slots": 1}),
        ("Scheduling/DrainWorker", {"session_id": k.session, "draining": True}),
        ("Scheduling/ListWorkers", {}),
        ("Scheduling/ExplainWorker", {"session_id": k.session}),
        ("Topics/Put", {"topic": "other"}),
        ("Topics/Put", {"topic": "news", "settings": {"max_messages": 1}}),
        ("Mailboxes/Send", {"mailbox": "mine"}),
        ("Mailboxes/Send", {"group": "mine"}),
        ("Mailboxes/Send", {"topic": "news"}),
        ("Mailboxes/Open", {"mailbox": "m"}),
        ("Mailboxes/Receive", {"mailbox": "m", "call": {**call, "key": "got"}}),
        ("Mailboxes/Return", {"mailbox": "m", "received_as": "got", "call": call}),
        ("Mailboxes/Reply", {"mailbox": "m", "request_id": 1}),
        ("Mailboxes/GetReply", {"mailbox": "m", "request_id": 1}),
        ("Mailboxes/ListReady", {"mailboxes": ["m"]}),
        ("Mailboxes/List", {}),
        ("Mailboxes/SetMember", {"group": "g", "mailbox": "m"}),
        ("Mailboxes/ListMembers", {"group": "g"}),
        ("Mailboxes/SetAgent", {"name": "a", "task": {"queue": "mine"}}),
        ("Mailboxes/ListAgents", {}),
        ("Topics/Delete", {"topic": "news"}),
        ("Topics/Get", {"topic": "news"}),
        ("Topics/List", {}),
        ("Topics/Publish", {"messages": [{"topic": "mine"}, {"topic": "news"}]}),
        ("Topics/Read", {"topic": "news"}),
        ("Topics/Subscribe", {"topic": "news", "subscription": "mine"}),
        ("Topics/Unsubscribe", _SUBSCRIPTION),
        ("Topics/Fetch", {**_SUBSCRIPTION, "max_messages": 1}),
        ("Topics/Acknowledge", {**_SUBSCRIPTION, "acks": [{"offset": 1, "token": 1}]}),
        ("Topics/ListDeadLetters", _SUBSCRIPTION),
        ("Topics/Redrive", _SUBSCRIPTION),
        ("Blobs/Write", {"topic": "news", "last": True}),
        ("Blobs/Read", {"name": "x", "topic": "news", "offset": 1}),
        ("Blobs/Read", {"name": "x", **_SUBSCRIPTION, "offset": 1, "fencing_token": 1}),
        *[
            (method, {**scope, **fields})
            for scope in ({"board": "chat"}, {"workflow_id": "run"})
            for method, fields in (
                ("Boards/Write", {"key": "k"}),
                ("Boards/Get", {"key": "k"}),
                ("Boards/Wait", {"key": "k"}),
                ("Boards/ReadChunk", {"key": "k"}),
                ("Boards/ListEntries", {}),
                ("Blobs/Write", {"last": True}),
            )
        ],
        ("Boards/List", {}),
        ("Blobs/Write", {"name": "key", "last": True}),
        ("Blobs/Write", {"queue": "q", "last": True}),
        ("Blobs/Write", {"definition": "pay", "last": True}),
        ("Blobs/Write", {"task_id": k.task, "last": True}),
        *[
            ("Blobs/Link", {"task_id": k.task, "fencing_token": k.token, **fields})
            for fields in ({"source_prefix": "k"}, {"target_prefix": "k"})
        ],
        ("Blobs/Read", {"name": "key"}),
        ("Blobs/Read", {"name": "x", "task_id": k.task}),
        ("Blobs/Read", {"name": "x", "task_id": k.task, "fencing_token": k.token}),
        ("Blobs/Read", {"name": "x", "workflow_id": "run"}),
        ("Blobs/List", {}),
        ("Blobs/List", {"task_id": k.task}),
        ("Blobs/List", {"workflow_id": "run"}),
        ("Blobs/List", {"owned": True}),
        ("Blobs/Delete", {"name": "key"}),
        ("Blobs/Delete", {"name": "x", "task_id": k.dead}),
        ("Blobs/Delete", {"name": "x", "workflow_id": "run"}),
        ("Bulk/Find", {"action": 3, "tasks": {}}),
        ("Bulk/Find", {"action": 3, "tasks": {"queue": "q"}, "ids": [k.dead]}),
        ("Bulk/Find", {"action": 1, "workflows": {"name": "pay"}}),
        ("Bulk/ApplyToTasks", {"action": 3, "ids": [k.dead], "revision": 1 << 40}),
        ("Bulk/ApplyToTasks", {"action": 1, "ids": [k.task], "revision": 1 << 40, "queue": "q"}),
        ("Bulk/ApplyToWorkflows", {"action": 1, "ids": ["run"], "revision": 1 << 40}),
        ("History/List", {}),
        ("History/List", {"queue": "q"}),
        ("History/List", {"kind": "workflow", "type": "pay"}),
        ("History/Get", {"task_id": k.dead}),
        ("History/Get", {"task_id": k.dead, "attempts_only": True}),
        ("History/GetCost", {"queue": "q"}),
        ("History/Status", {}),
        ("History/Configure", {"enabled": False}),
        ("History/SetCostLabel", {"label": "tenant"}),
        ("History/SetQueue", {"queue": "q"}),
        ("History/Erase", {"queue": "q"}),
        ("Erasure/Find", {"kind": "tasks"}),
        ("Erasure/Erase", {"step": "remove", "kind": "tasks", "keys": [k.dead[1:]]}),
        ("History/Erase", {"task_id": k.dead}),
        ("History/Erase", {"workflow_id": "run"}),
        ("Schedules/Put", {"name": "s", "spec": {"cron": "@yearly", "task": {"queue": "q"}}}),
        ("Schedules/Get", {"name": "s"}),
        ("Schedules/List", {}),
        *[(f"Schedules/{one}", {"name": "s"}) for one in ("Pause", "Resume", "Trigger", "Delete")],
        ("Schedules/Backfill", {"name": "s", "start_unix_ms": 1, "end_unix_ms": 2}),
        ("TaskTypes/List", {"queue": "q"}),
        (
            "TaskTypes/Declare",
            {
                "header": {"session_id": k.session},
                "queue": "q",
                "fingerprint": "f",
                "types": [{"name": "t"}],
            },
        ),
        ("Deployments/List", {}),
        ("Deployments/Set", {"version": "1"}),
        ("Deployments/Move", {"source": "1"}),
        ("Deployments/Retire", {"release": "0123456789abcdef"}),
        ("Workflows/PutDefinition", definition("pay", task=_task("mine"))),
        ("Workflows/PutDefinition", definition("mine", task=_task("q"))),
        ("Workflows/PutDefinition", definition("mine", task={"task": limited})),
        ("Workflows/PutDefinition", definition("mine", workflow={"digest": k.digest})),
        ("Workflows/GetDefinition", {"definition": k.digest}),
        ("Workflows/ListDefinitions", {}),
        ("Workflows/DeleteDefinition", {"digest": k.digest}),
        ("Workflows/Start", {"definition": k.digest}),
        ("Workflows/Get", run),
        ("Workflows/List", {"name": "pay"}),
        ("Workflows/Wait", run),
        ("Workflows/Results", {**run, "node": "first"}),
        ("Workflows/History", run),
        ("Workflows/Explain", run),
        ("Workflows/Signal", {**run, "signal": {"name": "s", "id": "1"}}),
        ("Workflows/Decide", {**run, "node": "ok", "approve": True}),
        ("Workflows/Control", {**run, "control": 3}),
        ("Workflows/ControlNode", {**run, "node": "second", "control": 3}),
        ("Workflows/Redrive", run),
        ("Workflows/Fork", {**run, "node": "second"}),
        ("Workflows/ListApprovals", {"name": "pay"}),
        ("Workflows/Upgrade", {**run, "definition": "pay"}),
        ("Cluster/Diagnose", {}),
        ("Erasure/Status", {}),
        ("Backups/BackupBarrier", {}),
        ("Backups/ConfirmMove", {}),
        ("Backups/RecordBackup", {"created_unix_ms": 1, "node_id": "n1"}),
        ("Cluster/NodeDigest", {}),
        ("Cluster/TransferLeader", {"target": "n1"}),
        ("Cluster/ListMembers", {}),
        (
            "Cluster/AddMember",
            {"id": "n2", "address": "127.0.0.1:1", "peer_address": "127.0.0.1:2"},
        ),
        ("Cluster/PromoteMember", {"id": "n1"}),
        ("Cluster/RemoveMember", {"id": "n9"}),
        ("Cluster/GetLevel", {}),
        ("Cluster/RaiseLevel", {}),
        ("Cluster/Resume", {}),
        ("Cluster/GetQuota", {}),
        ("Cluster/SetQuota", {"limit_bytes": 1 << 30}),
        ("Cluster/SetDiskQuota", {"limit_bytes": 1 << 30}),
        ("Cluster/SetIdleQueueRetention", {"retention_ms": 1_000}),
        ("Cluster/GetNamespaceQuota", {}),
        ("Cluster/SetNamespaceQuota", {"namespace": "team", "limit_tasks": 1_000}),
        ("Auth/PutUser", {"name": "ann", "bindings": [{"role": "admin"}]}),
        ("Auth/DeleteUser", {"name": "ann"}),
        ("Auth/ListUsers", {}),
        ("Auth/PutRole", {"name": "spare"}),
        ("Auth/DeleteRole", {"name": "spare"}),
        ("Auth/ListRoles", {}),
        ("Auth/CreateToken", {**new, "user": "ann"}),
        ("Auth/CreateToken", {**new, "node_id": "n4"}),
        ("Auth/RevokeToken", {"id": k.api_token}),
        ("Auth/ListTokens", {"user": "ann"}),
        ("Auth/RevokeCertificate", {"serial": "ff"}),
        ("Auth/RecordAudit", {}),
        ("Auth/ListAudit", {}),
        ("KV/Range", {"key": b"key"}),
        ("KV/Put", {"key": b"key"}),
        ("KV/DeleteRange", {"key": b"key", "prev_kv": True}),
        ("KV/Txn", {"failure": [{"request_range": {"key": b"key"}}]}),
        ("KV/Compact", {"revision": 1}),
        ("KV/Put", {"key": b"mine", "lease": 7}),
        ("KV/Txn", {"success": [{"request_put": {"key": b"mine", "lease": 7}}]}),
        ("Lease/LeaseRevoke", {"ID": 7}),
        ("Lease/LeaseKeepAlive", {"ID": 7}),
        ("Lease/LeaseTimeToLive", {"ID": 7, "keys": True}),
        ("Lease/LeaseRevoke", {"ID": 8}),
        ("KV/Put", {"key": b"mine", "lease": 8}),
        ("KV/Txn", {"success": [{"request_put": {"key": b"mine", "lease": 8}}]}),
        ("Lease/LeaseKeepAlive", {"ID": 8}),
        ("v3lockpb.Lock/Lock", {"name": b"mine", "lease": 8}),
        ("Lease/LeaseLeases", {}),
        ("v3lockpb.Lock/Lock", {"name": b"key", "lease": 7}),
        ("v3lockpb.Lock/Unlock", {"key": b"key"}),
        ("v3electionpb.Election/Campaign", {"name": b"key"}),
        ("v3electionpb.Election/Proclaim", {"leader": k.campaign}),
        ("v3electionpb.Election/Resign", {"leader": k.campaign}),
        ("v3electionpb.Election/Leader", {"name": b"key"}),
    ]
