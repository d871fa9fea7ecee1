"""Middleware: what it sees, what it provides, and what its failures do."""

import asyncio
import re
import sqlite3
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass

import pytest
from structlog.testing import capture_logs

from agentnode import (
    Agent,
    Context,
    PermanentError,
    Retry,
    UnfinishedSideEffectError,
    current_context,
    hours,
    seconds,
)
from coord.client import TaskFailedError
from coord.testing import crash_everywhere
from tests.support.cross_products import sampled
from tests.support.middleware import Recorder
from tests.support.observers import Ledger
from tests.support.pages import Page

both_forms = pytest.mark.parametrize("form", ["coroutine", "thread"])
TIMEOUTS = {
    "attempt_timeout_ms": "attempt timed out after 5000 ms",
    "progress_timeout_ms": "no progress for 5000 ms",
    "total_timeout_ms": "total timeout of 5000 ms exceeded",
}
resource: ContextVar[str] = ContextVar("resource")


def shop(form, *middleware):
    """Return an agent, a task that makes every kind of call, and the functions that have run."""
    agent, ran = Agent(middleware=middleware), Ledger()

    def look():
        ran.append("look")
        raise LookupError("no coupon")

    def price():
        ran.append("price")
        return 7

    def pay():
        ran.append("pay")

    async def coroutine(ctx: Context) -> int:
        with suppress(Exception):
            await ctx.step(look)
        try:
            amount = await ctx.step(price)
            await ctx.once(pay, key="pay")
        except Exception:
            return -1
        await ctx.sleep(hours(1))
        return amount

    def thread(ctx: Context) -> int:
        with suppress(Exception):
            ctx.step(look)
        try:
            amount = ctx.step(price)
            ctx.once(pay, key="pay")
        except Exception:
            return -1
        ctx.sleep(hours(1))
        return amount

    return agent, agent.task(name="buy")(thread if form == "thread" else coroutine), ran


async def test_the_guide(cluster, tmp_path, monkeypatch, caplog):
    monkeypatch.chdir(tmp_path)
    sections = "Report errors", "Carry request context", "Provide dependencies"
    guide = Page("guides/middleware.md", *sections).module()
    guide.request_id.set("r-7")
    handle = await guide.order.submit("tea")
    guide.request_id.set("")
    cluster.work(guide.agent)
    await cluster.settle()
    with closing(sqlite3.connect("shop.db")) as db:
        db.execute("CREATE TABLE orders (request PRIMARY KEY, item)")
        await handle.result()
        assert db.execute("SELECT * FROM orders").fetchall() == [("r-7", "tea")]
    assert caplog.messages == [f"step save failed in task {handle.task_id}"]


@both_forms
async def test_it_tells_a_replay_from_a_first_run(cluster, form):
    agent, buy, _ = shop(form, seen := Recorder())
    handle = await buy.submit()
    cluster.work(agent)
    assert await handle.result() == 7
    assert seen.ended == [
        "submit buy ok",
        *("step look failed", "step price ok", "effect pay ok", "attempt buy interrupted"),
        *("step look replay failed", "step price replay ok", "effect pay replay ok"),
        "attempt buy replay ok",
    ]
    assert seen.errors == [("step", "LookupError('no coupon')")]


async def test_each_turn_of_an_agent_begins_with_a_first_run(cluster):
    agent = Agent(middleware=[seen := Recorder()])

    @agent.mailbox("desk")
    async def desk(ctx: Context) -> None:
        await ctx.receive()
        ctx.restart()

    cluster.work(agent)
    for _ in range(2):
        await cluster.client.mailboxes.send("desk", 1)
        await cluster.advance(hours=1)
    ends = [one.removeprefix("attempt desk ") for one in seen.ended]
    assert ends == ["ok", "interrupted", "replay ok", "interrupted"]


@pytest.mark.slow
@sampled(both_forms, pytest.mark.parametrize("event", ["drain", "cancel", *TIMEOUTS]))
async def test_of_all_interruptions_only_a_timeout_is_an_error(cluster, form, event):
    closed = []

    async def connect(op):
        if op.kind == "attempt":
            try:
                yield
            finally:
                await asyncio.sleep(0.01)
                closed.append(op.name)

    agent = Agent(middleware=[seen := Recorder(), connect])
    await cluster.client.limits.set("api", slots=1)

    async def coroutine(ctx: Context) -> None:
        await ctx.step(asyncio.sleep, 1_000)

    def thread(ctx: Context) -> None:
        def stall():
            with ctx.limit("api"), ctx.limit("api"):
                pass

        ctx.step(stall)

    options = {event: seconds(5)} if event in TIMEOUTS else {}
    task = agent.task(retry=Retry(1), **options)(thread if form == "thread" else coroutine)
    workers, handle = cluster.work(agent), await task.submit()
    await cluster.advance(1)
    if not options:
        await (workers.stop() if event == "drain" else handle.cancel())
    await cluster.advance(10)
    until_s = time.monotonic() + 60
    while len(seen.ended) < 3 and time.monotonic() < until_s:
        await cluster.advance(0.01)  # virtual time does not wait for an abandoned thread
    assert seen.errors == [("attempt", repr(TimeoutError(TIMEOUTS[one]))) for one in options]
    assert (closed, len(seen.ended)) == ([form], 3)


