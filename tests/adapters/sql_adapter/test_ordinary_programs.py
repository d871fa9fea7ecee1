"""The checks of a transaction's identity and timeouts accept correct programs."""

import asyncio
import gc
import io
import weakref
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from functools import partial
from uuid import UUID, uuid4

import pydantic
import pytest
import sqlalchemy as sa

from agentnode import Agent, Context, Retry, TaskFailedError
from coord.integrations.sql import transaction
from tests.adapters.sql_adapter.test_lost_writes import commit_without_record, resume
from tests.support.databases import book
from tests.support.deploys import Deploys

pytestmark = pytest.mark.slow


class Repository:
    def __init__(self, engine, text="a"):
        self._engine, self._text = engine, text

    def add(self, session):
        return book(session, self._text)


def logged(ctx, engine, f):
    def run(session):
        return f(session)

    return transaction(ctx, engine, run)


FORMS = {
    "function": lambda ctx, engine: transaction(ctx, engine, book, "a"),
    "partial": lambda ctx, engine: transaction(ctx, engine, partial(book, text="a")),
    "lambda": lambda ctx, engine: transaction(ctx, engine, lambda db: book(db, "a"), key="book"),
    "method": lambda ctx, engine: transaction(ctx, engine, Repository(engine).add),
    "wrapped lambda": lambda ctx, engine: logged(ctx, engine, lambda session: book(session, "a")),
    "wrapped partial": lambda ctx, engine: logged(ctx, engine, partial(book, text="a")),
    "wrapped method": lambda ctx, engine: logged(ctx, engine, Repository(engine).add),
}


async def poll(ctx, engine, form):
    numbers = []
    for _ in range(3):
        numbers.append(await FORMS[form](ctx, engine))
        await ctx.sleep(5_000)
    return numbers


def poll_in_thread(ctx, engine, form):
    return [FORMS[form](ctx, engine) for _ in range(3)]


@pytest.mark.parametrize(
    ("handle", "form"), [*((poll, form) for form in FORMS), (poll_in_thread, "method")]
)
async def test_a_loop_repeats_an_equal_call(cluster, lite, handle, form):
    deploys = Deploys(cluster)
    await deploys.deploy(handle, lite.engine, form)
    assert (await deploys.result(), lite.texts()) == ([1, 2, 3], ["a"] * 3)


@pytest.mark.parametrize(
    "make",
    [
        lambda text: lambda session: book(session, text),
        lambda text: partial(book, text=text),
        lambda text: Repository(None, text).add,
        lambda text: Repository(Repository(None, text)).add,
        lambda text: Repository(io.StringIO(text)).add,
    ],
)
@pytest.mark.usefixtures("legacy_journal")
async def test_a_legacy_journal_refuses_wrapped_functions_that_differ(cluster, lite, make):
    async def handle(ctx):
        for text in "ab":
            await logged(ctx, lite.engine, make(text))

    deploys = Deploys(cluster)
    await deploys.deploy(handle)
    with pytest.raises(TaskFailedError, match="Give each call its own key"):
        await deploys.result()


@dataclass
class Line:
    price: Decimal
    at: datetime


class Order(pydantic.BaseModel):
    id: UUID = pydantic.Field(default_factory=uuid4)
    lines: list[Line]
    tags: set[str] = set()


def load() -> Order:
    return Order(lines=[Line(Decimal("1.10"), datetime.now(UTC))], tags={"a", "b"})


def save(session, *values):
    return book(session, "order")


async def test_a_key_accepts_arguments_that_were_restored(cluster, lite, monkeypatch):
    async def handle(ctx, engine):
        order = await ctx.step(load)
        line = order.lines[0]
        values = order, order.id, line, line.price, line.at, Repository(engine)
        number = await transaction(ctx, engine, save, *values, key="save")
        await ctx.wait("approved")
        return number

    deploys = await commit_without_record(cluster, lite, monkeypatch, handle)
    await resume(deploys, handle, lite.engine)
    await deploys.signal()
    assert (await deploys.result(), lite.texts()) == (1, ["order"])


@pytest.mark.parametrize("then", ["suspends", "fails"])
async def test_a_key_can_be_tried_again_after_a_rollback(cluster, lite, then):
    agent, failures = Agent(), [ConnectionError()] * (then == "fails")

    def release(session):
        session.execute(sa.text("UPDATE bookings SET reference = NULL"))

    @agent.task(retry=Retry(2))
    async def handle(ctx: Context) -> int:
        await transaction(ctx, lite.engine, book, "a", "taken")
        for _ in range(2):
            try:
                number = await transaction(ctx, lite.engine, book, "b", "taken", key="b")
            except sa.exc.IntegrityError:
                await transaction(ctx, lite.engine, release)
        if failures:
            raise failures.pop()
        await ctx.sleep(600_000)
        return number

    cluster.work(agent)
    task = await handle.submit()
    await cluster.advance(700)
    assert not (await cluster.client.tasks.get(task.task_id)).parked
    assert (await task.result(timeout_ms=1_000), lite.texts()) == (2, ["a", "b"])


async def test_a_timeout_that_does_not_expire_changes_nothing(cluster, lite):
    async def handle(ctx, engine):
        async with asyncio.timeout(3_600):
            await asyncio.gather(*(transaction(ctx, engine, book, text) for text in "ab"))
            await ctx.wait("approved")
            await asyncio.wait_for(transaction(ctx, engine, book, "c"), 5)
        await asyncio.sleep(10)

    deploys = Deploys(cluster)
    await deploys.deploy(handle, lite.engine)
    await deploys.deploy(handle, lite.engine)
    await deploys.signal()
    assert (await deploys.result(), sorted(lite.texts())) == (None, ["a", "b", "c"])


async def test_each_turn_of_a_mailbox_has_its_own_keys(cluster, lite):
    agent = Agent()

    @agent.mailbox("cart")
    async def cart(ctx: Context) -> None:
        message = await ctx.receive_message(returns=str)
        await transaction(ctx, lite.engine, book, message.value, key="add")
        ctx.restart()

    cluster.work(agent)
    await cluster.advance(1)
    for text in "aab":
        await cluster.client.mailboxes.send("cart/ann", text)
    await cluster.advance(30)
    assert lite.texts() == ["a", "a", "b"]


async def test_a_run_does_not_keep_the_objects_of_its_calls(cluster, lite):
    async def handle(ctx, engine):
        references = []
        for number in range(3):
            repository = Repository(engine)
            references.append(weakref.ref(repository))
            await transaction(ctx, engine, save, repository, key=f"save-{number}")
        gc.collect(0)
        return references[0]() is None

    deploys = Deploys(cluster)
    gc.disable()  # keeps the run's objects young, since a full collection takes seconds here
    try:
        await deploys.deploy(handle, lite.engine)
        assert await deploys.result()
    finally:
        gc.enable()
