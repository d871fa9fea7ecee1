"""What would go wrong on a replay ends a strict task on its first execution."""

import asyncio
import contextlib
import functools
import io
import operator
import random
import time
import uuid
from decimal import Decimal

import pydantic
import pytest

from agentnode import Agent, Context, ReplayError, current_context
from tests.support.strict import act, slowly, world


class Writer:
    def __init__(self):
        self.notes = []

    def research(self):
        self.notes.append("tides")


class Order(pydantic.BaseModel):
    id: uuid.UUID = pydantic.Field(default_factory=uuid.uuid4)
    region: str = pydantic.Field(default_factory=lambda: "eu")


def append(items):
    items.append("x")


async def append_later(items, how):
    await asyncio.sleep(1)
    if how == "thread":
        await asyncio.to_thread(append, items)
    elif how == "task":
        await asyncio.create_task(append_later(items, ""))
    else:
        append(items)
    await asyncio.sleep(1)


async def on_self(ctx):
    await ctx.step(Writer().research)


async def on_argument(ctx):
    await ctx.step(append, [])


async def on_variable(ctx):
    total = 0

    def add():
        nonlocal total
        total += 1

    await ctx.step(add)


async def in_effect(ctx):
    await ctx.once(append, [], key="k")


async def before_a_timeout(ctx):
    async with asyncio.timeout(1.5):
        await ctx.step(append_later, [], "")


def with_sibling(how):
    return lambda ctx: asyncio.gather(ctx.step(append_later, [], how), ctx.step(slowly, "a", 5))


async def checkpoint_first(ctx):
    ctx.checkpoint_json()
    await ctx.step(act, "a")


async def checkpoint_last(ctx):
    await ctx.step(act, "a")
    ctx.save_checkpoint(1)


async def key_for_two_effects(ctx):
    await ctx.once(lambda: act("refund"), key="k")
    await ctx.once(lambda: act("charge"), key="k")


async def key_for_two_wrappers(ctx):
    def bound_to(what):
        return functools.wraps(act)(lambda: act(what))

    for what in "refund", "charge":
        await ctx.once(bound_to(what), key="k")


async def draw_in_step(ctx):
    await ctx.step(random.Random.random, await ctx.random())


async def fill_buffer(ctx):
    async def download(buffer):
        await asyncio.sleep(1)
        buffer.write(b"report")

    await asyncio.gather(ctx.step(download, io.BytesIO()), ctx.sleep(1))


async def through_callback(ctx):
    async def ask(on_usage):
        await asyncio.sleep(1)
        on_usage(100)

    usage = []
    await asyncio.gather(ctx.step(ask, lambda tokens: usage.append(tokens + 1)), ctx.sleep(1))


async def in_executor(ctx):
    async def load(rows):
        await asyncio.get_running_loop().run_in_executor(
            None, lambda: time.sleep(0.01) or rows.pop()
        )

    await asyncio.gather(ctx.step(load, [1]), ctx.step(slowly, "a", 1))


async def attempt(ctx):
    return ctx.attempt


MISTAKES = [
    (on_self, "changed the attribute 'notes' of its object"),
    (on_argument, "changed its argument 'items'"),
    (on_variable, "changed the captured variable 'total'"),
    (in_effect, "effect 'k' changed its argument 'items'"),
    (before_a_timeout, "changed its argument 'items'"),
    *[(with_sibling(how), "changed its argument 'items'") for how in ("", "thread", "task")],
    (attempt, "reads ctx.attempt outside a step"),
    (lambda ctx: ctx.step(act, "a", ctx.fencing_token), "ctx.fencing_token outside a step"),
    (lambda ctx: ctx.handover or ctx.step(act, "a"), "ctx.handover outside a step"),
    (lambda ctx: ctx.step(Decimal, "1.50"), "a value of type Decimal in it would not come back"),
    (lambda ctx: ctx.once(dict, [(1, 2)], key="k"), "a key of type int"),
    (lambda ctx: ctx.step(object), "object"),
    (lambda ctx: ctx.step(act, "a", Order()), "Order.id, whose default_factory"),
    (lambda ctx: ctx.step(list, iter("ab")), "an iterator"),
    (lambda ctx: ctx.step({1, 2}.pop), "changed its object"),
    (draw_in_step, "changed its argument"),
    (fill_buffer, "changed its argument 'buffer'"),
    (key_for_two_wrappers, "already belongs to an effect"),
    (through_callback, "changed its argument 'on_usage'"),
    (lambda ctx: ctx.step(operator.call, [].append, 1), "changed its argument"),
    (in_executor, "changed its argument 'rows'"),
    (checkpoint_first, "ctx.restart"),
    (checkpoint_last, "ctx.restart"),
    (key_for_two_effects, "already belongs to an effect"),
]


