"""Rules for an interval of names: nobody gets around them by transactions, ranges or leases."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

import pytest

from coord.pb import etcd_rpc_pb2 as etcd
from coord.pb import lock_pb2, scheduling_pb2, task_pb2
from tests.support.rpc import refused
from tests.support.secured import Person, Secured, secured_node

KV = "/etcdserverpb.KV/"
DENIED = "etcdserver: permission denied"


@pytest.fixture
async def node() -> AsyncIterator[Secured]:
    async with secured_node() as node:
        for key in (b"a/1", b"b/1"):
            await node.admin.call(f"{KV}Put", etcd.PutRequest(key=key, value=b"secret"))
        yield node


@pytest.fixture
async def ann(node: Secured) -> Person:
    """She reads and writes the keys, queues and locks that begin with a/."""
    things = ("key", "queue", "lock")
    rules = [(verb, thing, b"a/", b"a0") for verb in ("read", "write") for thing in things]
    await node.put_role("of-a", *rules, ("submit", "queue", b"a/", b"a0"))
    return await node.person("ann", "of-a")


def put(key: bytes, **fields: Any) -> etcd.RequestOp:
    return etcd.RequestOp(request_put=etcd.PutRequest(key=key, **fields))


def read(key: bytes, **fields: Any) -> etcd.RequestOp:
    return etcd.RequestOp(request_range=etcd.RangeRequest(key=key, **fields))


def delete(key: bytes, **fields: Any) -> etcd.RequestOp:
    return etcd.RequestOp(request_delete_range=etcd.DeleteRangeRequest(key=key, **fields))


def nested(op: etcd.RequestOp, depth: int) -> etcd.RequestOp:
    for _ in range(depth):
        op = etcd.RequestOp(request_txn=etcd.TxnRequest(failure=[op]))
    return op


async def test_she_uses_what_is_hers(ann: Person) -> None:
    await ann.call(f"{KV}Put", etcd.PutRequest(key=b"a/2", value=b"x", prev_kv=True))
    found = await ann.call(f"{KV}Range", etcd.RangeRequest(key=b"a/", range_end=b"a0"))
    assert [kv.key for kv in found.kvs] == [b"a/1", b"a/2"]
    op = nested(read(b"a/1"), 3)
    assert (await ann.call(f"{KV}Txn", etcd.TxnRequest(success=[op]))).succeeded


@pytest.mark.slow
@pytest.mark.parametrize(
    ("method", "request_"),
    [
        ("Range", etcd.RangeRequest(key=b"b/1")),
        ("Range", etcd.RangeRequest(key=b"b/1", serializable=True)),
        ("Range", etcd.RangeRequest(key=b"a/", range_end=b"a0\0")),
        ("Range", etcd.RangeRequest(key=b"a/", range_end=b"\0")),
        ("Range", etcd.RangeRequest(key=b"\0", range_end=b"\0", count_only=True)),
        ("Put", etcd.PutRequest(key=b"b/1", value=b"x")),
        ("Put", etcd.PutRequest(key=b"a0")),
        ("DeleteRange", etcd.DeleteRangeRequest(key=b"a/1", range_end=b"b/2", prev_kv=True)),
        ("Txn", etcd.TxnRequest(success=[read(b"b/1")])),
        ("Txn", etcd.TxnRequest(failure=[read(b"b/1")])),
        ("Txn", etcd.TxnRequest(success=[put(b"a/1"), put(b"b/1", prev_kv=True)])),
        ("Txn", etcd.TxnRequest(success=[nested(read(b"b/1"), 1)])),
        ("Txn", etcd.TxnRequest(success=[nested(put(b"b/1"), 3)])),
        ("Txn", etcd.TxnRequest(failure=[nested(delete(b"b/1"), 3)])),
        ("Txn", etcd.TxnRequest(compare=[etcd.Compare(key=b"b/1", target="VALUE", value=b"s")])),
        (
            "Txn",
            etcd.TxnRequest(
                compare=[etcd.Compare(key=b"a/", range_end=b"c", target="CREATE")],
                success=[put(b"a/1")],
            ),
        ),
        ("Compact", etcd.CompactionRequest(revision=1)),
    ],
    ids=lambda value: value if isinstance(value, str) else str(value).replace("\n", " ")[:60],
)
async def test_she_gets_at_nothing_else(
    node: Secured, ann: Person, method: str, request_: Any
) -> None:
    _, reason, _, message = await refused(ann.call(f"{KV}{method}", request_))
    assert (reason, message) == ("PERMISSION_DENIED", DENIED)
    kept = await node.admin.call(f"{KV}Range", etcd.RangeRequest(key=b"b/1"))
    assert kept.kvs[0].value == b"secret"


async def test_a_stale_read_follows_the_rules(ann: Person) -> None:
    request = etcd.RangeRequest(key=b"b/1")
    call = ann.call(f"{KV}Range", request, coord_max_stale_ms="any")
    assert (await refused(call))[1] == "PERMISSION_DENIED"


async def test_a_listing_needs_a_name_or_the_right_to_all(node: Secured, ann: Person) -> None:
    tasks = [task_pb2.TaskSpec(queue=queue, type="t") for queue in ("a/q", "b/q")]
    await node.admin.call("/coord.v1.Tasks/Submit", task_pb2.SubmitRequest(tasks=tasks))
    listed = await ann.call("/coord.v1.Tasks/List", task_pb2.ListTasksRequest(queue="a/q"))
    assert [one.spec.queue for one in listed.tasks] == ["a/q"]
    for queue in ("", "b/q"):
        request = task_pb2.ListTasksRequest(queue=queue)
        _, reason, _, message = await refused(ann.call("/coord.v1.Tasks/List", request))
        assert reason == "PERMISSION_DENIED"
        assert ("limit it to what the user may see" in message) is (queue == "")
    await ann.call("/coord.v1.Locks/List", lock_pb2.ListLocksRequest(prefix="a/"))
    prefix = lock_pb2.ListLocksRequest(prefix="a")
    assert (await refused(ann.call("/coord.v1.Locks/List", prefix)))[1] == "PERMISSION_DENIED"


async def test_a_task_is_as_hidden_as_its_queue(node: Secured, ann: Person) -> None:
    tasks = [task_pb2.TaskSpec(queue=queue, type="t") for queue in ("a/q", "b/q")]
    made = await node.admin.call("/coord.v1.Tasks/Submit", task_pb2.SubmitRequest(tasks=tasks))
    own, other = (one.task_id for one in made.tasks)
    await ann.call("/coord.v1.Tasks/Get", task_pb2.GetTaskRequest(task_id=own))
    get = ann.call("/coord.v1.Tasks/Get", task_pb2.GetTaskRequest(task_id=other))
    assert (await refused(get))[1] == "PERMISSION_DENIED"
    wait = ann.call("/coord.v1.Tasks/Wait", task_pb2.WaitTasksRequest(task_ids=[own, other]))
    assert (await refused(wait))[1] == "PERMISSION_DENIED"
    cancel = ann.call("/coord.v1.Tasks/Cancel", task_pb2.CancelTaskRequest(task_id=other))
    assert (await refused(cancel))[1] == "PERMISSION_DENIED"


async def test_an_explanation_names_only_tasks_that_the_caller_may_see(
    node: Secured, ann: Person
) -> None:
    limit = scheduling_pb2.SetLimitRequest(name="x", slots=1)
    await node.admin.call("/coord.v1.Scheduling/SetLimit", limit)
    needs = scheduling_pb2.Needs(limits={"x": 1})
    specs = [task_pb2.TaskSpec(queue=queue, type="t", needs=needs) for queue in ("b/q", "a/q")]
    submit = task_pb2.SubmitRequest(tasks=specs)
    theirs, hers = [
        one.task_id for one in (await node.admin.call("/coord.v1.Tasks/Submit", submit)).tasks
    ]
    header = {"session_id": await node.admin.open_session(), "sequence": 1}
    claim = task_pb2.ClaimRequest(
        header=header, queues=["b/q"], max_tasks=1, lease_ttl_ms=60_000, wait_ms=5_000
    )
    assert (await node.admin.call("/coord.v1.Tasks/Claim", claim)).tasks
    question = task_pb2.ExplainTaskRequest(task_id=hers)
    for person, knows in ((node.admin, True), (ann, False)):
        found = await person.call("/coord.v1.Tasks/Explain", question)
        assert "1 of 1 slots of limit 'x' are in use" in found.summary
        assert (theirs in found.summary) is knows
