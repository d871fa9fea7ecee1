"""Every preview of a rerun, or of a retry from a step, says which paid steps it repeats."""

import asyncio
import copy
import json

import pytest

from agentnode import Agent, Context, Retry, current_context
from agentnode.replay.journal.marks import PAID, Marks
from coord.client import UnavailableError
from coord.client.history.history import History
from coord.client.tasks.paid_steps import find_paid_steps, paid_notice
from coord.client.tasks.parked import preview_lines
from coord.integrations.usage import charge_usage, set_price
from tests.support.dashboard import dashboard
from tests.support.pages import Shell


@pytest.fixture(autouse=True)
def price():
    set_price("previewed-model", input=1, output=1)


async def ask(dollars: int, model: str = "previewed-model") -> str:
    charge_usage(
        current_context(), None, {"input_tokens": dollars * 10**6, "output_tokens": 0}, model=model
    )
    return "not JSON"


async def review(model: str = "previewed-model") -> None:
    await ask(4, model)
    await ask(4)


async def edit() -> None:
    pass


async def dead_run(cluster, *, model="previewed-model"):
    """Return the ID of a dead task, and the numbers of its steps."""
    agent = Agent()

    @agent.task(retry=Retry(1))
    async def work(ctx: Context) -> None:
        await ctx.step(ask, 1)
        await ctx.step(ask, 2)
        await ctx.step(review, model)
        await ctx.step(edit)
        json.loads(await ctx.step(ask, 16))

    cluster.work(agent)
    task_id = (await work.submit()).task_id
    await cluster.advance(5)
    entries = await cluster.client.journal.read(task_id)
    return task_id, [one.number for one in entries if one.key.startswith(("ask", "review", "edit"))]


async def notice(cluster, task_id, number):
    return await paid_notice(
        cluster.client, await cluster.client.tasks.preview_retry(task_id, number)
    )


async def test_only_the_discarded_steps_that_have_paid_are_listed(cluster):
    task_id, (_, second, third, _, last) = await dead_run(cluster)
    assert await notice(cluster, task_id, second) == (
        f"3 paid steps run again, after costing $26.00: ask (entries {second}, {last}, $18.00),"
        f" review (entry {third}, $8.00)"
    )


async def test_a_step_that_was_discarded_before_counts_once(cluster):
    task_id, numbers = await dead_run(cluster)
    await cluster.client.tasks.retry(task_id, from_entry=numbers[-1])
    await cluster.advance(5)
    entries = await cluster.client.journal.read(task_id)
    again = max(one.number for one in entries if one.key.startswith("ask"))
    assert again > numbers[-1]
    expected = f"1 paid step runs again, after costing $16.00: ask (entry {again})"
    assert await notice(cluster, task_id, again) == expected


async def test_alike_runs_are_added_up(cluster):
    runs = [await dead_run(cluster) for _ in range(2)]
    changes = [await cluster.client.tasks.preview_retry(one, numbers[-1]) for one, numbers in runs]
    lines = preview_lines(changes, rerun=True, paid=await find_paid_steps(cluster.client, changes))
    assert lines[2:] == ["  2 paid steps run again, after costing $32.00: ask (entry 5)"]


async def test_calls_without_a_price_are_not_shown_as_free(cluster):
    task_id, numbers = await dead_run(cluster, model="home-made")
    assert "after costing $20.00 + 1 unpriced" in await notice(cluster, task_id, numbers[2])


async def test_a_stored_mark_names_a_paid_step_without_a_history(cluster):
    """Only the journals of the former default rules have that mark."""
    await cluster.client.history.configure(enabled=False)
    task_id, numbers = await dead_run(cluster)
    change = await cluster.client.tasks.preview_retry(task_id, numbers[-2])
    marks = {numbers[-1]: str(Marks(flags=PAID))}
    discards = [copy.replace(one, marks=marks.get(one.number, "")) for one in change.discards]
    expected = f"1 paid step runs again: ask (entry {numbers[-1]})"
    assert await paid_notice(cluster.client, copy.replace(change, discards=discards)) == expected


@pytest.mark.slow
async def test_a_busy_history_does_not_prevent_a_retry(cluster, monkeypatch):
    async def busy(*_, **__):
        raise UnavailableError("busy", "BUSY")

    task_id, numbers = await dead_run(cluster)
    monkeypatch.setattr(History, "model_calls", busy)
    command = f"coord task retry {task_id} --from {numbers[0]}"
    run = Shell(cluster.client.endpoints).run
    assert json.loads(await run(f"{command} --dry-run -o json"))["change"]["paid"] is None
    assert "their cost is unknown" in await run(command)


@pytest.mark.slow
async def test_each_preview_of_a_retry_has_the_cost():
    async with dashboard() as d:
        task_id, (*_, last) = await dead_run(d.cluster)
        run, command = Shell(d.cluster.client.endpoints).run, f"coord task retry {task_id} --from"
        texts = [
            await run(f"{command} {last} --dry-run"),
            await run(f"coord task explain {task_id}"),
            (await d.get("retry", id=task_id, entry=last)).text,
            (await d.get("task", id=task_id)).text,
        ]
        expected = f"1 paid step runs again, after costing $16.00: ask (entry {last})"
        assert [expected in one for one in texts] == [True] * 4
        (paid,) = json.loads(await run(f"{command} {last} --dry-run -o json"))["change"]["paid"]
        assert (paid["number"], paid["usd"]) == (last, 16)


@pytest.mark.slow
async def test_each_preview_of_a_rerun_has_the_steps_outside_a_lost_lock():
    agent = Agent()

    @agent.task()
    async def change(ctx: Context, name: str, dollars: int) -> None:
        async def locked() -> None:
            async with ctx.lock(name):
                await ctx.step(edit)
                await ctx.wait("go")
                await ctx.step(edit)

        async def unlocked() -> None:
            await ctx.sleep(500)
            await ctx.step(ask, dollars)

        await asyncio.gather(locked(), unlocked())

    async with dashboard() as d:
        client, run = d.cluster.client, Shell(d.cluster.client.endpoints).run
        d.cluster.work(agent)
        for dollars in (1, 2):
            handle = await change.submit("repo", dollars)
            await d.cluster.advance(5)
            await handle.cancel()
            async with client.locks.lock("repo"):
                pass
            await client.tasks.retry(handle.task_id)
            await handle.signal("go")
            await d.cluster.advance(5)
        texts = [
            await run(f"coord task resolve {handle.task_id} --rerun --dry-run"),
            await run(f"coord task explain {handle.task_id}"),
            (await d.get("resolve", id=handle.task_id)).text,
        ]
        assert ["again, after costing $2.00: ask (entry" in one for one in texts] == [True] * 3
        command = "coord task resolve --all --dry-run"
        for text in await run(f"{command} --rerun"), (await d.get("resolve")).text:
            assert "in total, 2 paid steps run again, after costing $3.00" in text
        shown = json.loads(await run(f"{command} --rerun -o json"))["tasks"]
        assert [[step["usd"] for step in one["paid"]] for one in shown] == [[1], [2]]
        assert "paid" not in await run(f"{command} --keep")
