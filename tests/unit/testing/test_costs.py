"""Each model call is recorded once, whatever happens to its run."""

from __future__ import annotations

import asyncio
import json
from contextlib import closing
from functools import partial
from unittest.mock import AsyncMock

import pytest

from agentnode import Agent, Context, days, hours
from coord.cli.exits import CommandError
from coord.client import Charges, Client, InvalidArgumentError, PermissionDeniedError
from coord.integrations.usage import charge_usage, set_price
from coord.node.history.costs import CostFilter, find_calls
from coord.node.history.pages import PageReader, Wanted
from coord.node.history.store import Store
from coord.testing import LocalCluster, crash_everywhere
from tests.support.dashboard import dashboard
from tests.support.deployments import checked_cluster
from tests.support.pages import Shell
from tests.support.spans import Recorder
from tests.unit.node.history.test_history_copies import read

USAGE = {"input_tokens": 600, "output_tokens": 100, "cache_read_tokens": 50}
ACME = {"tenant": "acme"}
set_price("cent", input=10, output=40)
set_price("dime", input=100, output=400)
agent = Agent(queue="llm")


async def ask(ctx: Context, model: str = "cent", times: int = 1, fails: bool = False) -> None:
    async def call() -> None:
        await asyncio.sleep(0.25)
        for _ in range(times):
            charge_usage(ctx, None, USAGE, model=model)
        if fails and ctx.attempt == 1:
            raise ValueError("the reply is not JSON")

    await ctx.step(call)


@agent.task()
async def leaf(ctx: Context, model: str = "cent", times: int = 1) -> None:
    await ask(ctx, model, times)


@agent.workflow()
def flow(model: str):
    return leaf.node(model)


@agent.task(labels=ACME)
async def parent(ctx: Context) -> None:
    await ask(ctx)
    await ctx.call(flow, "cent")
    await ctx.wait("end")


@agent.task()
async def flaky(ctx: Context) -> None:
    await ask(ctx)
    await ctx.sleep(hours(1))
    await ask(ctx, fails=True)


@agent.task()
async def outside(ctx: Context) -> None:
    for _ in range(3):
        charge_usage(ctx, None, USAGE, model="cent")
        await ctx.sleep(hours(1))


@agent.task()
async def absurd(ctx: Context) -> None:
    async def call() -> None:
        charge_usage(ctx, None, {"input_tokens": "many"}, model="é\ud800" * 999, latency_ms=1.5)
        charge_usage(ctx, None, {"input_tokens": 10**30, "output_tokens": -1}, model="cent")

    await ctx.step(call)


@agent.task()
async def long_step(ctx: Context) -> None:
    async def call() -> None:
        try:
            charge_usage(ctx, None, USAGE, model="cent")
            await asyncio.sleep(20)
        finally:
            charge_usage(ctx, None, USAGE, model="cent")

    await ctx.step(call)


@agent.task()
async def advised(ctx: Context) -> None:
    advice = {**USAGE, "type": "advisor_message", "model": "dime"}
    iterations = [{**USAGE, "type": "compaction"}, advice, {**USAGE, "type": "message"}]
    charge_usage(ctx, None, {"model": "cent", "usage": {**USAGE, "iterations": iterations}})


@agent.task()
async def fell_back(ctx: Context) -> None:
    """The response names the first model, as a stream does."""
    iterations = [
        {**USAGE, "type": "compaction"},
        {**USAGE, "type": "message", "model": "dime"},
        {**USAGE, "type": "fallback_message", "model": "cent"},
    ]
    charge_usage(ctx, None, {"model": "dime", "usage": {**USAGE, "iterations": iterations}})


@agent.mailbox("chat")
async def chat(ctx: Context) -> None:
    message = await ctx.receive_message()
    await ask(ctx)
    charge_usage(ctx, None, USAGE, model="cent")
    await ctx.call(leaf)
    await ctx.reply(message, "ok")
    ctx.restart()


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        running.work(agent)
        yield running


async def run(task, *args) -> str:
    handle = await task.submit(*args)
    await handle.result()
    return handle.task_id


