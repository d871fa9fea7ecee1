"""A strict replay makes exactly the recorded calls, or parks before it does anything new."""

import asyncio
import enum
import functools
from dataclasses import dataclass

import pydantic
import pytest

from agentnode import ApprovalRejectedError, hours
from coord.client.diagnosis.stalls import with_stall
from tests.support.strict import act, charge, check, slowly, world, write


async def post(ctx, prompt):
    draft = await ctx.step(write, prompt)
    await ctx.step(check, draft, key="moderation")
    await ctx.wait("go")
    return await ctx.once(act, "publish", draft, key="publish")


def blocking_post(ctx, prompt):
    draft = ctx.step(write, prompt)
    ctx.step(check, draft, key="moderation")
    ctx.wait("go")
    return ctx.once(act, "publish", draft, key="publish")


async def calls(ctx, *names):
    """Make the named calls in order."""
    for name, _, argument in (one.partition(" ") for one in names):
        if name == "wait":
            await ctx.wait(argument or "go")
        elif name == "sleep":
            await ctx.sleep(hours(int(argument)))
        elif name == "once":
            await ctx.once(act, argument, key=argument)
        elif name == "send":
            await ctx.send("inbox", argument)
        elif name == "board":
            await ctx.board.named("b").set("k", argument)
        else:
            await ctx.step({"write": write, "check": check}[name], argument)


@pytest.mark.slow
@pytest.mark.parametrize("handler", [post, blocking_post])
async def test_an_old_verdict_never_passes_a_new_draft(app, handler):
    await app.deploy(handler, "brief")
    await app.deploy(handler, "edgy")
    await app.signal()
    assert "step 'write' has another value for its argument 'prompt' than in entry 1" in (
        await app.parked()
    )
    await app.deploy(handler, "brief")
    assert await app.result() == "publish write brief"
    assert world.ledger == ["write brief", "check write brief", "publish write brief"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("new", "reason"),
    [
        (["check b", "write a", "send c", "board d"], "comes next, but step 'write' of entry 1"),
        (["write a", "send c", "board d"], "step 'check' of entry 2 was skipped"),
        (["write a", "write z", "check b", "send c", "board d"], "step 'write' is new"),
        (["write a", "check b", "send z", "board d"], "step 'send' has other data"),
        (["write a", "check b", "send c", "board z"], "has other data than in entry 4"),
        (["write a", "check b", "send c", "board d", "once z"], "in place of wait 'go'"),
    ],
)
async def test_any_other_sequence_parks_until_a_rollback(app, new, reason):
    old = ["write a", "check b", "send c", "board d"]
    await app.deploy(calls, *old, "wait")
    await app.deploy(calls, *new, "wait")
    await app.signal()
    assert reason in await app.parked()
    await app.deploy(calls, *old, "wait", "write later")
    await app.result()
    assert world.ledger == ["write a", "check b", "write later"]


async def test_a_result_does_not_skip_a_record(app):
    await app.deploy(calls, "write a", "wait")
    await app.deploy(calls, "write a")
    await app.signal()
    assert "the handler ends, but wait 'go' of entry 3 was skipped" in await app.parked()


async def test_a_sleep_has_its_duration_as_data(app):
    await app.deploy(calls, "sleep 1", "once pay")
    await app.deploy(calls, "sleep 24", "once pay", seconds=7_200)
    assert "wait 'sleep' has another duration" in await app.parked()
    assert world.ledger == []


async def test_a_key_does_not_hide_the_amount_that_was_paid(app):
    async def payout(ctx, fee):
        await ctx.once(act, "paid", 100 - fee, key="pay")
        await ctx.wait("go")
        await ctx.once(act, "booked", 100 - fee, key="book")

    await app.deploy(payout, 3)
    await app.deploy(payout, 9)
    await app.signal()
    assert "effect 'pay' has another value for its argument" in await app.parked()
    assert world.ledger == ["paid 97"]


async def test_a_lambda_does_not_get_the_outcome_of_another_item(app):
    async def settle(ctx, partners, key):
        for who in partners:
            await ctx.step(lambda: act("owed", who), key=key)  # noqa: B023
        await ctx.wait("go")

    await app.deploy(settle, ["ann", "bob"], None)
    assert "the lambda at test_strict_edits.py" in await app.parked()
    assert world.ledger == []
    await app.deploy(settle, ["ann", "bob"], "owed")
    await app.deploy(settle, ["cy", "bob"], "owed")
    await app.signal()
    assert "another value for the captured variable 'who'" in await app.parked()


