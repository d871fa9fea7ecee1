"""`agent.run` and `agent.serve` on a test cluster. A new `Agent` stands for an edited script."""

import asyncio
import contextvars
import re
from collections import Counter
from datetime import timedelta

import pytest

from agentnode import Agent, Context, PermanentError, Retry, approve, gather
from coord.client import CoordError, FailedPreconditionError, TaskFailedError, WorkflowFailedError
from coord.testing import LocalCluster
from tests.support.cross_products import sampled
from tests.support.observers import Ledger, Tally


@pytest.fixture
async def cluster():
    async with LocalCluster(seed=1) as running:
        yield running


def run(agent, *args, **kwargs):
    return asyncio.ensure_future(asyncio.to_thread(agent.run, *args, **kwargs))


def doubling(calls, **options):
    agent = Agent()

    @agent.task(**options)
    def double(number: int) -> int:
        calls.append(number)
        return 2 * number

    @agent.workflow()
    def flow(number: int):
        return double.node(number)

    return agent, {"task": double, "workflow": flow}


@pytest.mark.parametrize("kind", ["task", "workflow"])
async def test_an_id_keeps_its_result_for_a_week_and_across_edited_options(cluster, kind):
    calls = []
    agent, functions = doubling(calls)
    assert await run(agent, functions[kind], 2, id="a") == 4
    await cluster.advance(days=8)
    agent, functions = doubling(calls, retry=Retry(7))
    assert await run(agent, functions[kind], number=2, id="a") == 4
    with pytest.raises(ValueError, match=r"id 'a' belongs to .* use a new id"):
        await run(agent, functions[kind], 3, id="a")
    assert calls == [2]


@pytest.mark.parametrize("kind", ["task", "workflow"])
async def test_calls_without_an_id_are_separate_runs(cluster, kind):
    calls = []
    agent, functions = doubling(calls)
    assert await run(agent, functions[kind], 2) == 4
    assert await asyncio.gather(*[run(agent, functions[kind], 2) for _ in "ab"]) == [4, 4]
    assert calls == [2, 2, 2]
    assert await cluster.client.kv.get_prefix("agentnode/runs/") == []


async def test_the_order_of_a_set_does_not_make_another_call(cluster):
    agent = Agent()

    @agent.task()
    async def total(numbers: set[int]) -> int:
        return sum(numbers)

    one, other = set([0, 8]), set([8, 0])  # noqa: C405 - literals would be one constant
    assert list(one) != list(other)
    assert await run(agent, total, one, id="a") == await run(agent, total, other, id="a") == 8

    @agent.workflow()
    def flow(numbers: set[int]):
        return total.node(numbers)

    assert await run(agent, flow, one, id="a") == await run(agent, flow, other, id="a") == 8


@pytest.mark.slow
@pytest.mark.parametrize("top", ["parent", "flow", "outer"])
async def test_a_failed_id_continues_once_the_bug_is_fixed(cluster, top):
    agent, calls, broken = Agent(), Tally(), True

    @agent.task()
    async def optional() -> None:
        calls["optional"] += 1
        raise PermanentError("handled")

    @agent.task(queue="other")
    async def child(ctx: Context, number: int) -> int:
        await ctx.step(calls.update, [number])
        if broken:
            raise PermanentError("bug")
        return number

    @agent.task()
    async def second() -> int:
        if broken:
            raise PermanentError("bug")
        return 0

    @agent.task()
    async def parent(ctx: Context) -> int:
        with pytest.raises(TaskFailedError):
            await ctx.call(optional)
        children = [await ctx.start(child, number) for number in range(3)]
        return sum(await gather(*children, await ctx.start(second)))

    @agent.workflow()
    def flow():
        return parent.node()

    @agent.task()
    async def outer(ctx: Context) -> int:
        return await ctx.call(flow)

    function = {"parent": parent, "flow": flow, "outer": outer}[top]
    for _ in range(2):
        with pytest.raises((TaskFailedError, WorkflowFailedError), match="bug"):
            await run(agent, function, id="a")
    broken = False
    assert await run(agent, function, id="a") == 3
    assert calls == {"optional": 1, 0: 1, 1: 1, 2: 1}