async def test_parking_is_not_an_error(cluster):
    seen = Recorder()

    def release(amount):
        agent = Agent(middleware=[seen])

        @agent.task()
        async def refund(ctx: Context) -> None:
            await ctx.once(str, await ctx.step(abs, amount), key="pay")
            await ctx.sleep(hours(1))

        return agent, refund

    agent, refund = release(1)
    async with cluster.work(agent):
        handle = await refund.submit()
        await cluster.advance(1)
    cluster.work(release(2)[0])
    await cluster.advance(minutes=61)
    assert "PARKED" in repr(await cluster.client.tasks.explain(handle.task_id))
    assert (seen.ended[-1], seen.errors) == ("attempt refund replay interrupted", [])


async def test_an_error_is_new_once_for_each_middleware(cluster):
    everywhere, attempts = Recorder(), Recorder()

    def only_attempts(op):
        if op.kind == "attempt":
            yield from attempts(op)

    agent = Agent(middleware=[everywhere, only_attempts])

    @agent.task(retry=Retry(2))
    async def parse(ctx: Context) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(ctx.step(lambda: ctx.step(int, "x"), key="outer"))

    cluster.work(agent)
    with pytest.raises(TaskFailedError):
        await (await parse.submit()).result()
    assert [kind for kind, _ in everywhere.errors] == ["step"] * 2
    assert [kind for kind, _ in attempts.errors] == ["attempt"] * 2


@pytest.mark.slow
@sampled(
    both_forms,
    pytest.mark.parametrize("when", ["before", "after", "twice"]),
    pytest.mark.parametrize("where", ["buy", "price", "pay", "replayed pay"]),
)
async def test_its_failure_fails_the_attempt_and_repeats_no_effect(cluster, form, where, when):
    def flaky(op):
        name = "replayed " * (op.replay and op.kind != "attempt") + op.name
        if (name, op.attempt) == (where, 1):
            for _ in range(["before", "after", "twice"].index(when)):
                yield
            raise OSError("down")

    agent, buy, ran = shop(form, seen := Recorder(), flaky)
    cluster.work(agent)
    handle = await buy.submit()
    assert await handle.result() == 7
    assert (await cluster.client.tasks.get(handle.task_id)).attempt == 2
    assert ran.count("pay") == 1
    assert ran.count("price") == 1 + (where == "price" and when != "before")
    (reported,) = [error for _, error in seen.errors if "coupon" not in error]
    assert ("yielded twice" if when == "twice" else "down") in reported


async def test_a_step_cannot_record_the_failure_of_nested_middleware(cluster):
    def flaky(op):
        if (op.name, op.attempt) == ("abs", 1):
            raise OSError("down")
        yield

    agent = Agent(middleware=[flaky])

    @agent.task()
    async def work(ctx: Context) -> str:
        async def outer():
            return str(await asyncio.gather(ctx.step(abs, -1), return_exceptions=True))

        return await ctx.step(outer)

    cluster.work(agent)
    assert await (await work.submit()).result() == "[1]"


@pytest.mark.parametrize("repeatable", [False, True])
async def test_an_effect_cannot_record_the_failure_of_nested_middleware(cluster, repeatable):
    def flaky(op):
        yield
        if (op.name, op.attempt) == ("abs", 1):
            raise OSError("down")

    agent = Agent(middleware=[flaky])

    @agent.task()
    async def work(ctx: Context) -> list[str]:
        async def outer():
            await asyncio.sleep(1)
            return str(await asyncio.gather(ctx.step(abs, -1), return_exceptions=True))

        nested, unrelated = await asyncio.gather(
            ctx.once(outer, key="outer", repeatable=repeatable),
            ctx.once(asyncio.sleep, 2, "paid", key="pay"),
            return_exceptions=True,
        )
        return ["unknown" if isinstance(nested, UnfinishedSideEffectError) else nested, unrelated]

    cluster.work(agent)
    assert await (await work.submit()).result() == ["[1]" if repeatable else "unknown", "paid"]


@dataclass(frozen=True)
class FrozenError(Exception):
    code: int


@pytest.mark.parametrize("kind", [StopIteration, FrozenError])
async def test_unusual_exceptions_pass_through_unchanged(cluster, kind):
    def fail():
        raise kind(7)

    agent = Agent(middleware=[Recorder(), provide])

    @agent.task(retry=Retry(1))
    def first(ctx: Context) -> None:
        ctx.step(fail)

    cluster.work(agent)
    with capture_logs() as logs, pytest.raises(TaskFailedError, match=f"dead: {kind.__name__}"):
        await (await first.submit()).result()
    assert "middleware failed" not in [one["event"] for one in logs]


