"""The lists that maps work on, on the real state machine in memory."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pytest

from agentnode import (
    Agent,
    Context,
    Item,
    PermanentError,
    Result,
    Results,
    Retry,
    each,
    key,
    wait_for,
)
from coord.client import WorkflowFailedError
from coord.testing import LocalCluster
from coord.workflow.compiling import compiled
from coord.workflow.describing import definition_data
from coord.workflow.files import read_text
from coord.workflow.problems import DefinitionError
from tests.support.strict import claiming_as_last_release

agent = Agent(queue="q")


@dataclass
class Order:
    lines: list[int]


@agent.task()
async def echo(value: Any) -> Any:
    return value


@agent.task()
async def commit(value: Any, items: Any) -> Result[Any]:
    return Result(value, items=items, facts={"seen": True})


@agent.task()
async def pair(left: Any, right: Any) -> Any:
    return [left, right]


@agent.task()
async def picky(value: int, splits: bool = True) -> Result[int]:
    if value < 0:
        raise PermanentError("negative")
    return Result(value, items=[value * 10, value * 10 + 1] if value and splits else None)


@agent.task()
async def delegate(ctx: Context, values: list[int]) -> str:
    ctx.spawn(commit, "last", values)
    return "delegated"


@agent.task()
async def fan_out(ctx: Context, values: list[int]) -> None:
    ctx.spawn(lambda: pair.map(echo.node(values), each(values)))


@agent.task()
async def count_down(number: int) -> Result[int]:
    return Result(number - 1, items=[number] if number > 1 else None, facts={"left": number - 1})


@agent.task()
async def blob(size: int) -> bytes:
    return b"\xff" * size


@agent.task()
async def blobs() -> list[bytes]:
    return [b"ab", b"c"]


@agent.task()
async def size(data: bytes) -> int:
    return len(data)


@agent.task()
async def sizes(listed: list[bytes], results: Results[bytes]) -> list[int]:
    return [len(one) for one in (*listed, *results)]


@agent.task()
async def seen(results: Results[Any]) -> Any:
    return [await results.all(skip_failed=True), await results.missing()]


@agent.workflow()
def inner(values: list[Any], other: Any) -> Any:
    return pair.map(values, other)


@agent.workflow()
def returns(value: Any) -> Any:
    return echo.node(value)


def over_the_input(values: list[int]) -> Any:
    return echo.map(values)


def over_a_loop() -> Any:
    last = count_down.node(2)
    return echo.map(last.loop(until=last.facts["left"] == 0, max_iterations=3).items)


async def outcome(cluster: LocalCluster, function: Callable[..., Any], *args: Any) -> Any:
    cluster.work(agent)
    found = await (await Agent().workflow(name="flow")(function).start(*args)).result()
    return [*found] if isinstance(found, Results) else found


ODD = ['a,"]\\', {"b": [1, {"é": None}]}, None, 1.5, 10**30]
MAPS: dict[str, tuple[Callable[..., Any], Any]] = {
    "returned": (lambda: echo.map(echo.node(ODD).items), ODD),
    "returned with facts": (lambda: echo.map(commit.node([1, 2], None).items), [1, 2]),
    "committed first": (lambda: echo.map(commit.node([1], [2]).items), [2]),
    "committed nothing": (lambda: echo.map(commit.node([1], []).items), []),
    "result, not items": (lambda: echo.map(commit.node([1], [2])), [1]),
    "None": (lambda: echo.map(echo.node(None).items), []),
    "field": (lambda: echo.map(echo.node({"x": 1, "urls": ["a"]})["urls"].items), ["a"]),
    "literal": (lambda: echo.map(range(3)), [0, 1, 2]),
    "empty literal": (lambda: echo.map([]), []),
    "whole list beside": (lambda: pair.map([1], [2, 3]), [[1, [2, 3]]]),
    "side by side": (
        lambda: pair.map(commit.node(0, [1, 2]).items, echo.node([3, 4]).items),
        [[1, 3], [2, 4]],
    ),
    "by name": (lambda: pair.map([1], right=each([True])), [[1, True]]),
    "batches": (
        lambda: pair.map([1, 2, 3], each([4, 5, 6]), batch=2),
        [[[1, 2], [4, 5]], [[3], [6]]],
    ),
    "a failed item": (
        lambda: seen.node(pair.map([7, 8], picky.map([-1, 2], False, tolerate=0.5).items)),
        [[[8, 2]], [0]],
    ),
    "flattened": (
        lambda: echo.map(picky.map([1, -1, 0, 2], tolerate=0.5).items.flatten()),
        [10, 11, 20, 21],
    ),
    "flattened results": (
        lambda: echo.map(echo.map([[1], [], None, [2, 3]]).items.flatten()),
        [1, 2, 3],
    ),
    "not flattened": (lambda: echo.map(echo.map([[1], [2, 3]]).items), [[1], [2, 3]]),
    "added node": (lambda: echo.map(delegate.node([1, 2]).items), [1, 2]),
    "added map": (lambda: echo.map(fan_out.node([1, 2]).items), [[1, 1], [2, 2]]),
    "last round": (over_a_loop, []),
    "input of a child": (lambda: inner.node(echo.node([1, 2]), "x"), [[1, "x"], [2, "x"]]),
    "list of nodes": (lambda: inner.node([echo.node(1), 2], echo.node(0)), [[1, 0], [2, 0]]),
    "result of a child": (lambda: echo.map(returns.node([1, 2]).items), [1, 2]),
    "children": (
        lambda: pair.map(inner.map([[1], [2]], each([3, 4])).items.flatten(), 0),
        [[[1, 3], 0], [[2, 4], 0]],
    ),
    "None is a result": (lambda: seen.node(echo.map([None, 1])), [[None, 1], []]),
    "bytes": (lambda: blob.map([2, 0]), [b"\xff\xff", b""]),
    "bytes as items": (lambda: size.map(blob.map([2, 0])), [2, 0]),
    "returned bytes": (lambda: size.map(blobs.node().items), [2, 1]),
    "lists of bytes": (lambda: sizes.node([blob.node(3), blob.node(0)], blob.map([1])), [3, 0, 1]),
}


@pytest.mark.slow
@pytest.mark.parametrize(("function", "expected"), MAPS.values(), ids=MAPS.keys())
async def test_a_map_does_its_items(
    cluster: LocalCluster, function: Callable[..., Any], expected: Any
) -> None:
    assert await outcome(cluster, function) == expected
    definition = Agent().workflow(name="flow")(function).definition.definition
    if not any(node.HasField("args") for node in definition.nodes):
        assert compiled(definition_data(definition)) == definition


async def test_a_map_over_the_input(cluster: LocalCluster) -> None:
    def two(order: Order, others: list[str]) -> Any:
        return pair.map(order.lines, others.items)

    assert await outcome(cluster, over_the_input, [1, 2]) == [1, 2]
    assert await outcome(cluster, two, Order([1]), ["a"]) == [[1, "a"]]


FAILURES: dict[str, tuple[Callable[..., Any], str]] = {
    "lengths": (
        lambda: pair.map(echo.node([1]).items, each([1, 2])),
        r"lengths \(echo: 1, value: 2\)",
    ),
    "text as items": (lambda: echo.map(commit.node(0, "a.txt").items), "items is a single str"),
    "flattened text": (lambda: echo.map(echo.map(["a.txt"]).items.flatten()), "returned a str"),
    "result": (lambda: echo.map(echo.node({"a": 1})), "echo is missing or is not a JSON list"),
    "field": (lambda: echo.map(echo.node({"a": 1})["b"]), "echo.b is missing"),
    "too many": (lambda: echo.map(echo.node([0] * 10_001).items), "limit of 10,000 items"),
}


@pytest.mark.slow
@pytest.mark.parametrize(("function", "said"), FAILURES.values(), ids=FAILURES.keys())
async def test_a_map_says_why_it_cannot(
    cluster: LocalCluster, function: Callable[..., Any], said: str
) -> None:
    with pytest.raises(WorkflowFailedError, match=said):
        await outcome(cluster, function)


async def test_a_workflow_whose_result_is_no_list_has_no_items(cluster: LocalCluster) -> None:
    cluster.work(agent)
    flow = Agent().workflow(name="flow")(lambda: echo.map(returns.node("nothing to do").items))
    handle = await flow.start()
    assert list(await handle.result()) == []
    assert "its result is not a list" in str(await handle.explain())


async def test_a_task_fails_if_a_map_needs_a_list_from_it(cluster: LocalCluster) -> None:
    with pytest.raises(WorkflowFailedError, match="'echo' returned a str: return a list"):
        await outcome(cluster, lambda: echo.map(echo.node("nothing to do").items))


MISTAKES: dict[str, tuple[Callable[..., Any], str]] = {
    "text": (lambda: echo.map("abc"), "not a str"),
    "set": (lambda: echo.map({1, 2}), "not a set"),
    "nodes": (lambda: echo.map([echo.node(1)]), "for a list of nodes"),
    "wrong item": (lambda: picky.map(["x"]), "picky: the argument 'value' cannot be sent"),
    "Item": (lambda: echo.map([Item(1)]), "must be committed"),
    "bytes": (lambda: size.map(blobs.node()), "this list is JSON"),
    "no map": (lambda: echo.map(echo.node([]).items.flatten()), "only a map can be flattened"),
    "nine lists": (lambda: pair.map([0], [each([n]) for n in range(1, 9)]), "1 to 8 lists, not 9"),
}


@pytest.mark.parametrize(("function", "said"), MISTAKES.values(), ids=MISTAKES.keys())
def test_a_wrong_map_is_rejected(function: Callable[..., Any], said: str) -> None:
    with pytest.raises((TypeError, DefinitionError), match=said):
        _ = Agent().workflow(name="flow")(function).definition


@pytest.mark.parametrize(
    ("node", "said"),
    [
        ("map: {over: [1]}", "a map needs a node name"),
        ("map: {over: []}", "1 to 8 lists, not 0"),
        ("map: {over: {value: abc}}", "value must be a list"),
        ("map: {over: {inptu: a}}", "did you mean 'input'"),
        ("map: {over: {node: nobody}}", "unknown node 'nobody'"),
        ("map: {over: {input: a}}, input: [{item: 1}]", "indexes 0 to 0"),
    ],
)
def test_a_wrong_map_in_a_file_has_one_problem(node: str, said: str) -> None:
    with pytest.raises(DefinitionError, match=said) as raised:
        read_text(f"name: w\nnodes:\n  a: {{queue: q, {node}}}")
    assert [problem.line for problem in raised.value.problems] == [3]


async def test_a_key_comes_from_the_list_that_it_names(cluster: LocalCluster) -> None:
    keyed = pair.options(labels={"first": key("left"), "second": key("right.user")})
    flow = Agent().workflow(name="flow")(lambda: keyed.map(["a"], each([{"user": "b"}])))
    (task_id,) = (await (await flow.start()).info()).node("pair").task_ids
    assert (await cluster.client.tasks.get(task_id)).labels == {"first": "a", "second": "b"}
    assert compiled(definition_data(flow.definition.definition)) == flow.definition.definition


async def test_the_guard_counts_the_tasks_of_any_list(cluster: LocalCluster) -> None:
    cluster.work(agent)
    flow = Agent().workflow(name="flow", max_tasks=2)(over_the_input)
    with pytest.raises(WorkflowFailedError, match="max_tasks"):
        await (await flow.start([1, 2, 3])).result()


async def test_a_map_without_items_is_explained(cluster: LocalCluster) -> None:
    cluster.work(agent)
    flow = Agent().workflow(name="flow")(lambda: echo.map(commit.node("plan", None).items))
    handle = await flow.start()
    assert not len(await handle.result())
    ((name, _, reason, _),) = (await handle.explain()).nodes
    assert name == "echo"
    assert "commit committed no items" in reason


async def test_a_map_over_a_signal_opens_after_a_pause(cluster: LocalCluster) -> None:
    cluster.work(agent)
    handle = await Agent().workflow(name="flow")(lambda: echo.map(wait_for("go"))).start()
    await handle.pause()
    await handle.signal("go", [1, 2])
    await handle.resume()
    assert [*await handle.result()] == [1, 2]


async def test_a_caller_gets_bytes_and_none_from_a_child(cluster: LocalCluster) -> None:
    own = Agent(queue="own")
    of_bytes = own.workflow(name="of_bytes")(lambda: blob.map([1]))
    of_none = own.workflow(name="of_none")(lambda: echo.map([None]))

    @own.task()
    async def caller(ctx: Context) -> str:
        return repr([*await ctx.call(of_bytes), *await ctx.call(of_none)])

    cluster.work(agent)
    cluster.work(own, name="own")
    assert await (await caller.submit()).result() == repr([b"\xff", None])


@pytest.mark.parametrize("size", [1, 100_000], ids=["sent along", "fetched"])
async def test_a_mean_cannot_count_tolerated_failures(cluster: LocalCluster, size: int) -> None:
    grading, parents = Agent(), Agent(queue="parents")

    @grading.task()
    def grade(mark: int) -> tuple[int, str]:
        if mark < 0:
            raise PermanentError("no answer")
        return mark, "x" * size

    @grading.task(retry=Retry(1))
    def mean(grades: Results[tuple[int, str]]) -> float:
        return sum(mark for mark, _ in list(grades)) / len(grades) if grades else 0

    @grading.workflow()
    def exam(marks: list[int]) -> Any:
        return mean.node(grade.map(marks, tolerate=0.5))

    @parents.task()
    async def parent(ctx: Context) -> Any:
        return await ctx.call(exam, [2, -1, 4])

    cluster.work(grading)
    assert await (await exam.start([2, 4])).result() == 3
    with pytest.raises(WorkflowFailedError, match=r"index 1 of 3 has no result"):
        await (await exam.start([2, -1, 4])).result()
    with claiming_as_last_release():
        cluster.work(parents)
        spared = await parent.submit()
        await cluster.settle()
    assert await spared.result() == 2


async def zipped(results: Results[str]) -> Any:
    return await asyncio.to_thread(lambda: [*zip("abc", results, strict=False)])


async def iterated(results: Results[str]) -> Any:
    return [one async for one in results]


async def counted_first(results: Results[str]) -> Any:
    return len(results), await results.all(skip_failed=True)


async def counted_last(results: Results[str]) -> Any:
    return await results.all(skip_failed=True), len(results)


@pytest.mark.parametrize("size", [1, 100_000], ids=["sent along", "fetched"])
@pytest.mark.parametrize(
    ("read", "said"),
    [
        (zipped, r"index 1 of 3 has no result.*indexed.*skip_failed"),
        (iterated, "index 1 of 3 has no result"),
        (Results.all, "index 1 of 3 has no result"),
        (counted_first, r"some of the 3 items.*`results.total`"),
        (counted_last, r"some of the 3 items.*`results.total`"),
    ],
)
async def test_a_failed_item_is_only_skipped_on_request(
    cluster: LocalCluster, read: Callable[[Results[str]], Any], said: str, size: int
) -> None:
    own = Agent()

    @own.task()
    async def fetch(url: str) -> str:
        if not url:
            raise PermanentError("not found")
        return url * size

    @own.task(retry=Retry(1))
    async def use(pages: Results[str], is_careful: bool) -> Any:
        assert pages.is_here == (size == 1)
        if is_careful:
            return [[index, page[0]] async for index, page in pages.indexed()]
        return bool(await read(pages))

    @own.workflow()
    def crawl(urls: list[str], is_careful: bool) -> Any:
        return use.node(fetch.map(urls, tolerate=0.5), is_careful)

    cluster.work(own)
    assert await (await crawl.start(["a", "b", "c"], False)).result()
    assert await (await crawl.start(["a", "", "c"], True)).result() == [[0, "a"], [2, "c"]]
    with pytest.raises(WorkflowFailedError, match=said):
        await (await crawl.start(["a", "", "c"], False)).result()