def publishing(prompt, *, broken=False):
    agent = Agent()

    @agent.task()
    async def article(ctx: Context) -> str:
        text = await ctx.approve("publish", await ctx.step(str.upper, prompt))
        await ctx.once("send", lambda: None)
        if broken:
            raise PermanentError("bug")
        return text

    return agent, article


async def test_an_approval_is_announced_once_and_a_cancelled_id_stays_cancelled(cluster, capsys):
    running = run(*publishing("a"), id="a")
    await cluster.advance(minutes=1)
    (asked,) = await cluster.client.tasks.approvals()
    await cluster.client.tasks.cancel(asked.task_id)
    with pytest.raises(TaskFailedError, match="cancelled"):
        await running
    assert capsys.readouterr().err.count(f"coord task approve {asked.task_id} publish") == 1
    with pytest.raises(TaskFailedError, match="Use a new id"):
        await run(*publishing("a"), id="a")


async def test_a_parked_run_raises_and_the_earlier_code_continues_it(cluster):
    running = run(*publishing("a", broken=True), id="a")
    await cluster.advance(seconds=1)
    (asked,) = await cluster.client.tasks.approvals()
    await cluster.client.tasks.decide(asked.task_id, "publish", approve=True)
    with pytest.raises(TaskFailedError):
        await running
    for _ in range(2):
        with pytest.raises(FailedPreconditionError, match="coord task resolve"):
            await run(*publishing("edited"), id="a")
    assert await run(*publishing("a"), id="a") == "A"


async def test_a_workflow_announces_its_approval_and_finishes_its_exit_handler(cluster, capsys):
    agent, functions = doubling(calls := [])

    @agent.task()
    async def clean_up(ctx: Context) -> None:
        await ctx.sleep(timedelta(minutes=1))
        calls.append("clean")

    @agent.workflow(on_exit=clean_up)
    def flow():
        return functions["task"].node(1).when(approve("go").approved)

    running = run(agent, flow, id="a b")
    await cluster.advance(seconds=5)
    await flow.handle("a b").decide("go")
    assert (await running, calls) == (2, [1, "clean"])
    assert re.search(
        r"coord workflow decide 'a b' go --request \d+ --approve", capsys.readouterr().err
    )


async def test_a_child_that_no_worker_serves_is_reported(cluster, capsys):
    agent, functions = doubling([])

    @agent.task()
    async def parent(ctx: Context) -> int:
        return await ctx.call(functions["task"].options(queue="gpu"), 1)

    running = run(agent, parent.options(queue="urgent"))
    await cluster.advance(seconds=5)
    cluster.work(agent, queues=["gpu"])
    assert await running == 2
    assert "queue 'gpu'" in capsys.readouterr().err


async def test_serve_runs_100_coroutines_agents_and_schedules(cluster):
    agent, seen, release = Agent(), Counter(), asyncio.Event()

    @agent.task()
    async def hold(number: int) -> None:
        seen["held"] += 1
        await release.wait()

    @agent.mailbox("inbox", queue="mail")
    async def inbox(ctx: Context) -> None:
        await ctx.receive()
        seen["mail"] += 1

    @agent.schedule("30 * * * *", name="hourly")
    async def hourly() -> None:
        seen["hourly"] += 1

    async with agent.serve() as client:
        await client.mailboxes.send("inbox", "hello")
        await cluster.advance(hours=1)
        await asyncio.create_task(hold.map(range(101)), context=contextvars.Context())
        await cluster.advance(seconds=1)
        assert seen == {"held": 100, "mail": 1, "hourly": 1}
        release.set()
        await run(agent, hold, 0)
    assert await cluster.client.sessions.list("worker") == []


async def test_run_refuses_to_block_a_loop_or_a_handler(cluster):
    agent, functions = doubling([])

    @agent.task(retry=Retry(1))
    def nested() -> int:
        return agent.run(functions["task"], 1)

    with pytest.raises(RuntimeError, match=r"async with agent.serve"):
        agent.run(nested)
    with pytest.raises(TaskFailedError, match=r"use ctx.call"):
        await run(agent, nested)