@pytest.mark.parametrize("replaces", [False, True])
async def test_it_cannot_hide_an_error(cluster, replaces):
    def hide(op):
        try:
            yield
        except BaseException:
            if replaces:
                raise OSError("tracker is down") from None

    agent = Agent(middleware=[hide])

    @agent.task(retry=Retry(1))
    async def parse(ctx: Context) -> int:
        await ctx.sleep(hours(1))
        return await ctx.step(int, "x")

    cluster.work(agent)
    with capture_logs() as logs, pytest.raises(TaskFailedError, match="invalid literal"):
        await (await parse.submit()).result()
    assert sum(one["event"] == "middleware failed" for one in logs) == 3 * replaces


async def test_failures_around_submits(cluster):
    async def guard(op):
        if op.kind == "submit":
            if op.name == "secret":
                raise PermanentError("not allowed")
            yield
            raise OSError("too late")

    agent = Agent(middleware=[guard])

    @agent.task()
    async def secret() -> None: ...

    @agent.task()
    async def parent(ctx: Context) -> None:
        with suppress(Exception):
            await ctx.call(secret)

    cluster.work(agent)
    with pytest.raises(PermanentError):
        await secret.submit()
    with pytest.raises(TaskFailedError, match="not allowed"):
        await (await parent.submit()).result()
    assert [(one.type, one.attempt) for one in await cluster.client.tasks.list()] == [("parent", 1)]


def meddle(op):
    """Do what would show in a journal if the handler did it."""
    assert current_context() is None
    op.baggage["id"] = "7"
    with suppress(RuntimeError):
        asyncio.get_running_loop().create_task(asyncio.sleep(1))
    try:
        yield
    except Exception as error:
        error.reported = True


async def provide(op):
    async with asyncio.timeout(None), asyncio.TaskGroup():
        await asyncio.sleep(0)
        token = resource.set(f"connection of {op.task_id}")
        yield
        resource.reset(token)


@pytest.mark.slow
@both_forms
async def test_a_deploy_of_middleware_leaves_the_journal_unchanged(cluster, form):
    journals, some = [], (provide, meddle)
    for before, after in ((), ()), ((), some), (some, ()), (some, some[::-1]):
        agent, buy, _ = shop(form, *before)
        async with cluster.work(agent):
            handle = await buy.submit()
            await cluster.advance(5)
        agent, _, ran = shop(form, *after)
        async with cluster.work(agent):
            assert (await handle.result(), ran) == (7, [])
        entries = await cluster.client.journal.read(handle.task_id)
        stored = repr([(one.state, one.stored_key, one.outcome) for one in entries])
        journals.append(re.sub(r"failed;\d+", "failed;FENCING_TOKEN", stored))
    assert journals[1:] == journals[:1] * 3


async def test_dependencies_reach_steps_on_other_threads(cluster):
    agent = Agent(middleware=[provide])

    def use() -> str:
        return resource.get()

    @agent.task(retry=Retry(1))
    def thread(ctx: Context) -> str:
        with ThreadPoolExecutor(1) as pool:
            found = pool.submit(ctx.step, use).result()
            assert pool.submit(resource.get, None).result() is None
        return found

    @agent.task(retry=Retry(1))
    async def coroutine(ctx: Context) -> str:
        return await ctx.step(lambda: asyncio.to_thread(use), key="use")

    cluster.work(agent)
    for handle in await thread.submit(), await coroutine.submit():
        assert await handle.result() == f"connection of {handle.task_id}"
    assert resource.get(None) is None


@pytest.mark.slow
@pytest.mark.parametrize("sample", [8, pytest.param(None, marks=pytest.mark.long)])
async def test_concurrent_calls_survive_every_crash(sample):
    agent = Agent(middleware=[provide, meddle])

    @agent.task()
    async def child() -> int:
        return 3

    @agent.task()
    async def work(ctx: Context) -> int:
        with suppress(TimeoutError):
            await asyncio.wait_for(ctx.step(asyncio.sleep, 9), 1)
        return sum(await asyncio.gather(ctx.step(abs, 1), ctx.step(abs, 2), ctx.call(child)))

    async def scenario(cluster):
        cluster.work(agent)
        assert await (await work.submit()).result() == 6

    await crash_everywhere(scenario, sample=sample)


@pytest.mark.parametrize(
    "given", [meddle, None, "x", [len], [Recorder], [contextmanager(meddle)], [lambda: (yield)]]
)
def test_invalid_middleware_is_refused(given):
    with pytest.raises(TypeError, match="middleware"):
        Agent(middleware=given)
