"""Workflows over real gRPC: the service, the client, and what tasks are handed."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest

from coord.client import (
    Between,
    ClaimedTask,
    Client,
    DeadlineError,
    FailedPreconditionError,
    InvalidArgumentError,
    NodeState,
    NotFoundError,
    TaskState,
    WorkflowFailedError,
    WorkflowState,
)
from coord.client.workflow_types import FactValue
from coord.core.base.levels import HIGHEST_LEVEL
from coord.pb import task_pb2
from coord.pb import workflow_pb2 as pb
from coord.replication.port import Member
from coord.workflow.files import read_text
from tests.support.rpc import FollowerReplicator, LocalNode, local_node, refused
from tests.support.secured import secured_node
from tests.support.waiting import eventually

CHAIN = """
name: chain
nodes:
  first: {queue: q}
  second: {queue: q, after: [first]}
"""
MAP = """
name: map
nodes:
  plan: {queue: q}
  pages: {queue: q, after: [plan], map: {over: plan, window: 3, tolerate_permille: 500}}
"""
APPROVAL = """
name: approval
input_schema: {type: object, required: [text]}
nodes:
  ok: {approve: {quorum: 2, question: Good?, answer_schema: {type: object, required: [grade]}}}
  publish: {queue: q, after: [ok], when: {fact: ok.approved, equals: true}}
