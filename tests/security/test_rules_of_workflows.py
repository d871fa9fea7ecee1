"""Workflows give nobody more rights than its rules do, and tell strangers nothing."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from typing import Any

import pytest

from coord.pb import output_pb2, task_pb2
from coord.pb import workflow_pb2 as pb
from tests.support.rpc import refused
from tests.support.secured import Person, Secured, secured_node

FLOWS, TASKS = "/coord.v1.Workflows/", "/coord.v1.Tasks/"
SCHEMA = json.dumps({"type": "object", "required": ["secret_field"]}).encode()


def task_in(queue: str) -> dict[str, Any]:
    return {"task": {"queue": queue}}


async def define(node: Secured, name: str, *nodes: dict[str, Any], **fields: Any) -> str:
    definition = pb.WorkflowDefinition(name=name, nodes=nodes, **fields)
    request = pb.PutDefinitionRequest(definition=definition)
    return str((await node.admin.call(f"{FLOWS}PutDefinition", request)).digest)


async def claim(worker: Person, queue: str) -> dict[str, Any]:
    """The id and the fencing token of a task that a worker has claimed."""
    header = {"session_id": await worker.open_session(), "sequence": 1}
    request = task_pb2.ClaimRequest(header=header, queues=[queue], max_tasks=1, lease_ttl_ms=60_000)
    (task,) = (await worker.call(f"{TASKS}Claim", request)).tasks
    return {"task_id": task.task_id, "fencing_token": task.fencing_token}


async def complete(worker: Person, held: dict[str, Any], **fields: Any) -> str:
    """The reason for which a result was refused; empty if it was not."""
    request = task_pb2.CompleteRequest(items=[{**held, **fields}])
    return str((await worker.call(f"{TASKS}Complete", request)).results[0].error.reason)


@pytest.fixture
async def node() -> AsyncIterator[Secured]:
    """A node on which the draft of the workflow "a-1" is ready. The role "drafter" works on it."""
    async with secured_node() as node:
        await node.put_role("drafter", ("work", "queue", b"draft", b"draft\0"))
        mailing = await define(node, "mailing", {"name": "mail", "task": task_in("mail")})
        fact = {"node": "ok", "name": "approved", "value": {"flag": True}}
        approved = {"after": [{"node": "ok"}], "when": {"fact": fact}}
        await define(
            node,
            "article",
            {"name": "source", "task": task_in("source")},
            {"name": "draft", "task": task_in("draft"), "after": [{"node": "source"}]},
            {"name": "ok", "approve": {"roles": ["operator"]}, "after": [{"node": "draft"}]},
            {"name": "publish", "task": task_in("publish"), **approved},
            {"name": "tell", "workflow": {"digest": mailing}, **approved},
        )
        start = pb.StartWorkflowRequest(id="a-1", definition="article")
        await node.admin.call(f"{FLOWS}Start", start)
        assert not await complete(node.admin, await claim(node.admin, "source"), result=b"1")
        yield node


async def test_rules_name_workflows_by_their_definitions(node: Secured) -> None:
    await node.put_role("mailer", ("submit", "workflow", b"m", b"n"))
    mailer = await node.person("mia", "mailer")
    await mailer.call(f"{FLOWS}Start", pb.StartWorkflowRequest(id="a-2", definition="mailing"))
    for method, request in (
        ("Start", pb.StartWorkflowRequest(id="m-1", definition="article")),
        ("Signal", pb.SignalWorkflowRequest(id="a-1", signal={"name": "go", "id": "1"})),
        ("Get", pb.GetWorkflowRequest(id="a-2")),
    ):
        assert (await refused(mailer.call(FLOWS + method, request)))[1] == "PERMISSION_DENIED"


async def test_a_worker_adds_nothing_that_an_approval_guards(node: Secured) -> None:
    dan = await node.person("dan", "drafter")
    held = await claim(dan, "draft")
    found = await node.admin.call(
        f"{FLOWS}GetDefinition", pb.GetDefinitionRequest(definition="mailing")
    )
    for child in (
        {"task": task_in("publish")},
        {"task": task_in("draft"), "compensate": task_in("publish")},
        {"workflow": {"digest": found.info.digest}},
    ):
        commit = {"children": [{"name": "more", **child}]}
        assert await complete(dan, held, commit=commit) == "PERMISSION_DENIED", child
    own = {"children": [{"name": "more", "task": task_in("draft")}]}
    assert await complete(dan, held, commit=own) == ""


async def test_a_submitter_adds_tasks_to_other_queues(node: Secured) -> None:
    sam = await node.person("sam", "worker", "submitter")
    commit = {"children": [{"name": "more", "task": task_in("elsewhere")}]}
    assert await complete(sam, await claim(sam, "draft"), commit=commit) == ""


async def test_only_the_holder_of_a_task_reads_what_it_works_on(node: Secured) -> None:
    dan, eve = await node.person("dan", "drafter"), await node.person("eve", "drafter")
    request = pb.NodeResultsRequest(id="a-1", node="source", **await claim(dan, "draft"))
    assert len((await dan.call(f"{FLOWS}Results", request)).results) == 1
    assert (await refused(eve.call(f"{FLOWS}Results", request)))[1] == "PERMISSION_DENIED"


@pytest.mark.parametrize("name", ["ok", "draft", "unknown"])
async def test_to_a_stranger_who_decides_no_workflow_exists(node: Secured, name: str) -> None:
    eve = await node.person("eve")
    request = pb.DecideRequest(id="a-1", node=name)
    assert (await refused(eve.call(f"{FLOWS}Decide", request)))[1] == "WORKFLOW_NOT_FOUND"


async def test_a_used_sequence_does_not_reveal_a_schema(node: Secured) -> None:
    await define(node, "payroll", {"name": "pay", "task": task_in("pay")}, input_schema=SCHEMA)
    eve = await node.person("eve")
    header = {"session_id": await eve.open_session(), "sequence": 1}
    await refused(eve.call(f"{FLOWS}Decide", pb.DecideRequest(header=header, id="x", node="x")))
    start = pb.StartWorkflowRequest(header=header, definition="payroll", input=b"{}")
    assert (await refused(eve.call(f"{FLOWS}Start", start)))[1] == "SEQUENCE_REUSED"


async def test_a_stranger_does_not_learn_which_tasks_exist(node: Secured) -> None:
    held, eve = await claim(node.admin, "draft"), await node.person("eve")
    tasks = [{"id": 1, "task_id": held["task_id"]}, {"id": 2, "task_id": "t999999"}]
    stream = node.channel.stream_stream("/coord.v1.Output/Follow")(metadata=eve.metadata)
    await stream.write(output_pb2.FollowRequest(begin=tasks).SerializeToString())
    failures: list[Any] = []
    while len(failures) < len(tasks):
        answer = output_pb2.FollowResponse.FromString(await stream.read())
        failures += [news.failure for news in answer.news]
    stream.cancel()
    assert failures[0] == failures[1]