async def spent(client: Client, by: str = "", **filters) -> dict[str, float]:
    groups = (await client.history.cost(by=by, **filters)).groups
    return {key: cost.usd for key, cost in groups.items()}


async def report(client: Client, queue: str, *numbers: list[int], **fields) -> None:
    await client.tasks.submit(queue, b"")
    (task,) = await client.tasks.claim([queue])
    for some in numbers:
        calls = [{"number": number, "nano_usd": 10**9, **fields} for number in some]
        await client.limits.charge(task, Charges({}, {}, calls))


async def test_a_failed_step_counts_and_a_replay_or_a_fork_does_not(cluster) -> None:
    client, task_id = cluster.client, await run(flaky)
    calls = await client.history.model_calls(task_id)
    assert [(call.usd, call.latency_ms // 10) for call in calls] == [(0.01, 25)] * 3
    entries = await client.journal.read(task_id)
    steps = {(one.fencing_token, one.key.removesuffix(" (failed)")) for one in entries}
    assert {(call.fencing_token, call.step) for call in calls} <= steps
    fork = await client.tasks.fork(task_id, after=1)
    await cluster.advance(days=1)
    assert await spent(client, "run") == {task_id: 0.03, fork.task_id: 0.02}
    assert len(await client.history.attempts(task_id)) == 3


async def test_an_unfinished_run_counts_with_its_descendants(cluster) -> None:
    client, root = cluster.client, (await parent.submit()).task_id
    other = await run(leaf)
    await cluster.advance(seconds=5)
    assert list((await spent(client, "run")).items()) == [(root, 0.02), (other, 0.01)]
    assert await spent(client, "label:tenant") == {"acme": 0.02, "": 0.01}
    assert await spent(client, "type", run_id=root) == {"parent": 0.01, "leaf": 0.01}
    assert len(await client.history.model_calls(root)) == 1
    assert len(await client.history.model_calls(root, descendants=True)) == 2


@pytest.mark.slow
async def test_every_turn_of_a_mailbox_agent_counts(cluster) -> None:
    for _ in range(2):
        await asyncio.gather(*[cluster.client.mailboxes.request("chat/ann", n) for n in range(5)])
        await cluster.advance(days=1)
    assert await spent(cluster.client, "label:mailbox") == {"chat/ann": 0.3}
    (task_id,) = await spent(cluster.client, "run")
    await cluster.advance(days=6)
    await cluster.client.mailboxes.request("chat/ann", "hi")
    found = await cluster.client.history.cost(run_id=task_id)
    assert [gap.reason for gap in found.gaps] == ["expired"]


async def test_calls_outside_steps_count_once_for_each_attempt(cluster) -> None:
    assert await spent(cluster.client, run_id=await run(outside)) == {"": 0.03}


@pytest.mark.slow
async def test_more_calls_than_fit_a_report_or_a_page(cluster) -> None:
    history, task_id = cluster.client.history, await run(leaf, "cent", 1_150)
    assert (await history.cost()).total.calls == len(await history.model_calls(task_id)) == 1_150
    assert len(await history.model_calls(task_id, limit=7)) == 7
    assert (await history.cost(max_calls=10)).truncated


async def test_repeated_and_overtaken_reports_count_once(cluster) -> None:
    await report(cluster.client, "q", [1, 2], [1], [1, 2, 3], [3])
    assert await spent(cluster.client) == {"": 3}
    with pytest.raises(InvalidArgumentError, match=r"charges\.calls"):
        await report(cluster.client, "q", [1], input_tokens=2**63)


async def test_an_advisor_has_its_own_price(cluster) -> None:
    await run(advised)
    assert await spent(cluster.client, "model") == {"dime": 0.1, "cent": 0.02}


async def test_each_attempt_of_a_fallback_has_its_own_price(cluster) -> None:
    await run(fell_back)
    assert await spent(cluster.client, "model") == {"dime": 0.2, "cent": 0.01}


async def test_absurd_usage_does_not_fail_the_task(cluster) -> None:
    total = (await cluster.client.history.cost(run_id=await run(absurd))).total
    assert (total.calls, total.unpriced_calls) == (2, 1)


@pytest.mark.slow
async def test_a_recorded_step_is_counted_after_any_crash() -> None:
    async def scenario(cluster) -> None:
        cluster.work(agent)
        assert await spent(cluster.client, run_id=await run(leaf)) == {"": 0.01}

    await crash_everywhere(scenario)


async def test_a_call_counts_if_its_worker_is_killed_later_in_the_step() -> None:
    async with checked_cluster() as cluster:
        workers, handle = cluster.work(agent), await long_step.submit()
        await cluster.advance(seconds=0.1)
        workers.kill()
        await handle.result()
        assert await spent(cluster.client) == {"": 0.03}


async def test_a_call_that_ends_its_step_needs_no_report_of_its_own(cluster, monkeypatch) -> None:
    monkeypatch.setattr(type(cluster.client.limits), "charge", charge := AsyncMock())
    assert await spent(cluster.client, run_id=await run(flaky)) == {"": 0.03}
    charge.assert_not_called()


async def test_a_call_counts_after_its_task_is_cancelled(cluster) -> None:
    handle = await long_step.submit()
    await cluster.advance(seconds=1)
    await handle.cancel()
    await cluster.advance(seconds=30)
    assert await spent(cluster.client) == {"": 0.02}


async def test_a_deploy_neither_repeats_nor_reprices_a_call() -> None:
    def release(price: int):
        app = Agent()
        set_price("changing", input=10 * price, output=40 * price)

        @app.task()
        async def talk(ctx: Context) -> None:
            await ask(ctx, "changing")
            await ctx.wait("go")
            for _ in range(price):
                await ask(ctx, "changing")

        return app, talk

    async with checked_cluster() as cluster:
        app, talk = release(1)
        async with cluster.work(app):
            handle = await talk.submit()
            await cluster.advance(seconds=1)
        cluster.work(release(2)[0])
        await handle.signal("go")
        await handle.result()
        calls = await cluster.client.history.model_calls(handle.task_id)
        assert [call.usd for call in calls] == [0.01, 0.02, 0.02]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "left"),
    [
        ("coord erase --label tenant=acme --yes --wait", {"": 0.01}),
        ("coord history erase TASK", {"acme": 0.02}),
        ("coord history erase --queue llm", {}),
    ],
)
async def test_erased_calls_no_longer_count(cluster, command, left) -> None:
    await parent.submit()
    task_id = await run(leaf)
    await cluster.advance(seconds=5)
    await Shell(cluster.client.endpoints).run(command.replace("TASK", task_id))
    assert await spent(cluster.client, "label:tenant") == left
    assert (await cluster.client.history.cost()).total.usd == sum(left.values())


