"""What an operator sees of runs, and of steps that `ctx.retrying` tries again."""

import asyncio
import itertools
import json
from datetime import UTC, datetime, timedelta

import pytest
import time_machine

from agentnode import Agent, Context, Retry, days
from coord.client import NotFoundError
from coord.testing import StuckTestError, crash_everywhere, explore
from tests.support.dashboard import dashboard
from tests.support.edited_files import EditedApp
from tests.support.offline import replayed, verdicts
from tests.support.pages import Shell

APP = """
async def ship() -> str:
    if outside("down"):
        raise ConnectionError("the carrier is down")
    return act("ship")

@agent.task(retention_ms=hours(1))
async def work(ctx: Context) -> str:
    await ctx.step(ask, "brief")
    try:
        with ctx.retrying(Retry(3, backoff_initial_ms=hours(1), backoff_multiplier_permille=1000)):
            shipped = await ctx.step(ship)
    except ConnectionError:
        await ctx.once(pay, "refund", key="refund")
        raise
    await ctx.wait("go")
    return shipped
"""
ERROR = "ConnectionError: the carrier is down"


async def started(cluster, folder):
    app = EditedApp(cluster, folder)
    app.outside["down"] = True
    await app.start(APP)
    return app, app.task.task_id, Shell(cluster.client.endpoints).run


@pytest.mark.slow
async def test_a_step_in_its_backoff(tmp_path):
    async with dashboard() as d:
        cluster = d.cluster
        app, task_id, run = await started(cluster, tmp_path)
        await cluster.advance(minutes=80)
        shown = json.loads(await run(f"coord task explain {task_id} -o json"))
        (retry,) = shown["retrying"]
        assert (retry["step"], retry["failed_tries"], retry["last_error"]) == ("ship", 2, ERROR)
        due = datetime.fromtimestamp(retry["next_try_unix_ms"] / 1_000, UTC)
        line = f"'ship' gets try 3 at {due:%Y-%m-%d %H:%M:%SZ}; try 2 failed with {ERROR}"
        assert "is retrying a step" in shown["summary"]
        with time_machine.travel(due + timedelta(seconds=1), tick=False):
            said = " ".join((await run(f"coord task explain {task_id}")).split())
        assert "'ship' is running try 3, or waiting to start it; try 2 failed" in said
        with time_machine.travel(due - timedelta(seconds=1), tick=False):
            assert line in await run(f"coord task explain {task_id}")
            page = await d.get("task", id=task_id)
        assert (await run(f"coord task journal {task_id}")).count(" retried ") == 2
        assert line in page.text
        assert page.texts(".tree .name")[1:] == ["ask", "ship try 1 failed", "ship try 2 failed"]
        assert "stops at step 'ship'" in await replayed(cluster.client, app.agent, task_id)
        assert await verdicts(cluster.client, app.agent) == {"continue": 1}

        app.outside.clear()
        await cluster.advance(hours=2)
        shipped = (await cluster.client.journal.read(task_id))[-1]
        assert abs(shipped.written_unix_ms - retry["next_try_unix_ms"]) < 2_000
        assert "retrying" not in await run(f"coord task explain {task_id}")


@pytest.mark.slow
async def test_a_final_failure_leads_to_a_retry_from_its_step(tmp_path):
    async with dashboard() as d:
        cluster = d.cluster
        app, task_id, run = await started(cluster, tmp_path)
        await cluster.advance(hours=3)
        shown = json.loads(await run(f"coord task explain {task_id} -o json"))
        (command,) = shown["first_failure"]["commands"]
        assert command.endswith(f"--from {shown['first_failure']['failed_entry']}")
        assert "has acted on this failure" in shown["advice"]
        assert (await d.get("task", id=task_id)).link("Retry from ship…")
        assert "fails as the run did" in await replayed(cluster.client, app.agent, task_id)

        app.outside.clear()
        assert "(refund) is not undone" in await run(f"{command} --yes")
        await app.signal()
        assert await app.result() == "did ship"
        fork = await app.task.fork(after=1)
        await fork.signal("go")
        assert await fork.result() == "did ship"
        assert app.ledger == ["ask brief", "pay refund", "ship", "ship"]

        await cluster.advance(days=2)
        with pytest.raises(NotFoundError):
            await cluster.client.tasks.get(task_id)
        for one in task_id, fork.task_id:
            assert "returns the recorded result" in await replayed(cluster.client, app.agent, one)
        await app.deploy('"brief"', '"kind"')
        assert "argument 'prompt'" in await replayed(cluster.client, app.agent, task_id)


failures = []


async def echo(number: int) -> int:
    return number


async def flaky(number: int) -> None:
    if failures:
        raise failures.pop()


def scenario_of(increment):
    async def scenario(cluster):
        agent, numbers = Agent(), itertools.count(0, increment)
        failures[:] = [ConnectionError()]

        @agent.task()
        async def work(ctx: Context) -> None:
            await ctx.step(echo, next(numbers))
            with ctx.retrying(Retry(3, backoff_initial_ms=1_000)):
                await ctx.step(flaky, 1)

        cluster.work(agent)
        await (await work.submit()).result()

    return scenario


@pytest.mark.slow
async def test_a_step_that_is_retried_survives_every_crash():
    assert await crash_everywhere(scenario_of(0)) > 1


@pytest.mark.slow
@pytest.mark.parametrize("search", [explore, crash_everywhere])
def test_a_search_says_why_a_handler_that_varies_is_parked(search, monkeypatch):
    monkeypatch.setattr("coord.testing.virtual_time._ENDLESS_MS", days(3))
    with pytest.raises((AssertionError, StuckTestError), match=r"parked: .*another value for its"):
        asyncio.run(search(scenario_of(1)))