@dataclass
class Writer:
    model: str
    secret: pydantic.SecretStr
    lock: asyncio.Lock

    def draft(self) -> str:
        return act("draft", self.model)


async def test_a_bound_object_counts_without_its_secrets_and_clients(app):
    async def article(ctx, model, secret):
        await ctx.step(Writer(model, pydantic.SecretStr(secret), asyncio.Lock()).draft)
        await ctx.wait("go")

    await app.deploy(article, "small", "old")
    await app.deploy(article, "large", "old")
    await app.signal()
    assert "another value for the attribute 'model' of its object" in await app.parked()
    await app.deploy(article, "small", "rotated")
    await app.result()


async def test_a_body_may_change_and_a_key_keeps_a_former_name(app):
    def compose(prompt: str) -> str:
        return act("compose")

    async def renamed(ctx):
        draft = await ctx.step(compose, "a", key="write")
        await ctx.wait("go")
        return draft

    await app.deploy(calls, "write a", "wait")
    await app.deploy(renamed)
    await app.signal()
    assert await app.result() == "write a"


async def test_a_limit_does_not_skip_a_rejection(app):
    async def refund(ctx, limit):
        if limit < 700:
            try:
                await ctx.approve("refund", 700)
            except ApprovalRejectedError:
                return
        await ctx.once(act, "paid", key="refund")

    await app.deploy(refund, 500)
    await app.deploy(refund, 1_000)
    await app.tasks.decide(app.task.task_id, "refund", approve=False)
    await app.cluster.advance(60)
    assert "--keep never skips a decision" in await app.parked()
    await app.resolve(keep=True)
    assert await app.parked()
    assert world.ledger == []


async def test_a_limit_does_not_skip_a_child(app):
    async def refund(ctx, limit):
        if limit < 700:
            await ctx.call(app.child, "review")
            await ctx.wait("go")
        await ctx.once(act, "paid", key="refund")

    await app.deploy(refund, 500)
    await app.deploy(refund, 1_000)
    await app.signal()
    await app.resolve(keep=True)
    assert "step 'child child' of entry 1" in await app.parked()
    assert world.ledger == ["review"]


async def test_a_retry_after_a_new_setting_does_not_repeat_a_child(app):
    async def handle(ctx, model):
        await ctx.call(app.child, "refund", model)
        await ctx.step(act, "crm")

    world.outages["crm"] = 3
    await app.deploy(handle, "small")
    await app.deploy(handle, "large")
    await app.retry()
    assert "another value for its argument 'setting'" in await app.parked()
    assert world.ledger == ["refund"]


async def test_a_setting_does_not_give_a_lost_charge_a_new_key(app):
    async def pay(ctx, patience):
        return await ctx.step(charge, patience)

    world.outages["charge"] = 3
    await app.deploy(pay, 5)
    await app.deploy(pay, 30)
    await app.retry()
    assert "step 'charge' has another value" in await app.parked()
    await app.resolve(keep=True)
    assert await app.result() == "charged"
    assert world.ledger == ["charge"]


async def test_a_fix_may_change_a_step_that_has_failed(app):
    world.outages["write"] = 3
    await app.deploy(calls, "check a", "write b")
    await app.deploy(calls, "check a", "write fixed")
    await app.retry()
    await app.result()
    assert world.ledger == ["check a", "write fixed"]


def quoting(field):
    quote = pydantic.create_model("Quote", price=(int, ...), **{field: (int, 0)})

    def offer():
        return {"price": 100, "discount": 20}

    offer.__annotations__["return"] = quote
    return offer


@pytest.mark.parametrize("in_child", [False, True])
async def test_a_renamed_field_parks(app, in_child):
    async def sell(ctx, field):
        found = await (ctx.call(app.quote) if in_child else ctx.step(quoting(field)))
        await ctx.wait("go")
        return found.price - getattr(found, field)

    build = app.build

    def with_child(body, field):
        agent = build(body, field)
        app.quote = agent.task()(quoting(field))
        return agent

    app.build = with_child
    await app.deploy(sell, "discount")
    await app.deploy(sell, "discount_cents")
    await app.signal()
    assert "would drop the field 'discount'" in await app.parked()
    await app.deploy(sell, "discount")
    assert await app.result() == 80


