"""A task that was refused completes, also through a replay, once its code does what the error says.

Each program has a mistake until `fixed` is true, and returns "ok"."""

import asyncio
import contextlib
import copy
import functools
import uuid
from types import SimpleNamespace

import pydantic
import pytest

from agentnode import Agent, Context, Retry, current_context
from coord.client import OutputChunk
from tests.support.strict import act, slowly, world

REMEDIES = []


def following(advice):
    return lambda program: REMEDIES.append(pytest.param(program, advice, id=program.__name__))


class Message(pydantic.BaseModel):
    id: uuid.UUID = pydantic.Field(default_factory=uuid.uuid4)


def accept(*_, key=None) -> str:
    return "ok"


@following("Return the new value and apply it in the handler")
async def changed_argument(ctx, fixed):
    def add(items):
        return "ok" if fixed else items.append("ok")

    items = []
    items.append(await ctx.step(add, items))
    return "".join(items)


@following("Add to it in the handler, without a step")
async def filled_list(ctx, fixed):
    items = []
    items.append("ok") if fixed else await ctx.step(items.append, "ok")
    return "".join(items)


@following("Set the field from ctx.uuid()")
async def generated_field(ctx, fixed):
    return await ctx.step(accept, Message(id=await ctx.uuid()) if fixed else Message())


@following("create the object in a step")
async def generated_object(ctx, fixed):
    def create() -> Message:
        return Message()

    return await ctx.step(accept, await ctx.step(create) if fixed else Message())


@following("pass a list")
async def iterator(ctx, fixed):
    return await ctx.step("".join, (list if fixed else iter)("ok"))


@following("await it inside the step")
async def coroutine(ctx, fixed):
    async def fetch():
        return await asyncio.shield(slowly("ok", 1))

    with contextlib.closing(slowly("ok", 1)) as work:
        return await (ctx.step(fetch) if fixed else ctx.step(asyncio.shield, work))


@following("Use it inside a step")
async def attempt(ctx, fixed):
    def read():
        return current_context().attempt

    await ctx.now()
    return accept(await ctx.step(read) if fixed else ctx.attempt)


@following("Use it inside a step")
async def checkpoint(ctx, fixed):
    def save():
        ctx.save_checkpoint(1)

    await ctx.step(save) if fixed else save()
    return await ctx.step(accept)


@following("functools.partial(accept, key=...)")
async def key_parameter(ctx, fixed):
    if fixed:
        return await ctx.step(functools.partial(accept, key="k"))
    return await ctx.step(accept, key="k")


@following("Give each effect its own key")
async def reused_key(ctx, fixed):
    return "".join([await ctx.once(act, one, key=f"k-{one}" if fixed else "k") for one in "ok"])


@following("for a lambda or a built-in, write a function")
async def unannotated(ctx, fixed):
    def new_id() -> uuid.UUID:
        return uuid.uuid4()

    return accept(await ctx.step(new_id if fixed else uuid.uuid4))


@following("Handle the exception inside the step")
async def exception_data(ctx, fixed):
    def fetch():
        error = ValueError("failed")
        error.response = SimpleNamespace(json=accept)
        if fixed:
            return error.response.json()
        raise error

    try:
        return await ctx.step(fetch)
    except ValueError as error:
        return error.response.json()


async def locking(ctx, in_run):
    async with (ctx.lock if in_run else ctx.client.locks.lock)("door"):
        return "ok"


@following("ctx.client.locks.lock within the step")
async def lock_in_a_step(ctx, fixed):
    return await ctx.step(locking, ctx, not fixed)


@following("use ctx.lock in the handler")
async def lock_moved_out_of_a_step(ctx, fixed):
    return await (locking(ctx, True) if fixed else ctx.step(locking, ctx, True))


@following("Pass the grant to the step")
async def lock_token(ctx, fixed):
    def write(grant):
        return accept(grant.fence)

    async with ctx.lock("door") as grant:
        return await (ctx.step(write, grant) if fixed else ctx.step(accept, grant.fencing_token))


@following("Use ctx.lock, which belongs to the run")
async def session_lock(ctx, fixed):
    async with (ctx.lock if fixed else ctx.client.locks.lock)("door"):
        await ctx.sleep(10_000)
        return await ctx.step(accept)


@following("acquire and release it inside one step")
async def kept_grant(ctx, fixed):
    async def enter():
        return (
            await locking(ctx, False) if fixed else accept(await ctx.client.locks.acquire("door"))
        )

    return await ctx.step(enter)


@following("a step of your own that gives it a copy.deepcopy")
async def changing_library(ctx, fixed):
    def convert(items):
        return items.pop()

    def own(items):
        return convert(copy.deepcopy(items))

    return await ctx.step(own if fixed else convert, ["ok"])


@following("pass less of them")
async def deep_nesting(ctx, fixed):
    nested = functools.reduce(lambda inner, _: [inner], range(5 if fixed else 5_000), [])
    return await ctx.step(accept, nested)


@following("race the call against ctx.sleep")
async def unrecorded_timeout(ctx, fixed):
    call = asyncio.ensure_future(ctx.step(slowly, "ok", 5))
    if fixed:
        timer = asyncio.ensure_future(ctx.sleep(1_000))
        await asyncio.wait([call, timer], return_when=asyncio.FIRST_COMPLETED)
    else:
        await asyncio.wait([call], timeout=1)
    return await call