async def test_bad_calls_start_nothing(cluster):
    agent, functions = doubling([])

    @agent.task()
    def fetch(id: str = "default") -> None: ...  # noqa: A002

    for args, run_id, message in [
        ((print,), None, "decorated with"),
        ((doubling([])[1]["task"], 1), None, "another agent"),
        ((functions["task"],), None, "missing a required argument"),
        ((functions["task"], 1), 7, "must be a string"),
        ((functions["task"], 1), "", "must not be empty"),
        ((functions["task"].options(idempotency_key="a"), 1), "b", "only one"),
        ((fetch,), "a", "by position"),
    ]:
        with pytest.raises((TypeError, ValueError), match=message):
            await run(agent, *args, id=run_id)
    assert await cluster.client.tasks.list() == []


async def test_a_call_without_an_id_starts_over_after_a_cancellation(cluster):
    agent, article = publishing("a")
    async with agent.serve():
        running = run(agent, article)
        await cluster.advance(seconds=1)
    with pytest.raises(RuntimeError, match="run it again to resume"):
        await running
    (first,) = await cluster.client.tasks.approvals()
    await cluster.client.tasks.cancel(first.task_id)
    async with agent.connect() as other:
        await other.sessions.close(cluster.client.session_id)  # as the end of a process does
        running = run(agent, article)
        await cluster.advance(seconds=1)
        (second,) = await other.tasks.approvals()
        await other.tasks.decide(second.task_id, "publish", approve=True)
        assert await running == "A"
        assert await other.kv.get_prefix("agentnode/runs/") == []


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["task", "workflow"])
@pytest.mark.parametrize("size", [1, 100_000])
async def test_run_and_submit_find_each_others_runs_without_an_error(cluster, kind, size):
    calls, errors, text = [], [], "x" * size

    def report(op):
        try:
            yield
        except Exception as error:
            errors.append(error)

    agent = Agent(middleware=[report])

    @agent.task()
    async def count(text: str) -> int:
        calls.append(text)
        return len(text)

    @agent.workflow()
    def flow(text: str):
        return count.node(text)

    def submit(key, text):
        if kind == "workflow":
            return flow.start(text, id=key)
        return count.options(idempotency_key=key).submit(text)

    function = count if kind == "task" else flow
    assert await run(agent, function, text, id="a") == size
    found = await submit("a", text)
    assert (found.existed, await found.result()) == (True, size)
    await submit("b", text)
    for _ in "unfinished", "finished":
        assert await run(agent, function, text, id="b") == size
    assert (len(calls), errors) == (2, [])
    with pytest.raises(FailedPreconditionError):
        await submit("a", "other")
    with pytest.raises(ValueError, match="use a new id"):
        await run(agent, function, "other", id="b")


@pytest.mark.slow
@sampled(
    pytest.mark.parametrize("kind", ["task", "workflow"]),
    pytest.mark.parametrize("days", [0, 1, 40]),
)
async def test_an_interrupted_call_that_another_worker_completed(cluster, capsys, kind, days):
    agent, sent, started = Agent(), Ledger(), asyncio.Event()

    @agent.task()
    async def report(ctx: Context) -> int:
        if not started.is_set():
            started.set()
            await asyncio.Event().wait()
        await ctx.once("send", lambda: sent.append("mail"))
        return len(sent)

    @agent.workflow()
    def flow():
        return report.node()

    function = report if kind == "task" else flow
    async with agent.connect(), agent.serve(slots="auto", drain_timeout_ms=0):
        running = run(agent, function)
        await started.wait()
    with pytest.raises((RuntimeError, CoordError)):
        await running
    async with cluster.work(agent):
        await cluster.advance(minutes=1)
    await cluster.advance(days=days)
    if days == 0:
        assert await run(agent, function) == 1
        assert "ago: returning its result" in capsys.readouterr().err
    elif days == 1:
        with pytest.raises(FailedPreconditionError, match=r"ago. Pass id='run-") as caught:
            await run(agent, function)
        assert await run(agent, function, id=caught.value.metadata["id"]) == 1
    assert await run(agent, function) == 2
    assert ("has no record" in capsys.readouterr().err) == (days == 40)