async def test_the_calls_inside_an_unfinished_step_are_binding(app):
    async def outer(ctx, key):
        async def book():
            await ctx.once(act, "pay", key=key())
            await asyncio.sleep(100)

        await ctx.step(book)

    await app.deploy(outer, functools.partial(str, "old"), seconds=5)
    app.workers.kill()
    await app.cluster.advance(1)
    app.workers.kill()
    await app.deploy(calls, "write a", seconds=200)
    assert "in place of step 'book'" in await app.parked()
    assert world.ledger == ["pay"]


KEY = ["old"]


async def test_an_edit_inside_an_unfinished_step_does_not_repeat_its_effect(app):
    async def outer(ctx):
        async def book():
            await ctx.once(act, "pay", key=KEY[0])
            act("book")

        await ctx.step(book)

    KEY[0], world.outages["book"] = "old", 3
    await app.deploy(outer)
    KEY[0] = "new"
    await app.retry()
    assert "effect 'new' is new, and comes in place of effect 'old'" in await app.parked()
    await app.resolve(keep=True)
    await app.result()
    assert world.ledger == ["pay", "book"]


async def test_a_patch_serves_old_and_new_runs(app):
    async def patched(ctx):
        if await ctx.patched("check"):
            await ctx.step(check, "first")
        await calls(ctx, "write a", "wait")
        return await ctx.patched("later")

    await app.deploy(calls, "write a", "wait")
    await app.deploy(patched)
    await app.signal()
    assert await app.result() is True
    app.task = await app.work.submit()
    await app.signal()
    assert world.ledger == ["write a", "check first", "write a"]


# ---- operators


async def test_keep_covers_the_later_calls_of_a_changed_loop(app):
    async def loop(ctx, prompt):
        drafts = [await ctx.step(write, f"{prompt} {at}") for at in range(3)]
        await ctx.wait("go")
        await ctx.wait("end")
        return [*drafts, await ctx.step(write, prompt)]

    await app.deploy(loop, "old")
    await app.deploy(loop, "new")
    await app.signal()
    await app.resolve(keep=True)
    await app.signal("end")
    assert await app.result() == ["write old 0", "write old 1", "write old 2", "write new"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("new", "added"),
    [(["check z", "write a", "once b"], ["check z"]), (["once b"], []), (["write a"], [])],
)
async def test_keep_accepts_an_inserted_or_a_removed_call(app, new, added):
    await app.deploy(calls, "write a", "once b", "wait")
    await app.deploy(calls, *new, "wait", "wait end")
    await app.signal()
    await app.resolve(keep=True)
    await app.signal("end")
    await app.result()
    assert world.ledger == ["write a", "b", *added]


async def test_a_rerun_discards_steps_and_decisions_but_no_effect(app):
    await app.deploy(calls, "write a", "once b", "check c", "wait")
    await app.deploy(calls, "write z", "once b", "check c", "wait", "once end")
    await app.signal()
    await app.resolve(rerun=True)
    assert world.ledger == ["write a", "b", "check c", "write z", "check c"]
    await app.deploy(calls, "write z", "check c", "wait", "once end")
    await app.signal()
    assert "effect 'b' of entry 2 was skipped" in await app.parked()
    await app.deploy(calls, "write z", "once b", "check c", "wait", "once end")
    await app.result()
    assert world.ledger[5:] == ["end"]


async def test_a_fork_continues_from_an_entry(app):
    await app.deploy(post, "brief")
    await app.signal()
    fork = await app.tasks.fork(app.task.task_id, after=1)
    await app.cluster.advance(10)
    await app.tasks.signal(fork.task_id, "go")
    await app.cluster.advance(10)
    assert (await app.tasks.get(fork.task_id)).state.name == "COMPLETED"
    assert world.ledger[3:] == ["check write brief", "publish write brief"]


# ---- the format of the journal


@pytest.mark.slow
async def test_the_format_is_recognized_although_the_claim_shows_no_call(app):
    async def keyed(ctx, prompt):
        await ctx.step(write, prompt, key="draft")
        await ctx.wait("go")

    await app.deploy(keyed, "old")
    for number in range(150):  # they displace the calls from the entries that come with a claim
        await app.task.signal(f"other-{number % 3}")
    await app.deploy(keyed, "new")
    await app.signal()
    assert "another value for its argument 'prompt'" in await app.parked()
    assert world.ledger == ["write old"]


