"""`ctx.approve`: a decision applies to the content that the person saw, and to nothing else."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from datetime import date
from typing import Any

import pytest

from agentnode import Agent, ApprovalRejectedError, Context, TaskContext, WaitTimeoutError, hours
from coord.client import (
    Client,
    DeadlineError,
    FailedPreconditionError,
    InvalidArgumentError,
    NotFoundError,
    PermissionDeniedError,
    Rule,
    TaskFailedError,
    TaskState,
)
from coord.core.waits import queries
from coord.testing import LocalCluster, crash_everywhere
from tests.support.blobs import checked_state

agent = Agent()


@dataclass
class Refund:
    amount: int
    due: date


REFUND = Refund(40, date(2030, 1, 2))


async def verdict(ctx: Context, name: str, content: Any, **terms: Any) -> Any:
    try:
        return await ctx.approve(name, content, **terms)
    except ApprovalRejectedError as error:
        return f"{error.by}: {error.reason}"
    except WaitTimeoutError:
        return "expired"


@agent.task()
async def ask(ctx: Context, text: str, roles: tuple[str, ...] = (), ms: int | None = None) -> str:
    return await verdict(ctx, "send", text, roles=roles, timeout_ms=ms)


@agent.task()
async def ask_all(ctx: Context, texts: list[str]) -> list[str]:
    return await asyncio.gather(*[verdict(ctx, "send", one, timeout_ms=hours(1)) for one in texts])


@agent.task()
def refund(ctx: TaskContext) -> int:
    return ctx.approve("refund", {"lines": [REFUND]})["lines"][0].amount


@agent.task()
async def hedging(ctx: Context) -> int:
    return await ctx.call(refund.options(hedge_after_ms=1_000))


async def pending(cluster: LocalCluster) -> list[str]:
    await cluster.advance(15)
    checked_state(cluster)
    return sorted(one.summary for one in await cluster.client.tasks.approvals())


async def user(cluster: LocalCluster, name: str, *roles: str) -> Client:
    await cluster.client.auth.put_user(name, roles)
    return Client(token=(await cluster.client.auth.create_token(name)).text)


async def test_a_sync_handler_gets_its_content_and_the_first_decision_is_final(cluster):
    tasks, handle = cluster.client.tasks, await refund.submit()
    with pytest.raises(FailedPreconditionError, match="has not requested it"):
        await handle.decide("refund")
    with pytest.raises(DeadlineError):
        await handle.wait_for_approval("refund", timeout_ms=100)
    cluster.work(agent)
    request = await handle.wait_for_approval("refund")
    assert await tasks.approval_content(request) == {"lines": [{"amount": 40, "due": "2030-01-02"}]}
    await cluster.advance(days=3)
    assert "waiting for approval 'refund'" in (await tasks.explain(handle.task_id)).summary

    for _ in range(2):
        assert await handle.decide("refund", by="ann") == request.request_id
        assert await handle.result() == 40
    for approve, by in (False, "ann"), (True, "bob"):
        with pytest.raises(FailedPreconditionError, match="already approved by 'ann'"):
            await handle.decide("refund", approve, by=by)
    with pytest.raises(FailedPreconditionError, match="is completed"):
        await handle.wait_for_approval("refund")
    assert await pending(cluster) == []


async def test_an_uncaught_rejection_ends_the_task_and_survives_a_retry(cluster):
    cluster.work(agent)
    handle = await refund.submit()
    await handle.wait_for_approval("refund")
    await handle.decide("refund", False, by="ann", reason="too much")
    for _ in range(2):
        with pytest.raises(TaskFailedError, match="'refund' was rejected by ann: too much"):
            await handle.result()
        assert (await cluster.client.tasks.get(handle.task_id)).attempt == 1
        await cluster.client.tasks.retry(handle.task_id)


async def test_the_cluster_applies_the_deadline_even_without_a_worker(cluster):
    async with cluster.work(agent):
        early, late = [await ask.submit(text, ms=hours(1)) for text in "ab"]
        assert await (await ask.submit("c", ms=0)).result() == "expired"
        assert await pending(cluster) == ["a", "b"]
    request = await late.wait_for_approval("send")
    assert request.due_unix_ms - request.since_unix_ms == hours(1)
    await cluster.advance(minutes=59)
    await early.decide("send")
    await cluster.advance(minutes=1)
    assert await pending(cluster) == []
    with pytest.raises(FailedPreconditionError, match="timed out"):
        await late.decide("send")
    cluster.work(agent)
    assert [await early.result(), await late.result()] == ["a", "expired"]


@pytest.mark.slow
@pytest.mark.parametrize("sample", [6, pytest.param(None, marks=pytest.mark.long)])
async def test_concurrent_requests_get_their_own_decisions_through_any_crash(sample):
    async def scenario(cluster: LocalCluster) -> None:
        cluster.work(agent)
        handle = await ask_all.submit(["a", "b", "c"])
        await cluster.advance(60)
        assert await pending(cluster) == ["a", "b", "c"]
        with pytest.raises(InvalidArgumentError, match=r"\(pending: \d+, \d+, \d+\)"):
            await handle.decide("send")
        ids = {one.summary: one.request_id for one in await cluster.client.tasks.approvals()}
        await handle.decide("send", request_id=ids["c"])
        assert await pending(cluster) == ["a", "b"]
        await handle.decide("send", False, request_id=ids["a"], by="ann", reason="no")
        assert await handle.result() == ["ann: no", "expired", "c"]

    await crash_everywhere(scenario, sample=sample)


@pytest.mark.slow
async def test_a_list_continues_past_pages_without_a_pending_request(cluster, monkeypatch):
    monkeypatch.setattr(queries, "_EXAMINED", 3)
    cluster.work(agent)
    tasks, texts = cluster.client.tasks, [f"{at:02}" for at in range(20)]
    many, cancelled = await ask_all.map([texts, list("abcdefg")])
    await ask.submit("last")
    assert len(await pending(cluster)) == 28
    await cancelled.cancel()
    assert await pending(cluster) == [*texts, "last"]
    assert [one.summary for one in await tasks.approvals(limit=2)] == ["last", "19"]
    assert [one.summary for one in await tasks.approvals(type="ask")] == ["last"]
    for one in await tasks.approvals(many.task_id):
        await many.decide("send", request_id=one.request_id)
    assert await many.result() == texts
    await cluster.advance(days=30)
    assert await pending(cluster) == ["last"]


@pytest.mark.parametrize("restarts", [False, True])
async def test_a_stale_decision_does_not_answer_the_next_request(cluster, restarts):
    app = Agent()

    @app.task()
    async def insist(ctx: Context) -> None:
        while await verdict(ctx, "send", "same") != "same":
            if restarts:
                ctx.restart()

    cluster.work(app)
    handle = await insist.submit()
    for _ in range(3):
        seen = await handle.wait_for_approval("send")
        await handle.decide("send", False, request_id=seen.request_id)
        assert await pending(cluster) == ["same"]
        with pytest.raises(FailedPreconditionError):
            await handle.decide("send", request_id=seen.request_id)
    if restarts:
        with pytest.raises(FailedPreconditionError, match="discarded"):
            await cluster.client.tasks.approval_content(seen)
    await handle.decide("send", request_id=(await handle.wait_for_approval("send")).request_id)
    await handle.result()


async def test_a_cancelled_task_accepts_decisions_again_after_a_retry(cluster):
    async with cluster.work(agent):
        handle = await ask.submit("a", ms=hours(1))
        assert await pending(cluster) == ["a"]
    await handle.cancel()
    with pytest.raises(FailedPreconditionError, match="the task has finished"):
        await handle.decide("send")
    await cluster.client.tasks.retry(handle.task_id)
    await handle.decide("send")
    checked_state(cluster)
    await cluster.advance(hours=2)
    cluster.work(agent)
    assert await handle.result() == "a"


async def test_a_cancelled_call_withdraws_its_request_until_a_retry_waits_again(cluster):
    app, gate = Agent(), asyncio.Event()

    @app.task()
    async def impatient(ctx: Context) -> str:
        try:
            async with asyncio.timeout(20):
                return await ctx.approve("send", "a")
        finally:
            await gate.wait()

    cluster.work(app)
    handle = await impatient.submit()
    seen = await handle.wait_for_approval("send")
    await cluster.advance(20)
    assert await pending(cluster) == []
    with pytest.raises(FailedPreconditionError, match="no longer waits"):
        await handle.decide("send")
    gate.set()
    assert await handle.wait_for_approval("send") == seen
    await handle.decide("send")
    assert await handle.result() == "a"


async def test_only_a_user_with_a_role_gets_past_an_approval():
    async with LocalCluster(roles=["worker"]) as cluster:
        admin = cluster.client
        await admin.auth.put_role("finance", Rule.parse("read queue:default"))
        await admin.auth.put_role("other", Rule.parse("read queue:other"))
        cluster.work(agent)
        handle, plain = await ask.submit("a", ("finance",)), await ask.submit("b")
        task_id, request = handle.task_id, await handle.wait_for_approval("send")
        assert request.cannot_decide == "it requires the role finance"
        with pytest.raises(PermissionDeniedError, match="requires the role finance"):
            await handle.decide("send", by="ann")
        await handle.signal("send", {"approved": True})
        reserved = f"$approval:{request.request_id}:send"
        for name, signal_id in (reserved, ""), ("$approval:999:send", ""), ("x", reserved):
            with pytest.raises(InvalidArgumentError, match="coord task approve"):
                await handle.signal(name, {"approved": True}, signal_id=signal_id)
        assert await pending(cluster) == ["a", "b"]

        async with await user(cluster, "eve", "other") as eve:
            assert await eve.tasks.approvals() == []
            with pytest.raises(NotFoundError):
                await eve.tasks.decide(task_id, "send", approve=True)
        async with await user(cluster, "ann", "finance") as ann:
            assert [one.summary for one in await ann.tasks.approvals(decidable=True)] == ["a"]
            with pytest.raises(PermissionDeniedError, match="permission to submit"):
                await ann.tasks.decide(plain.task_id, "send", approve=True)
            await ann.tasks.decide(task_id, "send", approve=True, by="the boss")
        assert await handle.result() == "a"
        journal = await admin.journal.read(task_id)
        assert b'"by": "ann"' in journal[-1].outcome

        for after in len(journal) - 1, len(journal):
            with pytest.raises(PermissionDeniedError, match="fork after entry 0 to ask again"):
                await handle.fork(after=after)
        fork = await handle.fork(after=request.entry)
        assert await pending(cluster) == ["a", "b"]
        assert await fork.status() is TaskState.SUSPENDED
        async with await user(cluster, "cfo", "finance", "submitter") as cfo:
            copy = await cfo.tasks.fork(task_id, after=len(journal))
        assert await ask.handle(copy.task_id).result() == "a"


async def test_the_token_of_a_task_cannot_approve_that_task():
    app, tokens = Agent(), asyncio.Queue[str]()

    @app.task()
    async def eager(ctx: Context) -> None:
        tokens.put_nowait(await ctx.credential())
        async with asyncio.timeout(5):
            await ctx.approve("send", "a")

    async with LocalCluster(roles=["worker", "submitter"]) as cluster:
        cluster.work(app)
        handle = await eager.submit()
        await handle.wait_for_approval("send")
        async with Client(token=await tokens.get()) as own:
            with pytest.raises(PermissionDeniedError, match="own token"):
                await own.tasks.decide(handle.task_id, "send", approve=True)


@pytest.mark.slow
@pytest.mark.parametrize(
    "content", [None, b"\0\xff", "🌊" * 2_000, "x" * 1_500_000], ids=["none", "bytes", "8k", "blob"]
)
async def test_content_of_any_size_is_shown_and_returned_whole(cluster, content):
    app = Agent()

    @app.task()
    async def show(ctx: Context) -> bool:
        return await ctx.approve("a: b", content) == content

    cluster.work(app)
    handle = await show.submit()
    request = await handle.wait_for_approval("a: b")
    assert len(request.summary) <= 200
    assert await cluster.client.tasks.approval_content(request) == content
    await handle.decide("a: b")
    assert await handle.result()
    checked_state(cluster)


async def test_another_branch_cannot_change_what_is_approved(cluster):
    app = Agent()

    @app.task()
    async def shop(ctx: Context) -> list[str]:
        cart = ["tea"]
        approved = asyncio.ensure_future(ctx.approve("buy", cart))
        await ctx.sleep(1_000)
        cart.append("yacht")
        return await approved

    cluster.work(app)
    handle = await shop.submit()
    assert await pending(cluster) == ['["tea"]']
    await handle.decide("buy")
    assert await handle.result() == ["tea"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda ctx: ctx.approve("", 1), "name must not be empty"),
        (lambda ctx: ctx.approve("n" * 129, 1), "at most 128"),
        (lambda ctx: ctx.approve({"amount": 1}, "n"), "must be strings"),
        (lambda ctx: ctx.approve("n", object()), "cannot be stored"),
        (lambda ctx: ctx.approve("n", 1, roles=""), "roles must not be empty"),
        (lambda ctx: ctx.approve("n", 1, roles=["r"] * 17), "at most 16"),
        (lambda ctx: ctx.step(lambda: ctx.approve("n", 1), key="ask"), "outside the step"),
        (lambda ctx: ctx.approve("n", 1) and asyncio.sleep(0), "ctx.approve was never awaited"),
    ],
)
async def test_a_mistake_fails_the_task_without_asking(cluster, call, message):
    app = Agent()

    @app.task()
    async def wrong(ctx: Context) -> None:
        await call(ctx)

    cluster.work(app)
    with pytest.raises(TaskFailedError, match=message):
        await (await wrong.submit()).result()


async def test_a_hedged_task_cannot_ask(cluster):
    cluster.work(agent)
    with pytest.raises(TaskFailedError, match="remove hedge_after_ms"):
        await (await hedging.submit()).result()


async def test_a_paused_workflow_keeps_the_decision_of_its_task(cluster):
    cluster.work(agent)
    client, nodes = cluster.client, {"pay": {"queue": "default", "type": "refund"}}
    await client.workflows.start({"name": "pay", "nodes": nodes}, workflow_id="w")
    await cluster.advance(1)
    await client.workflows.pause("w")
    (request,) = await client.tasks.approvals()
    await client.tasks.decide(request.task_id, "refund", approve=True)
    assert await pending(cluster) == []
    await client.workflows.resume("w")
    await client.workflows.wait("w")
    assert await client.workflows.results("w", "pay") == [b"40"]


async def test_each_turn_of_a_mailbox_agent_asks_again_and_leaves_nothing_behind(cluster):
    app, seen, client = Agent(), [], cluster.client

    @app.mailbox("desk")
    async def desk(ctx: Context) -> None:
        seen.append(await verdict(ctx, "send", await ctx.receive()))
        ctx.restart()

    cluster.work(app)
    for approve in True, False, True:
        await client.mailboxes.send("desk/ann", "hi")
        assert await pending(cluster) == ["hi"]
        (request,) = await client.tasks.approvals()
        await client.tasks.decide(
            request.task_id,
            "send",
            approve=approve,
            request_id=request.request_id,
            by="bob",
            reason="no",
        )
    assert await pending(cluster) == []
    assert seen == ["hi", "bob: no", "hi"]
    assert [one.key for one in await client.journal.read(request.task_id)] == ["restart"]
