"""`coord task explain` reaches the cause, and gives only advice that can work."""

import json
import re
from contextlib import suppress

import pytest
from structlog.testing import capture_logs

from agentnode import Agent, Context, Retry, UnfinishedSideEffectError
from agentnode.handler.commands import CommandFailedError
from coord.client import Budget, TaskState
from coord.client.diagnosis.unserved import unserved_runs
from coord.core.base.sentences import time_left_text
from coord.testing import LocalCluster
from coord.testing.cluster import _WORKER
from tests.support.pages import Shell
from tests.support.releases import Site


@pytest.fixture
async def cluster():
    async with LocalCluster() as running:
        yield running


@pytest.fixture
def site(cluster):
    site = Site(cluster, pins=True)
    with site.keeper.patch:
        yield site


async def coord(cluster, command):
    return await Shell(cluster.client.endpoints).run(command)


async def explain(cluster, task_id):
    return await coord(cluster, f"coord task explain {task_id}")


@pytest.mark.parametrize("cause", ["budget of limit tokens", "is paused"])
async def test_explain_follows_a_request_to_its_agent(cluster, cause):
    agent = Agent()

    @agent.mailbox("reviewer", limits={"tokens": 10})
    async def reviewer(ctx: Context) -> None:
        await ctx.reply(await ctx.receive_message(), "fine")

    @agent.task()
    async def coder(ctx: Context) -> None:
        for patch in "first", "second":
            await ctx.request("reviewer/a", patch, timeout_ms=3_600_000)

    await cluster.client.limits.set("tokens", budget=Budget(10))
    cluster.work(agent)
    handle = await coder.submit()
    await cluster.advance(10)
    instance = (await cluster.client.tasks.search(type="reviewer")).tasks[0].task_id
    if cause == "is paused":
        await cluster.client.tasks.pause(instance)
    said = await explain(cluster, handle.task_id)
    assert f"agent {instance} of mailbox 'reviewer/a' owes it a reply" in said
    assert cause in said.partition("held up by")[2]


async def test_the_advice_for_an_agent_that_has_continued_gets_the_reply(cluster):
    agent, broken = Agent(), {"bad"}

    @agent.mailbox("reviewer", retry=Retry(1))
    async def reviewer(ctx: Context, seen: int = 0) -> None:
        message = await ctx.receive_message(returns=str)
        await ctx.once(str.upper, message.value, key="comment")
        assert message.value not in broken
        await ctx.reply(message, "fine")
        ctx.restart(seen + 1)

    @agent.task(retry=Retry(1))
    async def coder(ctx: Context, patch: str) -> str:
        return await ctx.request("reviewer/a", patch, timeout_ms=3_600_000)

    cluster.work(agent)
    handle = await coder.submit("bad")
    await cluster.advance(10)
    await coder.submit("good")
    await cluster.advance(10)
    broken.clear()
    for _ in "redrive", "retry":
        said = (await explain(cluster, handle.task_id)).partition("what to do")[2]
        await coord(cluster, re.findall(r"'(coord .*?)'", " ".join(said.split()))[0])
        await cluster.advance(10)
    assert await handle.result() == "fine"
    (old,) = await cluster.client.tasks.list(states=[TaskState.DEAD])
    for _ in "dead", "cancelled":
        assert "no dead letters left" in await explain(cluster, old.task_id)
        assert await cluster.client.tasks.retry(old.task_id) is TaskState.CANCELLED


async def test_a_rejected_push_shows_gits_error_and_how_to_repeat_the_clone(cluster):
    agent = Agent()

    def push() -> None:
        raise CommandFailedError(1, "git push", "", "error: failed to push\nhint: See the note.")

    @agent.task(retry=Retry(1))
    async def coder(ctx: Context) -> None:
        await ctx.once(push, key="push", repeatable=True)

    cluster.work(agent)
    handle = await coder.submit()
    await cluster.advance(10)
    said = " ".join((await explain(cluster, handle.task_id)).split())
    assert "exited with code 1: error: failed to push" in said
    assert f"retry {handle.task_id} with --from" in said