@pytest.mark.parametrize("first", ["write a", "once a", "sleep 1", "charge"])
async def test_a_worker_with_a_lower_journal_format_never_gets_a_strict_run(
    app, first, monkeypatch
):
    async def one_call(ctx):
        await (ctx.step(charge) if first == "charge" else calls(ctx, first))
        raise OSError

    world.outages["charge"] = 1
    await app.deploy(one_call, attempts=1)
    await app.workers.stop()
    await (app.cluster.advance(hours=2) if first == "sleep 1" else app.retry())
    monkeypatch.setattr("coord.client.tasks.claims.JOURNAL_FORMAT", 6)
    assert not await app.tasks.claim(["default"], wait_ms=1_000)
    assert "journal_format 7 or more" in (await app.tasks.explain(app.task.task_id)).summary


async def test_a_busy_branch_does_not_keep_a_changed_run_from_parking(app, monkeypatch):
    monkeypatch.setattr("agentnode.replay.strict.rules.parking._MAX_STALLS", 1)

    async def with_heartbeat(ctx, prompt):
        async def beat():
            while True:
                await slowly("beat", 5)

        beating = asyncio.create_task(beat())
        try:
            await asyncio.gather(ctx.step(write, prompt), ctx.step(slowly, "b", 1))
            await ctx.wait("go")
        finally:
            beating.cancel()

    await app.deploy(with_heartbeat, "old")
    await app.deploy(with_heartbeat, "new")
    await app.signal()
    await app.cluster.advance(minutes=4)
    assert "step 'write'" in await app.parked()
    assert [one for one in world.ledger if one != "beat"] == ["write old", "b"]


async def test_a_changed_run_parks_instead_of_dying_before_its_records(app):
    async def pay(ctx, limit):
        if limit < 700:
            raise ValueError("too much")
        await asyncio.gather(ctx.once(act, "paid", key="card"), ctx.wait("go"))

    await app.deploy(pay, 1_000)
    await app.deploy(pay, 500)
    await app.signal()
    assert "raises ValueError: too much, but the run had continued" in await app.parked()


async def crawl(ctx, concurrency, last_step_s=0):
    permits = asyncio.Semaphore(concurrency)

    async def one(what, seconds):
        async with permits:
            return await ctx.step(slowly, what, seconds)

    found = await asyncio.gather(one("a", 2), one("b", 1))
    await ctx.wait("go")
    if last_step_s:
        await ctx.step(asyncio.sleep, last_step_s)
    return found


async def test_a_stall_is_explained_until_a_replay_gets_past_it(app):
    async def explained():
        task_id = app.task.task_id
        return await with_stall(app.cluster.client, task_id, await app.tasks.explain(task_id))

    await app.deploy(crawl, 2)
    await app.deploy(crawl, 1)
    await app.task.signal("go")
    await app.cluster.advance(5)
    assert "REPLAY_STALLED" not in (await explained()).reasons
    for seconds in 6, 10:  # while the task waits for its next replay, and during that
        await app.cluster.advance(seconds)
        why = await explained()
        assert "replay is stalled: it has not reached step 'slowly' of entry" in why.summary
        assert "allows less concurrency, roll back" in why.summary
        assert "stall 1;" in why.summary
    assert why.state.name == "CLAIMED"
    await app.deploy(crawl, 2, 600)
    why = await explained()
    assert (why.state.name, "REPLAY_STALLED" in why.reasons) == ("CLAIMED", False)
    await app.cluster.advance(600)
    assert await app.result() == ["a", "b"]


async def test_less_concurrency_parks_until_an_operator_allows_another_order(app, monkeypatch):
    monkeypatch.setattr("agentnode.replay.strict.rules.parking._MAX_STALLS", 1)
    await app.deploy(crawl, 2)
    await app.deploy(crawl, 1)
    await app.signal()
    assert "allows less concurrency" in await app.parked()
    await app.resolve(keep=True)
    assert await app.result() == ["a", "b"]
    assert world.ledger == ["b", "a"]


async def test_the_value_of_an_enum_member_is_data(app):
    async def ask(ctx, name):
        await ctx.step(write, enum.Enum("Model", {"SMALL": name}).SMALL)
        await ctx.wait("go")

    await app.deploy(ask, "small")
    await app.deploy(ask, "mini")
    await app.signal()
    assert "another value for its argument 'prompt'" in await app.parked()