@pytest.mark.parametrize(("mistake", "message"), MISTAKES)
async def test_a_mistake_ends_the_task_even_if_it_is_caught_and_recurs(app, mistake, message):
    async def catching(ctx):
        with contextlib.suppress(Exception):
            await mistake(ctx)
        await ctx.once(act, "continued", key="continued")

    await app.deploy(catching)
    for _ in range(2):
        error = await app.error()
        assert error.startswith("ReplayError")
        assert message in error
        assert "test_strict_mistakes.py" in error
        await app.retry()
    assert "continued" not in world.ledger


async def test_a_plain_handler_gets_the_same_error(app):
    await app.deploy(lambda ctx: ctx.step(Writer().research))
    assert "changed the attribute 'notes'" in await app.error()


async def test_a_direct_call_gets_it_too():
    agent = Agent(strict=True)

    @agent.task()
    async def article(ctx: Context):
        await on_self(ctx)

    with pytest.raises(ReplayError, match="changed the attribute 'notes'"):
        await article()


async def test_an_annotation_recovers_the_value_of_an_effect(app):
    def price():
        act("paid")
        return Decimal("1.50")

    async def pay(ctx):
        return str(await ctx.once(price, key="k") * 2)

    await app.deploy(pay)
    price.__annotations__["return"] = Decimal
    await app.retry()
    assert await app.result() == "3.00"
    assert world.ledger == ["paid"]


async def test_what_a_replay_can_repeat_is_no_mistake(app):
    async def read(items):
        await asyncio.sleep(2)
        return current_context().attempt, current_context().checkpoint_json(0)

    async def allowed(ctx):
        items = []

        async def sibling():
            items.append(await ctx.step(slowly, "a", 1))

        found, _ = await asyncio.gather(ctx.step(read, items), sibling())
        await ctx.step(act, "order", Order(id=await ctx.uuid()), ctx)
        await ctx.once(world.ledger.append, "b", key="b")
        await ctx.step(bool, ctx.fence)
        await ctx.step(random.choice, "ab")
        await ctx.wait("go")
        return found

    await app.deploy(allowed)
    await app.signal()
    assert await app.result() == [1, 0]


async def test_the_generated_fields_of_a_payload_are_recorded(cluster):
    agent = Agent(strict=True)

    @agent.task()
    async def ship(ctx: Context, order: Order) -> bool:
        first = await ctx.step(str, order)
        await ctx.sleep(60_000)
        return first == str(order)

    cluster.work(agent)
    task = await cluster.client.tasks.submit("default", b"{}", type="ship")
    await cluster.advance(120)
    assert (await cluster.client.tasks.get(task.task_id)).result == b"true"


async def test_a_checkpoint_works_without_durable_calls(app):
    async def count(ctx):
        ctx.save_checkpoint(done := ctx.checkpoint_json(0) + 1)
        return act("end", done)

    world.outages["end"] = 2
    await app.deploy(count)
    assert await app.result() == "end 3"


async def test_a_lambda_in_a_thread_needs_a_key(app):
    async def anonymous(ctx):
        await ctx.step(asyncio.to_thread, lambda: act("a"))

    await app.deploy(anonymous)
    assert "Give the call a key" in await app.parked()
    assert world.ledger == []
