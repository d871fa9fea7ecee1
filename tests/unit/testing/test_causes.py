"""The same event is treated alike whatever its words are, even if they are coord's own."""

import asyncio
import contextlib
import itertools
import re

import pytest

from agentnode import Agent, Context, Operation
from coord.cli.causes import find_cause
from coord.client import TaskSpec, TaskState
from coord.common.released_messages import CHANGED, NOT_REPEATED, SKIPPED_DECISION, UNDECLARED
from tests.support.deployments import checked_cluster

calls: list[int] = []


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        yield running


def reporting_agent():
    errors = []

    def report(op: Operation):
        try:
            yield
        except Exception as error:
            errors.extend([type(error)] * (op.kind == "attempt"))
            raise

    agent = Agent(middleware=[report])

    @agent.task(name="crawl")
    async def crawl(ctx: Context) -> None:
        await ctx.step(asyncio.sleep, 600)

    return agent, crawl, errors


@pytest.mark.parametrize("reason", ["no progress for two hours", "no progress for 500 ms"])
async def test_a_cancellation_is_no_timeout(cluster, reason):
    agent, crawl, errors = reporting_agent()
    cluster.work(agent)
    task_id = (await crawl.submit()).task_id
    await cluster.advance(1)
    await cluster.client.tasks.cancel(task_id, reason)
    await cluster.advance(1)
    assert errors == []
    assert (await cluster.client.tasks.get(task_id)).error_cause == "REPORTED"


async def test_a_cancellation_after_a_timeout_is_no_second_timeout(cluster):
    agent, crawl, errors = reporting_agent()
    cluster.work(agent)
    task_id = (await crawl.options(progress_timeout_ms=60_000).submit()).task_id
    await cluster.advance(90)
    task = await cluster.client.tasks.get(task_id)
    assert (task.state, task.error_cause) == (TaskState.CLAIMED, "NO_PROGRESS")
    await cluster.client.tasks.cancel(task_id)
    await cluster.advance(1)
    assert errors == [TimeoutError]


@pytest.mark.parametrize("error", ["total time-out of the job", "total time-out of 5 ms is over"])
async def test_a_reported_error_is_no_timeout(cluster, error):
    tasks = cluster.client.tasks
    task_id = (await tasks.submit("q")).task_id
    await tasks.fail((await tasks.claim(["q"]))[0], error, retryable=False)
    assert (await tasks.explain(task_id)).reasons == ("FINISHED", "PERMANENT_ERROR")


@pytest.mark.parametrize(
    ("reason", "given", "cause"),
    [
        (CHANGED + "x", {}, "OTHER"),
        (CHANGED + "x", {"rejected_by": "code"}, "CHANGED_CODE"),
        (CHANGED + "x", {"rejected_by": "code", "cause": "OF_A_LATER_RELEASE"}, "CHANGED_CODE"),
        (CHANGED + "x", {"rejected_by": "code", "cause": "PAYLOAD"}, "PAYLOAD"),
        ("any words", {"rejected_by": "code", "cause": "LOST_LOCK"}, "LOST_LOCK"),
    ],
)
async def test_the_cause_of_a_release_overrides_its_reason(cluster, reason, given, cause):
    tasks = cluster.client.tasks
    task_id = (await tasks.submit("q")).task_id
    await tasks.release((await tasks.claim(["q"]))[0], reason=reason, **given)
    task = await tasks.get(task_id)
    assert (task.return_cause, bool(task.parked)) == (cause, bool(given))


@pytest.mark.parametrize("key", ["charge", f"a. {SKIPPED_DECISION}", NOT_REPEATED])
async def test_a_name_does_not_select_the_advice(cluster, key):
    def release(cents):
        agent = Agent()

        async def charge(amount: int) -> None:
            pass

        @agent.task(name="pay")
        async def pay(ctx: Context) -> None:
            await ctx.step(charge, cents, key=key)
            await ctx.wait("go")

        return agent, pay

    agent, pay = release(1)
    workers, handle = cluster.work(agent), await pay.submit()
    await cluster.advance(60)
    await workers.stop()
    cluster.work(release(2)[0])
    await handle.signal("go")
    await cluster.advance(60)
    assert (await cluster.client.tasks.preview_resolve(handle.task_id)).cause == "CHANGED_CODE"
    why = await cluster.client.tasks.explain(handle.task_id)
    assert "it resumes after a rollback, or with `coord task resolve" in why.summary


async def test_an_unknown_outcome_is_not_blamed_on_the_code(cluster):
    agent, client = Agent(), cluster.client
    calls.clear()

    async def check() -> None:
        calls.append(1)
        if len(calls) == 1:
            raise ConnectionError

    @agent.task(name="session")
    async def session(ctx: Context) -> None:
        for number in itertools.count():
            with contextlib.suppress(ConnectionError):
                await ctx.once(check, key=f"turn-{number}")
                break

    cluster.work(agent)
    handle = await session.submit()
    await cluster.advance(60)
    task, why = await client.tasks.get(handle.task_id), await client.tasks.explain(handle.task_id)
    assert task.return_cause == "UNKNOWN_OUTCOME"
    assert task.parked.startswith(CHANGED)  # or older clients could not resolve it
    advice = (await find_cause(client, task)).json["advice"]
    said = " ".join([why.summary, advice, *[one.unblocks_when for one in why.blocked_by]])
    assert not re.findall(r"replay differs|roll ?back|deploy|the code|earlier code", said, re.I)
    await client.tasks.resolve(handle.task_id, keep=True)
    await handle.result()
    assert len(calls) == 2


async def test_a_deploy_does_not_resume_what_an_operator_has_paused(cluster):
    schedules = cluster.client.schedules
    await schedules.put("s", "@daily", task=TaskSpec("q"))
    await schedules.pause("s", UNDECLARED + "2, so I have paused it")
    await schedules.put("s", "@hourly", task=TaskSpec("q"))
    found = await schedules.get("s")
    assert (found.paused, found.retired_by) == (True, "")


async def test_an_error_does_not_select_the_lead(cluster):
    tasks = cluster.client.tasks
    first, second = [(await tasks.submit("q", concurrency_key="k")).task_id for _ in "ab"]
    (held,) = await tasks.claim(["q"])
    assert (await tasks.explain(second)).lead.task_id == first
    await tasks.fail(held, "its child t9 cannot start: use --repeat-effects", retryable=False)
    assert not any((await tasks.explain(first)).lead)


async def test_a_purged_task_keeps_the_cause_of_its_timeout(cluster):
    tasks = cluster.client.tasks
    task_id = (await tasks.submit("q", total_timeout_ms=1_000, retention_ms=1_000)).task_id
    await cluster.advance(120)
    assert await tasks.list() == []
    (task,) = await tasks.wait([task_id])
    assert task.error_cause == "TOTAL_TIMEOUT"