async def choose(cluster, task_id, condition):
    """Run the commands of the choice that begins with these words."""
    advice = (await explain(cluster, task_id)).partition("what to do")[2]
    [line] = [one for one in advice.splitlines() if one.strip().startswith(condition)]
    for command in re.findall(r"'(coord .*?)'", line):
        await coord(cluster, command + " --yes" * ("resolve" in command or "--from" in command))
    await cluster.advance(10)
    return advice


def shipping(
    ledger, country, *, attempts=1, repeatable=False, catches=False, key="ship", fails=False
):
    agent = Agent()

    def record(line: str) -> None:
        with ledger.open("a") as file:
            print(line, file=file)

    def ship(country: str) -> None:
        if country == "UK":
            raise ValueError("unknown country")
        record(country)

    @agent.task(retry=Retry(attempts))
    async def order(ctx: Context) -> str:
        await ctx.step(record, "packed")
        with suppress(*[UnfinishedSideEffectError] * catches):
            await ctx.once(ship, country, key=key, repeatable=repeatable)
        assert not fails
        return "done"

    return agent, order


async def test_the_advice_corrects_an_effect_that_was_not_repeatable(site, tmp_path):
    cluster, ledger = site.cluster, tmp_path / "ledger"
    agent, order = shipping(ledger, "UK")
    await site.deploy(agent)
    task_id = (await order.submit()).task_id
    await site.wait()
    await site.deploy(shipping(ledger, "GB")[0])
    await choose(cluster, task_id, "if you have fixed")
    await site.deploy(shipping(ledger, "GB", repeatable=True)[0])
    advice = await choose(cluster, task_id, "if the effect has not happened")
    assert "--rerun" not in advice, "a rerun would only park it again"
    await choose(cluster, task_id, "run ")
    assert await site.outcome(task_id) == "done"
    assert ledger.read_text().split() == ["packed", "GB"]


@pytest.mark.parametrize("has_happened", [True, False])
async def test_the_choices_after_an_unfinished_effect(site, tmp_path, has_happened):
    cluster, ledger = site.cluster, tmp_path / "ledger"
    agent, order = shipping(ledger, "UK", attempts=2)
    await site.deploy(agent)
    task_id = (await order.submit()).task_id
    await site.wait()
    fix = shipping(ledger, "UK", catches=True) if has_happened else None
    await site.deploy((fix or shipping(ledger, "GB", repeatable=True))[0])
    advice = await choose(cluster, task_id, "if it has," if has_happened else "if it has not,")
    assert "--from" not in advice
    if not has_happened:
        await choose(cluster, task_id, "run ")
    assert await site.outcome(task_id) == "done"
    assert ledger.read_text().split() == ["packed", *["GB"] * (not has_happened)]


@pytest.mark.parametrize(("first", "second"), [("FR", "FR"), ("FR", "GB"), ("UK", "GB")])
async def test_a_rerun_runs_an_effect_again_under_another_key(site, tmp_path, first, second):
    ledger = tmp_path / "ledger"
    agent, order = shipping(ledger, first, fails=True)
    await site.deploy(agent)
    task_id = (await order.submit()).task_id
    await site.wait()
    await site.deploy(shipping(ledger, second, key="ship-again")[0])
    await choose(site.cluster, task_id, "if you have fixed")
    await choose(site.cluster, task_id, "if the changed calls must run again")
    assert await site.outcome(task_id) == "done"
    assert ledger.read_text().split() == ["packed", *[first] * (first != "UK"), second]


async def test_a_pinned_run_repeats_a_step_with_its_fix(site):
    def research(reply):
        agent = Agent()

        def ask() -> str:
            return reply

        @agent.task(retry=Retry(1))
        async def parse(ctx: Context) -> int:
            return json.loads(await ctx.step(ask))

        return agent, parse

    agent, parse = research("Sure!")
    await site.deploy(agent)
    task_id = (await parse.submit()).task_id
    await site.wait()
    await site.deploy(research("42")[0])
    said = await explain(site.cluster, task_id)
    command = re.search(r"if it was, '(.*?)' .*add --latest", said)[1]
    await coord(site.cluster, f"{command} --latest --yes")
    await site.wait()
    assert await site.outcome(task_id) == 42