"""
SIGNAL = "name: signal\nnodes:\n  go: {wait: {signals: [go]}}\n  on: {queue: q, after: [go]}"
ASKING = "name: asking\nnodes:\n  step: {queue: q, max_attempts: 1, on_exhausted: ask}"


@pytest.fixture
async def node() -> AsyncIterator[LocalNode]:
    async with local_node() as running:
        await eventually(lambda: running.server.state_machine.state.level == HIGHEST_LEVEL)
        yield running


@pytest.fixture
async def client(node: LocalNode) -> AsyncIterator[Client]:
    async with Client(node.address) as made:
        yield made


async def claimed(client: Client) -> ClaimedTask:
    (task,) = await client.tasks.claim(["q"], wait_ms=10_000)
    return task


async def plan_of(client: Client, *payloads: bytes) -> None:
    """Start a map over these items."""
    await client.workflows.start(read_text(MAP), workflow_id="m")
    commit = pb.Commit(items=[pb.MapItem(payload=one) for one in payloads])
    await client.tasks.complete(await claimed(client), b"planned", commit=commit)


async def test_a_chain_hands_on_results(client: Client) -> None:
    started = await client.workflows.start(read_text(CHAIN), b"1", workflow_id="c")
    assert started == ("c", False)
    waiting = asyncio.ensure_future(client.workflows.result("c", wait_ms=20_000))
    for expected in ("first", "second"):
        task = await claimed(client)
        assert task.workflow is not None
        assert (task.workflow.workflow_id, task.workflow.node) == ("c", expected)
        assert (await client.tasks.get(task.task_id)).state is TaskState.CLAIMED
        await client.tasks.complete(task, str(int(task.payload) + 1).encode())

    assert await waiting == b"3"
    assert [event.kind for event in await client.workflows.history("c")] == [
        *("STARTED", "OPENED", "DONE", "OPENED", "DONE", "ENDED")
    ]
    shown = await client.workflows.get("c")
    assert (shown.state, shown.nodes_ended, shown.output) == (WorkflowState.COMPLETED, 2, "second")
    assert [(node.name, node.state) for node in shown.nodes] == [
        *(("first", NodeState.DONE), ("second", NodeState.DONE))
    ]


async def test_the_results_of_a_map_are_a_list_in_its_order(client: Client) -> None:
    await plan_of(client, b"a", b"b", b"c", b"d")
    for _ in range(4):
        task = await claimed(client)
        if task.payload == b"b":
            await client.tasks.fail(task, "gone", retryable=False)
        else:
            await client.tasks.complete(task, task.payload.upper())
    ended = await client.workflows.wait("m", wait_ms=10_000)
    assert (ended.state, ended.has_results, ended.result) == (WorkflowState.COMPLETED, True, b"")
    assert await client.workflows.results("m") == [b"A", None, b"C", b"D"]
    assert await client.workflows.results("m", first=2, limit=1) == [b"C"]
    assert await client.workflows.results("m", "plan") == [b"planned"]
    with pytest.raises(ValueError, match=r"results\(\)"):
        await client.workflows.result("m")


async def test_who_watches_sees_each_item(client: Client) -> None:
    await plan_of(client, b"a", b"b")
    changes = client.workflows.watch("m", interval_ms=0)
    assert (await anext(changes)).node("pages").done == 0
    for done in (1, 2):
        task = await claimed(client)
        await client.tasks.complete(task)
        while (shown := await anext(changes)).node("pages").done < done:
            pass
    assert shown.finished
    assert [one async for one in changes] == []


async def test_the_same_start_again_is_the_same_workflow(client: Client) -> None:
    chain = read_text(CHAIN)
    first = await client.workflows.start(chain, b"1", attributes={"user": 7})
    name = first.workflow_id
    again = {"workflow_id": name, "attributes": {"user": 7}}
    assert (await client.workflows.start("chain", b"1", **again)).existed
    with pytest.raises(FailedPreconditionError, match="was not started with this input") as caught:
        await client.workflows.start("chain", b"2", **again)
    assert caught.value.metadata["field"] == "input"
    with pytest.raises(FailedPreconditionError, match="was not started with this definition"):
        await client.workflows.start(read_text(MAP), b"1", **again)


async def test_listings_have_filters_and_pages(client: Client) -> None:
    await client.workflows.put(read_text(MAP))
    chain = read_text(CHAIN)
    for number in range(5):
        await client.workflows.start(
            chain, workflow_id=f"c{number}", attributes={"even": number % 2 == 0}
        )
    await client.workflows.start("map", workflow_id="m")
    await client.workflows.cancel("c0", grace_ms=1)
    await client.workflows.wait("c0", wait_ms=10_000)

    async def names(**filters: object) -> list[str]:
        return [one.workflow_id for one in await client.workflows.list(**filters)]  # type: ignore[arg-type]

    assert await names() == ["m", "c4", "c3", "c2", "c1", "c0"]
    assert await names(name="chain", attributes={"even": True}) == ["c4", "c2", "c0"]
    assert await names(state=WorkflowState.CANCELLED) == ["c0"]
    (newest,) = await client.workflows.list(limit=1)
    assert await names(limit=2, before=newest.create_revision) == ["c4", "c3"]
    definitions = await client.workflows.list_definitions()
    assert [(one.name, one.running) for one in definitions] == [("chain", 5), ("map", 1)]
    assert [one.name for one in await client.workflows.list_definitions(after="chain")] == ["map"]


async def test_a_definition_has_versions_and_outlives_its_deletion(client: Client) -> None:
    first = await client.workflows.put(read_text(CHAIN))
    second = await client.workflows.put(read_text(CHAIN.replace("second", "last")))
    assert (first.version, second.version) == (1, 2)
    assert (await client.workflows.get_definition("chain")).digest == second.digest
    known = await client.workflows.get_definition(first.digest)
    assert known.definition == read_text(CHAIN).definition
    await client.workflows.start(first.digest, workflow_id="c")
    await client.workflows.delete_definition(first.digest)
    assert [node.name for node in (await client.workflows.get("c")).nodes] == ["first", "second"]
    with pytest.raises(NotFoundError, match="store the definition first"):
        await client.workflows.start(first.digest)


async def test_people_decide(client: Client) -> None:
    await client.workflows.start(read_text(APPROVAL), {"text": "hi"}, workflow_id="a")
    decide = client.workflows.decide
    with pytest.raises(InvalidArgumentError, match="'grade' is a required property"):
        await decide("a", "ok", approve=True, answer={}, by="ann")
    assert await decide("a", "ok", approve=True, answer={"grade": 1}, by="ann") is NodeState.OPEN
    assert await decide("a", "ok", approve=True, answer={"grade": 1}, by="ann") is NodeState.OPEN
    with pytest.raises(FailedPreconditionError, match="a different decision"):
        await decide("a", "ok", approve=False, by="ann")
    asked = (await client.workflows.get("a")).node("ok")
    assert (asked.decisions, asked.quorum, asked.question) == ({"ann": True}, 2, "Good?")
    explained = await client.workflows.explain("a")
    assert [one.node for one in explained.nodes] == ["ok", "publish"]
    assert explained.nodes[0].reason.startswith('"Good?": it needs 1 more approval;')
    assert await decide("a", "ok", approve=True, answer={"grade": 2}, by="bob") is NodeState.DONE
    assert (await claimed(client)).payload == b'{"grade": 2}'
    with pytest.raises(FailedPreconditionError, match="only an open approval"):
        await decide("a", "ok", approve=True, answer={"grade": 2}, by="eve")


async def test_a_search_in_ranges(client: Client) -> None:
    for cost, day in ((100, "2026-12-24"), (499, "2026-12-31"), (500, "2027-01-01")):
        attributes: dict[str, FactValue] = {"cost": cost, "day": day}
        await client.workflows.start(
            read_text(CHAIN), workflow_id=f"w{cost}", attributes=attributes
        )

    async def found(**attributes: FactValue | Between) -> list[str]:
        return [one.workflow_id for one in await client.workflows.list(attributes=attributes)]

    assert await found(cost=Between(100, 500)) == ["w499", "w100"]
    assert await found(cost=Between(101), day=Between("2027")) == ["w500"]
    assert await found(cost=Between(high=500), day="2026-12-24") == ["w100"]
    for wrong in (Between(), Between(1, "b"), Between(True)):
        with pytest.raises(InvalidArgumentError, match="either integers or strings"):
            await found(cost=wrong)


async def test_an_input_must_match_its_schema(client: Client) -> None:
    approval = read_text(APPROVAL)
    for given, why in ((b"", "None is not of type"), (b"{", "not JSON"), ({}, "'text'")):
        with pytest.raises(InvalidArgumentError, match=f"input: .*{why}"):
            await client.workflows.start(approval, given)
    # What exists is not looked at again.
    await client.workflows.start(approval, {"text": "hi"}, workflow_id="a")
    with pytest.raises(FailedPreconditionError, match="was not started with this input"):
        await client.workflows.start(approval, {}, workflow_id="a")


async def test_a_schema_that_is_none_is_refused(client: Client) -> None:
    definition = pb.WorkflowDefinition()
    definition.CopyFrom(read_text(CHAIN).definition)
    wrong = {
        b'{"type": "nothing"}': "invalid JSON Schema",
        b"{": "not JSON",
        b'{"pattern": "("}': "not a valid regular expression",
        b'{"$ref": "http://example.com"}': r"\$defs",
        b'{"description": "%s"}' % (b"x" * 70_000): "at most 65536",
    }
    for schema, why in wrong.items():
        definition.input_schema = schema
        with pytest.raises(InvalidArgumentError, match=why):
            await client.workflows.put(definition)


async def test_signals_stay_until_a_node_takes_them(client: Client) -> None:
    await client.workflows.start(read_text(SIGNAL), workflow_id="s")
    assert await client.workflows.pause("s") is WorkflowState.PAUSED
    assert await client.workflows.signal("s", "go", 5, signal_id="1")
    assert not await client.workflows.signal("s", "go", 5, signal_id="1")
    assert await client.tasks.claim(["q"]) == []
    assert await client.workflows.resume("s") is WorkflowState.RUNNING
    assert (await claimed(client)).payload == b"5"


async def test_an_operator_decides_about_dead_tasks(client: Client) -> None:
    for name in ("retried", "skipped", "completed"):
        await client.workflows.start(read_text(ASKING), workflow_id=name)
        await client.tasks.fail(await claimed(client), "broken")
    assert (await client.workflows.get("retried")).node("step").asks == 1
    assert await client.workflows.redrive("retried") == 1
    await client.tasks.complete(await claimed(client), b"better")
    assert await client.workflows.result("retried", wait_ms=10_000) == b"better"
    assert await client.workflows.skip("skipped", "step", "no use") is NodeState.SKIPPED
    assert await client.workflows.complete("completed", "step", "by hand") is NodeState.DONE
    assert await client.workflows.result("completed") == b'"by hand"'
    with pytest.raises(FailedPreconditionError, match="is completed"):
        await client.workflows.retry("completed", "step")


async def test_an_operator_gives_the_items_for_a_map(client: Client) -> None:
    await client.workflows.start(read_text(MAP), workflow_id="m")
    await client.workflows.complete("m", "plan", items=["a", {"b": 1}, b"c"])
    tasks = await client.tasks.claim(["q"], max_tasks=3)
    assert [task.payload for task in tasks] == [b'"a"', b'{"b": 1}', b"c"]


async def test_an_upgrade_changes_what_has_not_opened(client: Client) -> None:
    await client.workflows.start(read_text(CHAIN), workflow_id="c")
    better = read_text(CHAIN + "  third: {queue: q, after: [second]}")
    assert await client.workflows.upgrade("c", better) == better.digest
    assert len((await client.workflows.get("c")).nodes) == 3
    with pytest.raises(FailedPreconditionError, match="'first'"):
        await client.workflows.upgrade(
            "c", read_text(CHAIN.replace("first: {", "first: {type: x, "))
        )


async def test_the_end_of_a_workflow_that_did_not_complete(client: Client) -> None:
    await client.workflows.start(read_text(CHAIN), workflow_id="c")
    with pytest.raises(DeadlineError, match="timed out waiting for workflow c to finish"):
        await client.workflows.result("c", wait_ms=50)
    assert await client.workflows.cancel("c", "enough", grace_ms=1) in {
        *(WorkflowState.CANCELLING, WorkflowState.CANCELLED)
    }
    with pytest.raises(WorkflowFailedError, match="enough") as caught:
        await client.workflows.result("c", wait_ms=10_000)
    assert caught.value.state == "CANCELLED"
    with pytest.raises(FailedPreconditionError):
        await client.workflows.signal("c", "go")


@pytest.mark.slow
@pytest.mark.parametrize(
    "ask",
    [
        lambda flows: flows.get("x"),
        lambda flows: flows.wait("x"),
        lambda flows: flows.results("x"),
        lambda flows: flows.history("x"),
        lambda flows: flows.explain("x"),
        lambda flows: flows.signal("x", "go"),
        lambda flows: flows.cancel("x"),
        lambda flows: flows.decide("x", "ok", approve=True),
        lambda flows: flows.skip("x", "step"),
        lambda flows: flows.upgrade("x", "y"),
    ],
)
async def test_a_workflow_that_nobody_knows(client: Client, ask: object) -> None:
    with pytest.raises(NotFoundError, match="'x' was not found"):
        await ask(client.workflows)  # type: ignore[operator]


async def test_a_wait_through_a_follower(client: Client, node: LocalNode) -> None:
    await client.workflows.start(read_text(CHAIN), workflow_id="c")
    async with local_node(node_id="n2", follower=True) as follower:
        replicator = follower.replicator
        assert isinstance(replicator, FollowerReplicator)
        replicator.follow(Member("n1", "", node.address))
        async with Client(follower.address) as other:
            shown = await other.workflows.wait("c", wait_ms=100)
            assert (shown.state, shown.nodes) == (WorkflowState.RUNNING, ())
            await client.workflows.cancel("c", grace_ms=1)
            await client.workflows.wait("c", wait_ms=10_000)
            assert (await other.workflows.wait("c", wait_ms=10_000)).finished


async def test_rules_hold_for_workflows() -> None:
    async with secured_node() as secured:
        node = secured.node
        await eventually(lambda: node.server.state_machine.state.level == HIGHEST_LEVEL)
        definition = read_text(APPROVAL.replace("quorum: 2", "roles: [editor]")).definition
        await secured.put_role("editor")
        owner = await secured.person("owner", "submitter")
        editor = await secured.person("editor", "editor")
        path = "/coord.v1.Workflows/"
        header = {"session_id": await owner.open_session(), "sequence": 1}
        put = pb.PutDefinitionRequest(header=header, definition=definition)
        await owner.call(f"{path}PutDefinition", put)
        header["sequence"] = 2
        start = pb.StartWorkflowRequest(
            header=header, id="a", definition="approval", input=b'{"text": "hi"}'
        )
        await owner.call(f"{path}Start", start)

        async def refusal(person: object, method: str, request: object) -> str:
            with pytest.raises(Exception) as caught:  # noqa: PT011
                await person.call(f"{path}{method}", request)  # type: ignore[attr-defined]
            return str(caught.value)

        get = pb.GetWorkflowRequest(id="a")
        assert (await owner.call(f"{path}Get", get)).workflow.started_by == "owner"
        assert "PERMISSION_DENIED" in await refusal(editor, "Get", get)
        # Whoever may not decide does not learn what the answer has to be.
        decide = pb.DecideRequest(id="a", node="ok", approve=True, answer=b"1")
        stranger = await secured.person("stranger")
        assert "was not found" in await refusal(stranger, "Decide", decide)
        assert "is not of type 'object'" in await refusal(editor, "Decide", decide)
        decide.answer = b'{"grade": 1}'
        assert (await editor.call(f"{path}Decide", decide)).state == pb.NODE_STATE_DONE


async def test_what_operators_do_is_in_the_audit_log_and_in_the_history() -> None:
    async with secured_node() as secured:
        node = secured.node
        await eventually(lambda: node.server.state_machine.state.level == HIGHEST_LEVEL)
        put = pb.PutDefinitionRequest(definition=read_text(CHAIN).definition)
        path = "/coord.v1.Workflows/"
        await secured.admin.call(f"{path}PutDefinition", put)
        start = pb.StartWorkflowRequest(id="c", definition="chain")
        await secured.admin.call(f"{path}Start", start)
        operator = await secured.person("op", "operator")
        pause = pb.ControlWorkflowRequest(id="c", control=pb.WORKFLOW_CONTROL_PAUSE, reason="lunch")
        await operator.call(f"{path}Control", pause)
        pause.control = pb.WORKFLOW_CONTROL_RESUME
        await operator.call(f"{path}Control", pause)
        skip = pb.ControlNodeRequest(id="c", node="first", control=pb.NODE_CONTROL_SKIP)
        await operator.call(f"{path}ControlNode", skip)
        history = await operator.call(f"{path}History", pb.HistoryRequest(id="c"))
        found = [(one.kind, one.detail) for one in history.events if one.actor == "op"]
        assert found == [*(("PAUSED", "lunch"), ("RESUMED", "lunch"), ("CONTROLLED", "SKIPPED"))]
        records = (await secured.admin.call("/coord.v1.Auth/ListAudit")).records
        assert [(one.action, one.subject) for one in records if one.user == "op"] == [
            *[("coord.v1.Workflows/Control", "c")] * 2,
            ("coord.v1.Workflows/ControlNode", "c/first"),
        ]


async def test_a_worker_reads_what_its_task_works_on_and_nothing_else() -> None:
    async with secured_node() as secured:
        node = secured.node
        await eventually(lambda: node.server.state_machine.state.level == HIGHEST_LEVEL)
        await secured.put_role("hands", ("work", "queue", b"q", b"q\0"))
        hands = await secured.person("hands", "hands")
        session_id = await hands.open_session()
        put = pb.PutDefinitionRequest(definition=read_text(CHAIN).definition)
        await secured.admin.call("/coord.v1.Workflows/PutDefinition", put)
        start = pb.StartWorkflowRequest(id="c", definition="chain", input=b"1")
        await secured.admin.call("/coord.v1.Workflows/Start", start)

        async def claim(sequence: int) -> dict[str, Any]:
            header = {"session_id": session_id, "sequence": sequence}
            request = task_pb2.ClaimRequest(
                header=header, queues=["q"], max_tasks=1, lease_ttl_ms=60_000
            )
            (task,) = (await hands.call("/coord.v1.Tasks/Claim", request)).tasks
            return {"task_id": task.task_id, "fencing_token": task.fencing_token}

        async def complete(task: dict[str, Any]) -> None:
            request = task_pb2.CompleteRequest(items=[{**task, "result": b"2"}])
            await hands.call("/coord.v1.Tasks/Complete", request)

        async def read(node_name: str, **task: Any) -> Any:
            request = pb.NodeResultsRequest(id="c", node=node_name, **task)
            return await hands.call("/coord.v1.Workflows/Results", request)

        first = await claim(1)
        assert (await refused(read("first", **first)))[1] == "PERMISSION_DENIED"
        await complete(first)
        second = await claim(2)
        assert [one.result for one in (await read("first", **second)).results] == [b"2"]
        older = {**second, "fencing_token": first["fencing_token"]}
        for wrong in (read("first"), read("first", **older), read("second", **second)):
            assert (await refused(wrong))[1] == "PERMISSION_DENIED"
        await complete(second)
        assert (await refused(read("first", **second)))[1] == "PERMISSION_DENIED"
