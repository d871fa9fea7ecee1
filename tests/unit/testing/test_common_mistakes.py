"""What a developer sees after a common mistake."""

import asyncio
import gc
import json
import warnings

import httpx
import pytest
from structlog.testing import capture_logs

from agentnode import Agent, Context, Overloaded, Retry, TaskContext, approve, delay, wait_for
from coord.client import TaskFailedError, WorkflowFailedError
from coord.testing import crash_everywhere


async def fetch(url):
    return url


async def death_of(cluster, function):
    agent = Agent()
    task = agent.task(retry=Retry(2))(function)
    cluster.work(agent)
    handle = await task.submit()
    with pytest.raises(TaskFailedError):
        await handle.result()
    return await handle.info()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("mistake", "advice"),
    [
        (lambda ctx: ctx.step(fetch("a")), "write ctx.step(fetch, ...) instead"),
        (lambda ctx: ctx.step(len("a"), key="k"), "got a value of type int"),
        (lambda ctx: ctx.once(fetch("a"), key="k"), "write ctx.once(fetch, ..., key=...)"),
        (lambda ctx: ctx.once("k", fetch("a")), "write ctx.once(fetch, ..., key=...)"),
        (lambda ctx: ctx.once(str(1), key="k"), "got a value of type str"),
        (lambda ctx: ctx.call(fetch("a")), "write ctx.call(fetch, ...)"),
        (lambda ctx: approve("editor"), "use `await ctx.approve(name, content)`"),
        (lambda ctx: approve("editor", "draft"), "use `await ctx.approve(name, content)`"),
        (lambda ctx: wait_for("paid"), "use `await ctx.wait("),
        (lambda ctx: delay(5), "use `await ctx.sleep("),
    ],
)
async def test_a_misused_call_fails_once_with_its_remedy(cluster, mistake, advice):
    async def handler(ctx: Context):
        await mistake(ctx)

    with warnings.catch_warnings(record=True, action="always") as warned:
        task = await death_of(cluster, handler)
        gc.collect(1)
    assert advice in task.last_error
    assert "await mistake(ctx)" in task.last_error
    assert task.attempt == 1
    assert not [one for one in warned if "fetch" in str(one.message)]


async def test_a_plain_handler_gets_the_same_advice(cluster):
    def handler(ctx: TaskContext):
        ctx.step([].clear())

    assert "ctx.step(f, ...) instead" in (await death_of(cluster, handler)).last_error


def respond(status):
    httpx.Response(status, request=httpx.Request("GET", "http://127.0.0.1")).raise_for_status()


@pytest.mark.parametrize(("status", "hints"), [(429, 1), (500, 0)])
async def test_a_rate_limit_names_the_way_to_wait(cluster, status, hints):
    async def handler(ctx: Context):
        await ctx.step(respond, status)

    task = await death_of(cluster, handler)
    assert task.last_error.count(f"raise agentnode.{Overloaded.__name__}") == hints
    assert task.attempt == 2


@pytest.mark.slow
@pytest.mark.parametrize(
    ("code", "advice"),
    [("rate_limit_exceeded", "metered"), ("insufficient_quota", "billing")],
)
async def test_a_model_provider_has_its_own_advice(cluster, code, advice):
    import openai

    async def handler():
        response = httpx.Response(429, request=httpx.Request("POST", "http://127.0.0.1"))
        raise openai.RateLimitError("refused", response=response, body={"code": code})

    assert advice in (await death_of(cluster, handler)).last_error


async def test_deep_library_frames_do_not_displace_the_users(cluster):
    async def save():
        nested = object()
        for _ in range(100):
            nested = [nested]
        list(json.JSONEncoder().iterencode(nested))

    async def handler(ctx: Context):
        await asyncio.wait_for(ctx.step(save), 5)

    with capture_logs() as logs:
        error = (await death_of(cluster, handler)).last_error
    functions = [line.split()[-1] for line in error.splitlines() if line.startswith("  File")]
    assert functions == ["handler", "save", "default"]
    assert error in [one.get("error") for one in logs]


async def test_a_failed_workflow_shows_the_frames_of_its_task(cluster):
    agent = Agent()

    @agent.task(retry=Retry(1))
    async def charge() -> None:
        raise ValueError("card expired")

    @agent.workflow()
    def order():
        return charge.node()

    cluster.work(agent)
    with pytest.raises(WorkflowFailedError) as raised:
        await (await order.start()).result()
    assert "in charge" in raised.value.__notes__[0]


async def test_a_long_message_does_not_displace_the_frames(cluster):
    async def handler():
        raise ValueError("x" * 20_000)

    assert "in handler" in (await death_of(cluster, handler)).last_error


@pytest.mark.slow
async def test_crash_everywhere_samples_the_whole_run_and_shows_progress(capsys):
    agent, repeated = Agent(), []

    @agent.task()
    async def count(ctx: Context) -> None:
        for number in range(6):
            await ctx.step(fetch, number, key=f"step-{number}")

    async def scenario(cluster):
        cluster.work(agent)
        await (await count.submit()).result()
        await cluster.settle()
        repeated.extend(map(str, cluster.crashes))

    assert await crash_everywhere(scenario, sample=3, progress=True) == 3
    assert "crash point 3 of 3" in capsys.readouterr().err
    assert await crash_everywhere(scenario, sample=3, progress=False) == 3
    assert "crash point" not in capsys.readouterr().err
    assert repeated[:3] == repeated[3:]
    assert len(set(repeated)) == 3
    assert not any(f"step-{early}" in repeated[2] for early in range(4))
    with pytest.raises(ValueError, match="sample must be"):
        await crash_everywhere(scenario, sample=0)


async def test_a_long_message_does_not_displace_the_hint(cluster):
    async def handler():
        raise httpx.HTTPStatusError("x" * 20_000, request=None, response=httpx.Response(429))

    error = (await death_of(cluster, handler)).last_error
    assert "agentnode.Overloaded" in error
    assert "in handler" in error


async def test_a_decorator_does_not_hide_an_installed_application(cluster):
    def install(package, source, **names):
        names["__name__"] = package
        exec(compile(source, f"/site-packages/{package}.py", "exec"), names)
        return names["run"]

    handler = install("shop", "async def run(): json.loads('')", json=json)
    decorated = install("tracer", "async def run(): await handler()", handler=handler)
    assert "shop.py" in (await death_of(cluster, decorated)).last_error


async def test_a_failed_lookup_of_a_function_is_recorded_and_retried(cluster):
    agent, tools = Agent(), iter([None, abs])

    @agent.task()
    async def use_tool(ctx: Context) -> int:
        return await ctx.step(next(tools), -7)

    cluster.work(agent)
    handle = await use_tool.submit()
    assert await handle.result() == 7
    assert "NoneType:" in (await cluster.client.journal.read(handle.task_id))[0].stored_key