async def test_calls_are_erased_even_if_the_end_of_their_run_was_not_recorded(cluster) -> None:
    handle = await parent.submit()
    await cluster.advance(seconds=5)
    await cluster.client.history.set_queue("llm", enabled=False)
    await handle.signal("end")
    await cluster.advance(days=2)
    assert (await cluster.client.history.cost()).excluded_queues == ("llm",)
    await Shell(cluster.client.endpoints).run("coord erase --label tenant=acme --yes --wait")
    assert await spent(cluster.client) == {}


async def test_periods_and_gaps_of_the_history(cluster) -> None:
    history, start_ms = cluster.client.history, int(cluster.now.timestamp() * 1_000)
    cost = partial(history.cost, use_totals=False)
    for enabled in True, False, True:
        await history.configure(enabled=enabled)
        await run(leaf)
        assert (await history.cost()).enabled is enabled
        await cluster.advance(days=1)
    found = await cost(interval_ms=days(1))
    assert (len(found.intervals), [gap.reason for gap in found.gaps]) == (2, ["disabled"])
    found = await cost(until_unix_ms=start_ms + hours(1))
    assert (found.total.calls, found.gaps) == (1, ())
    await cluster.advance(days=5)
    found = await cost(since_unix_ms=start_ms)
    assert (found.total.calls, found.gaps[0].reason) == (1, "expired")


