"""What tasks of workflows work on, and what they leave to others."""

from __future__ import annotations

import json
from typing import Any

import pytest

from agentnode import Agent, Context, Item, Registry, Result, Results, TaskContext
from coord.pb import workflow_pb2 as pb
from tests.support.agentnode import FakeClient, FakeTask, running_worker
from tests.support.waiting import eventually


def place(*inputs: pb.NodeInput, **fields: Any) -> pb.WorkflowPart:
    return pb.WorkflowPart(workflow_id="w", node="n", inputs=inputs, **fields)


def single(node: str, result: bytes | None = None) -> pb.NodeInput:
    """The one result of a node."""
    results = [] if result is None else [pb.NodeResult(result=result)]
    return pb.NodeInput(node=node, count=len(results), results=results)


def several(node: str, *results: bytes | None) -> pb.NodeInput:
    """The results of a map."""
    found = [pb.NodeResult(index=index, result=one) for index, one in enumerate(results)]
    return pb.NodeInput(node=node, count=len(found), results=found, is_list=True)


async def worked(agent: Agent | Registry, part: pb.WorkflowPart, payload: bytes = b"") -> FakeTask:
    """Run the only task of an agent, at this place of a workflow."""
    client = FakeClient()
    client.workflows.nodes["large"] = [b"1", None, b"3", b"4", b"5"]
    client.workflows.nodes["complete"] = [b"1", b"0", b"3", b"4", b"5"]
    registry = agent.registry if isinstance(agent, Agent) else agent
    task = client.tasks.add(payload, workflow=part)
    async with running_worker(client, registry):
        await eventually(lambda: bool(task.state == "completed" or task.errors or task.reasons))
    return task


async def outcome(agent: Agent | Registry, part: pb.WorkflowPart, payload: bytes = b"") -> Any:
    task = await worked(agent, part, payload)
    assert not task.errors, task.errors
    return json.loads(task.results[0])


async def test_results_of_several_nodes_are_arguments_in_their_order() -> None:
    agent = Agent()

    @agent.task()
    def join(ctx: TaskContext, one: str, two: int) -> str:
        return f"{one}{two}"

    assert await outcome(agent, place(single("a", b'"x"'), single("b", b"2"))) == "x2"


async def test_one_value_is_the_first_argument() -> None:
    agent = Agent()

    @agent.task()
    def read(url: str, language: str = "en") -> str:
        return url + language

    assert await outcome(agent, place(is_value=True), b'"x"') == "xen"
    assert await outcome(agent, place(), b'{"url": "x", "language": "de"}') == "xde"


async def test_a_node_without_a_result_leaves_the_default() -> None:
    agent = Agent()

    @agent.task()
    async def join(one: str, two: int = 5) -> str:
        return f"{one}{two}"

    assert await outcome(agent, place(single("a", b'"x"'), single("b"))) == "x5"


async def test_a_single_parameter_takes_several_results_as_a_list() -> None:
    agent = Agent()

    @agent.task()
    async def add(all_of_them: list[int]) -> int:
        return sum(all_of_them)

    assert await outcome(agent, place(single("a", b"1"), single("b", b"2"))) == 3


async def test_a_function_without_parameters_only_comes_after_others() -> None:
    agent = Agent()

    @agent.task()
    async def tell() -> str:
        return "done"

    assert await outcome(agent, place(single("a", b"1"), single("b", b"2"))) == "done"


async def test_too_many_results_are_told() -> None:
    agent = Agent()

    @agent.task()
    async def join(one: int, two: int) -> None: ...

    task = await worked(agent, place(*(single(name, b"1") for name in "abc")))
    assert "it takes 2 arguments, not 3" in task.reasons[0]
    assert not task.errors  # another version of the handler may take them


async def test_results_of_a_map_come_as_results() -> None:
    agent = Agent()

    @agent.task()
    async def count(ctx: Context, pages: Results[int]) -> list[Any]:
        found = await pages.all(skip_failed=True)
        if not await pages.missing():
            assert found == [*pages] == [page async for page in pages] == await pages.all()
        assert pages.is_here
        return [pages.total, found, await pages.missing()]

    part = place(several("pages", b"1", None, b"3"))
    assert await outcome(agent, part) == [3, [1, 3], [1]]
    assert await outcome(agent, place(several("pages"))) == [0, [], []]
    assert await outcome(agent, place(several("pages", b"7"))) == [1, [7], []]


async def test_results_that_are_too_many_are_fetched_meanwhile() -> None:
    agent = Agent()

    @agent.task()
    async def count(pages: Results[int]) -> list[Any]:
        assert not pages.is_here
        with pytest.raises(RuntimeError, match="use `async for`"):
            iter(pages)
        return [pair async for pair in pages.indexed()]

    part = place(pb.NodeInput(node="large", count=5, left_out=True, is_list=True))
    assert await outcome(agent, part) == [[0, 1], [2, 3], [3, 4], [4, 5]]


async def test_a_plain_function_can_write_for() -> None:
    agent = Agent()

    @agent.task()
    def add(pages: Results[int]) -> int:
        return sum(pages)

    part = place(pb.NodeInput(node="complete", count=5, left_out=True, is_list=True))
    assert await outcome(agent, part) == 13


async def test_a_list_of_results_is_a_list() -> None:
    agent = Agent()

    @agent.task()
    async def count(pages: list[int | None]) -> int:
        return len(pages)

    part = place(pb.NodeInput(node="large", count=5, left_out=True, is_list=True))
    assert await outcome(agent, part) == 5


