"""What would go wrong on a replay ends a strict task on its first execution."""

import asyncio
import contextlib
import functools
import hashlib
import io
import operator
import queue
import random
import time
import uuid
from collections import OrderedDict, deque
from dataclasses import dataclass, field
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

    def collect(self, count):
        self.notes += ["tides"] * count


class Order(pydantic.BaseModel):
    id: uuid.UUID = pydantic.Field(default_factory=uuid.uuid4)
    region: str = pydantic.Field(default_factory=lambda: "eu")


@dataclass
class Note:
    id: str = field(default_factory=lambda: uuid.uuid4().hex)
    region: str = field(default_factory=lambda: "eu")


class Cart(list):
    total = 0


class Report(io.StringIO):
    def sign(self):
        self.write("signed")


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


async def on_self_in_a_later_call(ctx):
    writer = Writer()
    for count in 0, 0, 1:
        await ctx.step(writer.collect, count)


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


def with_consumer(make, put, take):
    """The consumer leaves the container as empty as it was."""

    async def produce(box):
        getattr(box, put)("token")
        await asyncio.sleep(2)

    async def stream(ctx):
        async def consume():
            await asyncio.sleep(1)
            getattr(box, take)()

        box = make()
        await asyncio.gather(ctx.step(produce, box), consume())

    return stream


def reorder(holder):
    pages = holder[0] if isinstance(holder, tuple) else holder
    pages["a"] = pages.pop("a")


async def in_local_class(ctx):
    class Counter:
        def add(self):
            seen.append(1)

    seen = []
    await ctx.step(Counter().add)


async def in_cached_closure(ctx):
    @functools.cache
    def add():
        seen.append(1)

    seen = []
    await ctx.step(add)


async def with_coroutine(ctx):
    with contextlib.closing(slowly("a", 1)) as work:
        await ctx.step(asyncio.wait_for, work, 5)


async def tokens():
    yield "a"


async def attempt(ctx):
    return ctx.attempt, await ctx.step(act, "a")


MISTAKES = [
    (on_self, "changed the attribute 'notes' of its object"),
    (on_self_in_a_later_call, "changed the attribute 'notes' of its object"),
    (on_argument, "changed its argument 'items'"),
    (on_variable, "changed the captured variable 'total'"),
    (in_effect, "effect 'k' changed its argument 'items'"),
    (before_a_timeout, "changed its argument 'items'"),
    *[(with_sibling(how), "changed its argument 'items'") for how in ("", "thread", "task")],
    (attempt, "uses ctx.attempt outside a step"),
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
    (lambda ctx: ctx.step([].append, 1), "adds to a list that belongs to the run"),
    (lambda ctx: ctx.once(functools.partial({}.update, a=1), key="k"), "adds to a dict"),
    (lambda ctx: ctx.step([0].__setitem__, 0, 1), "adds to a list"),
    (lambda ctx: ctx.step([0].__delitem__, 0), "changed its object"),
    (lambda ctx: ctx.step(asyncio.Queue().put, 1), "changed its object"),
    (lambda ctx: ctx.step(queue.SimpleQueue().put, 1), "changed its object"),
    (lambda ctx: ctx.step(asyncio.Event.set, asyncio.Event()), "changed its argument 'self'"),
    (with_consumer(asyncio.Queue, "put_nowait", "get_nowait"), "changed its argument 'box'"),
    (with_consumer(queue.Queue, "put", "get"), "changed its argument 'box'"),
    (with_consumer(deque, "append", "popleft"), "changed its argument 'box'"),
    (lambda ctx: ctx.step(reorder, OrderedDict(a=1, b=2)), "changed its argument 'holder'"),
    (lambda ctx: ctx.step(reorder, {"a": 1, "b": 2}), "changed its argument 'holder'"),
    (lambda ctx: ctx.step(reorder, ({"a": 1, "b": 2},)), "changed its argument 'holder'"),
    (lambda ctx: ctx.step(setattr, Cart(), "total", 5), "changed its argument"),
    (lambda ctx: ctx.step(Report().sign), "changed its object"),
    (lambda ctx: ctx.step(hashlib.sha256().update, b"a"), "changed its object"),
    (in_local_class, "changed the captured variable 'seen'"),
    (in_cached_closure, "changed the captured variable 'seen'"),
    (with_coroutine, "a coroutine"),
    (lambda ctx: ctx.step(anext, tokens()), "an iterator"),
    (lambda ctx: ctx.step(act, "a", [Note()]), "Note.id, whose default_factory"),
    (checkpoint_first, "ctx.restart"),
    (checkpoint_last, "ctx.restart"),
    (key_for_two_effects, "already belongs to an effect"),
]


@pytest.mark.slow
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
    agent = Agent()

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


async def test_a_step_may_fill_what_outlives_the_run(app):
    class Mailer:
        def send(self):
            log.append("c")

    log, jobs = [], queue.Queue()

    async def notify(ctx):
        await ctx.step(log.append, "a")
        await ctx.step(jobs.put, "b")
        await ctx.step(Mailer().send)
        await ctx.step(bool, asyncio.Queue())
        await ctx.sleep(60_000)

    await app.deploy(notify, seconds=120)
    await app.result()
    assert (log, jobs.qsize()) == (["a", "c"], 1)


async def test_a_dataclass_may_have_a_recorded_value_in_a_generated_field(app):
    def new_note() -> Note:
        return Note()

    def new_id() -> str:
        return Note().id

    async def post(ctx):
        notes = [Note("fixed"), Note((await ctx.uuid()).hex), await ctx.step(new_note)]
        await ctx.step(len, [*notes, Note(await ctx.step(new_id))])
        await ctx.sleep(60_000)

    await app.deploy(post, seconds=120)
    await app.result()


class Crawl:
    def __init__(self):
        self.pages, self.count = {}, 0

    async def fetch(self, page):
        return await slowly(f"page {page}", 3 + page / 10)


@pytest.mark.slow
@pytest.mark.parametrize("filled", ["pages", "count"])
@pytest.mark.parametrize("limit", ["semaphore", "sleep", "none"])
async def test_siblings_may_not_fill_the_data_of_a_branch_that_waits(app, limit, filled):
    async def crawl_all(ctx):
        crawl, permits = Crawl(), asyncio.Semaphore(2 if limit == "semaphore" else 9)

        async def one(page):
            await asyncio.sleep(2 * page * (limit == "sleep"))
            async with permits:
                await ctx.step(crawl.fetch, page)
                if filled == "pages":
                    crawl.pages[page] = True
                else:
                    crawl.count += 1
                await ctx.step(crawl.fetch, page + 10)

        await asyncio.gather(*map(one, range(3)))
        await ctx.sleep(60_000)

    await app.deploy(crawl_all, seconds=120)
    if limit == "none":
        await app.result()
    else:
        assert f"depends on the attribute '{filled}' of its object" in await app.error()


async def test_a_bounded_fan_out_may_share_data_that_stays_the_same_meanwhile(app):
    async def crawl_twice(ctx):
        crawl, permits = Crawl(), asyncio.Semaphore(2)

        async def one(page):
            async with permits:
                return await ctx.step(crawl.fetch, page)

        background = asyncio.create_task(ctx.step(slowly, "background", 30))
        for pages in range(4), range(4, 8):
            crawl.pages |= zip(pages, await asyncio.gather(*map(one, pages)), strict=True)
        await background
        return len(crawl.pages)

    world.outages["page 5"] = 1
    await app.deploy(crawl_twice, seconds=300)
    assert await app.result() == 8


async def test_the_generated_fields_of_a_payload_are_recorded(cluster):
    agent = Agent()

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