async def test_a_reader_sees_only_its_queues() -> None:
    async with LocalCluster(roles=["worker"]) as cluster:
        admin = cluster.client
        for queue in "own", "other":
            await report(admin, queue, [1])
        await admin.auth.put_role("narrow", ["read queue:own"])
        await admin.auth.put_user("eve", ["narrow"])
        async with Client(token=(await admin.auth.create_token("eve")).text) as eve:
            assert await spent(eve, "queue") == {"own": 1}
            assert (await eve.history.cost()).restricted
            (hidden,) = await spent(admin, "task", queue="other")
            assert await eve.history.model_calls(hidden) == []
            with pytest.raises(PermissionDeniedError):
                await eve.history.cost(queue="other")
        assert not (await admin.history.cost()).restricted


async def test_calls_are_copied_between_histories(cluster) -> None:
    await run(leaf.options(labels=ACME))
    copy = partial(read, wanted=Wanted(0, 2**62, 2**62), reader=PageReader())
    page = await cluster._server.history.read(copy)
    wanted = CostFilter("", "llm", tuple(ACME.items()), 0, 2**62, "", "", False, lambda *_: True)
    with closing(Store(None)) as store:
        store.merge(page.records)
        assert len(find_calls(store, wanted, 10, 2**62)[0]) == 1


async def test_the_span_of_a_call(cluster, monkeypatch) -> None:
    recorder = Recorder(monkeypatch)
    await run(leaf)
    (span,) = [one for one in recorder.spans if one.name == "chat cent"]
    assert dict(span.attributes) == {
        "gen_ai.operation.name": "chat",
        "gen_ai.request.model": "cent",
        "gen_ai.response.model": "cent",
        "gen_ai.usage.input_tokens": 600,
        "gen_ai.usage.output_tokens": 100,
        "gen_ai.usage.cache_read.input_tokens": 50,
        "coord.cost.usd": 0.01,
    }


async def test_the_command_and_the_page() -> None:
    async with dashboard() as user:
        assert "No matching model calls" in (await user.get("cost")).response.text
        user.cluster.work(agent)
        task_id = await run(leaf.options(labels={"tenant": "CN=bob, O=corp"}))
        await run(leaf, "<b>\x1b[2J")
        shell = Shell(user.cluster.client.endpoints)
        printed = await shell.run("coord cost --since 7d")
        assert ("$0.0100 + 1 unpriced" in printed, "\x1b" in printed) == (True, False)
        groups = json.loads(await shell.run("coord cost -o json"))["groups"]
        assert [one["usd"] for one in groups] == [0.01, None]
        late = json.loads(await shell.run("coord cost -o json --price '<b>\x1b[2J=100,200,20'"))
        assert [one["usd"] for one in (*late["groups"], late["total"])] == [0.076, 0.01, 0.086]
        assert late["total"]["unpriced_calls"] == 0

        page = await user.get("cost")
        assert ("unpriced" in page.texts("td"), page.all("b")) == (True, [])
        (link,) = (await user.get("cost", key="tenant")).all("tbody")[0].all("a")
        assert (await user.get(link.attrs["href"])).texts("td")[:2] == [task_id, "$0.0100"]
        await user.get("cost", by="colour", status=400)


@pytest.mark.parametrize(
    ("options", "error"),
    [
        *((f"--price {one}", "must be MODEL=INPUT") for one in ("m", "m=1", "m=1,-1", "m=1,nan")),
        ("--price m=1,2 --by queue", "needs --by model"),
        ("--price typo=1,2", "no tokens in this report"),
    ],
)
async def test_a_price_that_cannot_apply_is_refused(cluster, options: str, error: str) -> None:
    with pytest.raises(CommandError, match=error):
        await Shell(cluster.client.endpoints).run(f"coord cost {options}")


@pytest.mark.long
async def test_a_thousand_runs_across_a_leader_change(cluster) -> None:
    handles = [await flaky.submit() for _ in range(1_000)]
    await cluster.lose_leader()
    for handle in handles:
        await handle.result()
    assert await spent(cluster.client, "run") == {one.task_id: 0.03 for one in handles}