async def test_arguments_are_put_together() -> None:
    agent = Agent()

    @agent.task()
    async def write(page: int, topic: str, words: int, notes: list[int | None]) -> list[Any]:
        return [page, topic, words, notes]

    part = place(
        several("notes", b"1"),
        arguments=[
            pb.Argument(name="words", value=b"100"),
            pb.Argument(name="topic", input="topic"),
            pb.Argument(name="notes", node="notes"),
            pb.Argument(name="page", item=True),
        ],
        workflow_input=b'{"topic": "raft"}',
    )
    assert await outcome(agent, part, b"7") == [7, "raft", 100, [1]]


async def test_results_of_several_nodes_are_one_list() -> None:
    agent = Agent()

    @agent.task()
    async def add(numbers: list[int | None], factor: int) -> list[Any]:
        return [numbers, factor]

    part = place(
        single("a", b"1"),
        single("b"),
        arguments=[
            pb.Argument(name="numbers", node="a", in_list=True),
            pb.Argument(name="numbers", node="b", in_list=True),
            pb.Argument(name="factor", value=b"5"),
        ],
    )
    assert await outcome(agent, part) == [[1, None], 5]


async def test_a_missing_field_of_the_input_is_told() -> None:
    agent = Agent()

    @agent.task()
    async def write(topic: str, words: int) -> None: ...

    part = place(
        arguments=[pb.Argument(input="topic"), pb.Argument(value=b"1")], workflow_input=b"{}"
    )
    task = await worked(agent, part)
    assert "not a JSON object with a field 'topic': start it with one" in task.errors[0][0]


async def test_a_batch_of_items_is_a_list() -> None:
    agent = Agent()

    @agent.task()
    async def add(numbers: list[int]) -> int:
        return sum(numbers)

    assert await outcome(agent, place(items=[b"1", b"2"])) == 3


async def test_plain_handlers_get_json() -> None:
    registry = Registry()

    @registry.task()
    def show(payload: Any) -> Any:
        return payload

    assert await outcome(registry, place(single("a", b"1"), single("b"))) == [1, None]
    part = place(single("a", b"1"), arguments=[pb.Argument(name="x", node="a")])
    assert await outcome(registry, part) == {"x": 1}


async def test_items_and_facts_are_committed_with_the_value() -> None:
    agent = Agent()

    @agent.task()
    async def plan() -> Result[str]:
        items = ["a", Item({"b": 1}, fairness_key="ada", limits={"api": 2})]
        return Result("plan", items=items, facts={"n": 2, "ok": True, "to": "x"})

    task = await worked(agent, place())
    assert task.results == [b'"plan"']
    assert task.commit == pb.Commit(
        items=[
            pb.MapItem(payload=b'"a"'),
            pb.MapItem(payload=b'{"b":1}', fairness_key="ada", limits={"api": 2}),
        ],
        facts={
            "n": pb.FactValue(number=2),
            "ok": pb.FactValue(flag=True),
            "to": pb.FactValue(text="x"),
        },
    )


async def test_outside_of_a_workflow_only_the_value_counts() -> None:
    agent = Agent()

    @agent.task()
    async def plan() -> Result[int]:
        return Result(5, items=["a"], facts={"n": 2})

    client = FakeClient()
    task = client.tasks.add()
    async with running_worker(client, agent.registry):
        await eventually(lambda: task.state == "completed")
    assert (task.results, task.commit) == ([b"5"], None)


@pytest.mark.parametrize(
    ("result", "said"),
    [
        (
            Result(1, facts={"share": float("nan")}),
            "the fact 'share' is NaN: facts must be strings of up to",
        ),
        (Result(1, facts={str(n): n for n in range(33)}), "at most 32 facts, not 33"),
        (Result(1, items=range(10_001)), "at most 10000 items: use fewer, larger items"),
        (Result(1, items=[1, object()]), "item 1 cannot be sent"),
    ],
)
async def test_what_cannot_be_committed_is_told(result: Result[int], said: str) -> None:
    agent = Agent()

    @agent.task()
    async def plan() -> Result[int]:
        return result

    task = await worked(agent, place())
    assert said in task.errors[0][0]
    assert not task.errors[0][1]


async def test_a_task_adds_others_to_its_workflow() -> None:
    agent = Agent(queue="q")

    async def search(word: str) -> str: ...

    async def write(one: str, two: str) -> str: ...

    search_task, write_task = Agent(queue="web").task()(search), Agent(queue="llm").task()(write)

    @agent.task()
    async def plan(ctx: Context) -> None:
        found = [ctx.spawn(search_task, word) for word in ("raft", "paxos")]
        ctx.spawn(write_task, *found).compensate(search_task)

    task = await worked(agent, place())
    assert task.commit is not None
    nodes = {node.name: node for node in task.commit.children}
    assert [*nodes] == ["search", "search_2", "write"]
    assert (nodes["search_2"].args, nodes["search_2"].task.task.queue) == (b'"paxos"', "web")
    assert [edge.node for edge in nodes["write"].after] == ["search", "search_2"]


async def test_only_tasks_of_workflows_add_others() -> None:
    agent = Agent(queue="q")

    @agent.task()
    async def plan(ctx: Context) -> None:
        ctx.spawn(plan)

    client = FakeClient()
    task = client.tasks.add()
    async with running_worker(client, agent.registry):
        await eventually(lambda: bool(task.errors))
    assert "only a workflow's task can add nodes to it" in task.errors[0][0]


async def test_of_a_task_of_a_map_only_the_value_counts() -> None:
    agent, items = Agent(), None

    @agent.task()
    async def plan() -> Result[int]:
        return Result(5, items=items, facts={"n": 2})

    task = await worked(agent, place(index=0))
    assert (task.results, task.commit) == ([b"5"], None)
    items = ["a"]
    task = await worked(agent, place(compensates=True))
    assert (task.results, task.commit) == ([b"5"], None)
    task = await worked(agent, place(index=0))
    assert "no map flattens them" in task.errors[0][0]