async def test_the_advice_never_discards_a_random_value(cluster):
    agent, keys, broken = Agent(), [], [True]

    @agent.task()
    async def charge(key: str) -> None:
        keys.append(key)

    @agent.task(retry=Retry(1))
    async def order(ctx: Context) -> None:
        await ctx.step(str.upper, "quote")
        handle = await ctx.start(charge, str(await ctx.uuid()))
        assert not broken
        await handle.result()

    cluster.work(agent)
    handle = await order.submit()
    await cluster.advance(10)
    broken.clear()
    await choose(cluster, handle.task_id, "if it was,")
    await handle.result()
    assert len(keys) == 1


def shop():
    agent = Agent()

    @agent.task()
    async def reply(ctx: Context) -> None:
        await ctx.wait("go")

    @agent.task()
    async def tidy() -> None:
        pass

    @agent.task(retry=Retry(1), clean_up_after_ms=0)
    async def fail(ctx: Context) -> None:
        await ctx.on_exit(tidy)
        raise RuntimeError("boom")

    return agent, reply, fail


async def test_a_worker_warns_once_the_last_worker_with_pins_has_left(cluster):
    site, client = Site(cluster, pins=True), cluster.client
    release = await site.deploy(shop()[0])
    task_id = await site.start()
    with capture_logs() as logs:
        cluster.work(shop()[0])
        await cluster.advance(5)
        assert "--pin-releases" not in str(logs)
        await site.workers.stop()
        await cluster.advance(120)
    [found] = await unserved_runs(client)
    assert found == (release, "default", task_id)
    assert sum(found.message in one["event"] for one in logs) == 1
    await coord(cluster, found.advice.split("`")[1])
    assert not await unserved_runs(client)
    assert await site.go(task_id) is None


async def test_a_worker_that_is_limited_to_its_queue_warns_without_a_denied_read():
    async with LocalCluster(roles=["worker"]) as cluster:
        site, auth = Site(cluster, pins=True), cluster.client.auth
        await site.deploy(shop()[0])
        task_id = await site.start()
        await site.workers.stop()
        await auth.put_role("narrow", ["read,work queue:default"])
        await auth.put_user(_WORKER, ["narrow"])
        with capture_logs() as logs:
            cluster.work(shop()[0])
            await cluster.advance(120)
        assert f"such as {task_id}" in str(logs)
        records = (await auth.audit()).records
        denied = {one.action for one in records if one.outcome == "PERMISSION_DENIED"}
        assert denied <= {"coord.v1.Topics/Get"}  # of the check for renames


async def test_no_fix_is_offered_for_a_run_that_was_cleaned_up(cluster):
    agent, _, fail = shop()
    await Site(cluster, pins=True).deploy(agent)
    handle = await fail.submit()
    await cluster.advance(10)
    said = await explain(cluster, handle.task_id)
    assert "pinned" in said
    assert "submit a new task" in said
    assert "a fix" not in said


async def test_the_summary_of_a_backoff_has_no_traceback(cluster):
    tasks = cluster.client.tasks
    agent, _, fail = shop()
    cluster.work(agent)
    handle = await fail.options(retry=Retry(9)).submit()
    await cluster.advance(5)
    assert "failed (RuntimeError: boom)" in (await tasks.explain(handle.task_id)).summary


async def test_a_paused_holder_of_a_key_is_called_paused(cluster):
    agent, reply, _ = shop()
    cluster.work(agent)
    ordered = reply.options(concurrency_key="k", concurrency_strategy="ordered")
    first, second = await ordered.submit(), await ordered.submit()
    await cluster.advance(5)
    await cluster.client.tasks.pause(first.task_id)
    assert f"{first.task_id}, which is paused" in await explain(cluster, second.task_id)


def test_the_time_left_for_a_retry_is_never_rounded_up():
    assert [*map(time_left_text, [999, 2_599, 14_900, 179_000])] == [
        "999 ms",
        "2.5 s",
        "14 s",
        "2 min",
    ]