@following("Give each step only the values that it needs")
async def shared_results(ctx, fixed):
    async def fetch(page, *_):
        return await asyncio.sleep(3 + page, page)

    async def one(page):
        async with permits:
            pages.append(await (ctx.step(fetch, page) if fixed else ctx.step(fetch, page, pages)))

    pages, permits = [], asyncio.Semaphore(1)
    return accept(await asyncio.gather(*map(one, range(3))))


@pytest.mark.parametrize(("program", "advice"), REMEDIES)
async def test_the_remedy_works(app, program, advice):
    async def work(ctx, fixed):
        result = await program(ctx, fixed)
        await ctx.sleep(10_000)
        return result

    await app.deploy(work, False)
    error = await app.error()
    assert advice in error
    await app.deploy(work, True)
    await app.retry(**{"from_entry": 1} if "retry --from" in error else {})
    if "resolve --keep" in error:
        await app.resolve(keep=True)
    assert len(world.ledger) == len(set(world.ledger))
    assert await app.result() == "ok"


@pytest.mark.parametrize("has_key", [True, False])
async def test_a_lambda_continues_with_a_key_or_a_name(app, has_key):
    async def work(ctx, function, key):
        return await ctx.step(function, key=key)

    def named():
        return "ok"

    await app.deploy(work, lambda: "ok", None)
    assert 'key="fetch"), or pass a named function' in await app.parked()
    await app.deploy(work, *(lambda: "ok", "fetch") if has_key else (named, None))
    assert await app.result() == "ok"


@pytest.mark.parametrize(
    "remedy", ["Return the new value", "an effect of your own that gives it a copy"]
)
async def test_an_effect_that_changed_its_argument_is_not_repeated(app, remedy):
    def send(items):
        items.append(act("send"))

    async def mistaken(ctx):
        await ctx.once(send, items := [], key="send")
        return items

    def returning(items):
        return [*items, act("send")]

    def copying(items):
        send(items := copy.deepcopy(items))
        return items

    async def corrected(ctx):
        items = await ctx.once(copying if "copy" in remedy else returning, [], key="send")
        return items or "old result"

    await app.deploy(mistaken)
    for advice in remedy, "accept its old result", "agent's version", "resolve --keep":
        assert advice in await app.error()
    await app.deploy(corrected, version="2")
    await app.retry()
    for reason in "effect 'send' has", "changed its data when it ran":
        assert reason in await app.parked()
        await app.resolve(keep=True)
    assert (await app.result(), world.ledger) == ("old result", ["send"])
    assert await (await app.work.submit()).result() == ["send"]


@pytest.mark.parametrize("remedy", ["remove cache_ms", "move the effect to an uncached caller"])
async def test_an_effect_leaves_the_cache(app, remedy):
    def deploy(*, is_cached, is_moved):
        agent = Agent()

        @agent.task(cache_ms=10**9 * is_cached)
        async def quote(ctx: Context) -> str:
            if not is_moved:
                await ctx.once(act, "bill", key="bill")
            return "ok"

        @agent.task(retry=Retry(1))
        async def order(ctx: Context) -> str:
            result = await ctx.call(quote)
            if is_moved:
                await ctx.once(act, "bill", key="bill")
            return result

        return order, app.cluster.work(agent)

    order, workers = deploy(is_cached=True, is_moved=False)
    app.task = await order.submit()
    await app.cluster.advance(60)
    assert remedy in await app.error()
    await workers.stop()
    is_moved = remedy.startswith("move")
    order, _ = deploy(is_cached=is_moved, is_moved=is_moved)
    await app.retry()
    if is_moved:
        assert await app.result() == "ok"
    else:
        assert "removing it helps only new runs" in await app.error()
    for _ in range(2):
        assert await (await order.submit()).result() == "ok"
    assert world.ledger == ["bill"] * (3 if is_moved else 2)


async def test_a_step_with_retried_output_leaves_its_effect(app):
    agent, fixed = Agent(), False

    async def draft() -> str:
        current_context().emit("chunk")
        return act("draft")

    async def retried_draft() -> str:
        with current_context().retrying(Retry(3)):
            return await current_context().step(draft)

    async def send(text: str) -> str:
        return act("send", text or await retried_draft())

    @agent.task(durable_output=True)
    async def work(ctx: Context) -> str:
        text = await retried_draft() if fixed else ""
        return await ctx.once(send, text, key="send", repeatable=fixed)

    world.outages["draft"] = 2
    app.cluster.work(agent)
    app.task = await work.submit()
    await app.cluster.advance(60)
    for advice in "Make the step outside the effect", "repeatable=True", "resolve --keep":
        assert advice in await app.error()
    fixed = True
    await app.retry()
    for reason in "step 'draft' is new", "effect 'send' has another value":
        assert reason in await app.parked()
        await app.resolve(keep=True)
    assert await app.result() == "send draft"
    assert world.ledger == ["draft", "send draft"]
    output = [one.value async for one in app.task.stream() if isinstance(one, OutputChunk)]
    assert output == ["chunk"]
