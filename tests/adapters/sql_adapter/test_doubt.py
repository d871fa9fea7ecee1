"""A commit that the handler has not heard of is neither repeated nor reported as a failure."""

import asyncio
import contextlib
import threading

import pytest
import sqlalchemy as sa

from agentnode import Agent, Context, Retry, TaskContext, TaskFailedError, service
from agentnode.handler.atomic import Execution
from coord.integrations.sql import transaction
from tests.support.databases import Booking, book
from tests.support.deploys import Deploys

pytestmark = pytest.mark.slow

OUTAGE_S = 900  # longer than a run waits for the database
ANSWERS = []


class Faults:
    """`after_commit` has what happens after each of the next commits of a booking."""

    def __init__(self, engine, monkeypatch):
        self.after_commit, self.is_down, booked = [], False, set()
        commit = engine.dialect.do_commit

        @sa.event.listens_for(engine, "before_cursor_execute")
        def note(connection, cursor, statement, *_):
            if statement.startswith("INSERT INTO bookings"):
                booked.add(connection.connection)

        @sa.event.listens_for(engine, "do_connect")
        def connect(*_):
            if self.is_down:
                raise ConnectionRefusedError("the database is down")

        def do_commit(connection):
            commit(connection)
            if connection in booked and self.after_commit:
                self.after_commit.pop(0)(connection.dbapi_connection)

        monkeypatch.setattr(engine.dialect, "do_commit", do_commit)

    def lose_reply(self, connection):
        connection.close()
        connection.commit()  # raises the driver's error for a broken connection

    def go_down(self, connection):
        self.is_down = True
        self.lose_reply(connection)


@pytest.fixture
def faults(lite, monkeypatch):
    return Faults(lite.engine, monkeypatch)


async def book_or_give_up(ctx, engine, text="tea"):
    try:
        return await transaction(ctx, engine, book, text)
    except Exception:
        return "not booked"


async def test_a_lost_reply_to_the_commit(cluster, database, monkeypatch):
    faults, run = Faults(database.engine, monkeypatch), Deploys(cluster)
    faults.after_commit.append(faults.lose_reply)
    await run.deploy(book_or_give_up, database.engine)
    assert (await run.result(), database.texts(), faults.after_commit) == (1, ["tea"], [])


async def test_an_outage_before_the_commit_is_an_ordinary_error(cluster, lite, faults):
    async def impatient(ctx, engine):
        with ctx.retrying(Retry(1)):
            return await book_or_give_up(ctx, engine)

    faults.is_down, run = True, Deploys(cluster)
    await run.deploy(impatient, lite.engine)
    assert (await run.result(), lite.texts()) == ("not booked", [])


async def test_a_run_that_has_suspended_for_an_outage_cannot_rule_out_a_commit(
    cluster, lite, faults
):
    faults.is_down, run = True, Deploys(cluster)
    await run.deploy(book_or_give_up, lite.engine, seconds=OUTAGE_S)
    with pytest.raises(TaskFailedError, match="cannot determine"):
        await run.result()


async def die_in_doubt(run, faults, body, *settings):
    faults.after_commit.append(faults.go_down)
    await run.deploy(body, *settings)
    with pytest.raises(TaskFailedError, match="cannot determine whether the transaction 'book'"):
        await run.task.result()


async def test_an_unknown_outcome_cannot_be_caught(cluster, lite, faults):
    run = Deploys(cluster)
    await die_in_doubt(run, faults, book_or_give_up, lite.engine)
    await run.tasks.retry(run.task.task_id)
    with pytest.raises(TaskFailedError, match="cannot determine"):
        await run.task.result()
    faults.is_down = False
    await run.tasks.retry(run.task.task_id)
    assert (await run.result(), lite.texts()) == (1, ["tea"])


# ---- deploys


def reserve(session, text):
    return book(session, text)


async def original(ctx, engine):
    return await transaction(ctx, engine, book, "tea")


async def other_argument(ctx, engine):
    return await transaction(ctx, engine, book, "green tea")


async def renamed(ctx, engine):
    return await transaction(ctx, engine, reserve, "tea")


async def removed(ctx, engine):
    return 0


@pytest.mark.parametrize("has_failed_before", [False, True])
@pytest.mark.parametrize("edited", [other_argument, renamed, removed])
async def test_an_edit_parks_a_run_whose_commit_is_not_recorded(
    cluster, lite, faults, edited, has_failed_before
):
    run = Deploys(cluster)
    faults.is_down = has_failed_before
    faults.after_commit.append(faults.go_down)
    await run.deploy(original, lite.engine, seconds=OUTAGE_S)
    if has_failed_before:
        assert lite.texts() == []
        faults.is_down = False
        await run.tasks.retry(run.task.task_id)
        await cluster.advance(OUTAGE_S)
    assert lite.texts() == ["tea"]
    faults.is_down = False
    await run.deploy(edited, lite.engine)
    await run.tasks.retry(run.task.task_id)
    await cluster.advance(30)
    assert "'book'" in await run.parked()
    await run.deploy(original, lite.engine)
    assert (await run.result(), lite.texts()) == (1, ["tea"])


async def test_a_fix_reaches_a_transaction_that_has_failed(cluster, lite):
    def broken(session, text):
        return book(session, None)

    async def handle(ctx, f):
        return await transaction(ctx, lite.engine, f, "tea")

    run, broken.__name__ = Deploys(cluster), "book"
    await run.deploy(handle, broken)
    with pytest.raises(TaskFailedError, match="NOT NULL"):
        await run.task.result()
    await run.deploy(handle, book)
    await run.tasks.retry(run.task.task_id)
    await cluster.advance(30)
    assert (await run.result(), lite.texts()) == (1, ["tea"])


async def test_a_varying_argument_parks_the_run(cluster, lite, faults):
    async def with_time(ctx, engine):
        return await transaction(ctx, engine, book, str(cluster.now))

    run = Deploys(cluster)
    faults.after_commit.append(faults.go_down)
    await run.deploy(with_time, lite.engine)
    faults.is_down = False
    await cluster.advance(30)
    assert "'book'" in await run.parked()
    assert len(lite.texts()) == 1


async def test_a_retry_from_an_entry_does_not_repeat_it_but_a_fork_does(cluster, lite):
    agent, ANSWERS[:] = Agent(), ["bad", "good", "good"]

    @agent.task(retry=Retry(1))
    async def work(ctx: Context) -> int:
        answer = await ctx.step(lambda: ANSWERS.pop(0), key="answer")
        number = await transaction(ctx, lite.engine, book, "tea")
        assert answer == "good"
        return number

    cluster.work(agent)
    handle, tasks = await work.submit(), cluster.client.tasks
    with pytest.raises(TaskFailedError):
        await handle.result()
    first, *_ = await cluster.client.journal.read(handle.task_id)
    await tasks.retry(
        handle.task_id, from_entry=await tasks.preview_retry(handle.task_id, first.number)
    )
    assert (await handle.result(), lite.texts()) == (1, ["tea"])
    fork = await tasks.fork(handle.task_id, after=0)
    assert await work.handle(fork.task_id).result() == 2


# ---- timeouts


@service
class Impatient:
    """A handler whose timeout expires when the test says so, and which is then replayed."""

    def __init__(self):
        self.loop, self.seen = asyncio.get_running_loop(), []

    async def handle(self, ctx, engine, f):
        try:
            async with asyncio.timeout(3_600) as self.timeout:
                outcome = await transaction(ctx, engine, f, "tea")
        except TimeoutError:
            outcome = "timed out"
        self.seen.append(outcome)
        await ctx.wait("approved")
        return outcome

    async def expire(self, *_):
        self.timeout.reschedule(0)
        while not self.timeout.expired():  # noqa: ASYNC110
            await asyncio.sleep(0)

    def expire_from_thread(self, *_):
        asyncio.run_coroutine_threadsafe(self.expire(), self.loop).result()

    async def outcome(self, cluster, engine, f):
        run = Deploys(cluster)
        await run.deploy(self.handle, engine, f)
        while not self.seen:
            await cluster.advance(30)
        await run.signal()
        assert self.seen[-1] == self.seen[0] == await run.result()
        return self.seen[0]


async def test_a_timeout_in_a_thread_rolls_back(cluster, database):
    handler, released = Impatient(), threading.Event()
    sa.event.listen(database.engine, "checkin", lambda *_: released.set())

    def slow(session, text: str) -> None:
        book(session, text)
        handler.expire_from_thread()
        asyncio.run_coroutine_threadsafe(asyncio.sleep(0), handler.loop).result()

    assert await handler.outcome(cluster, database.engine, slow) == "timed out"
    await asyncio.to_thread(released.wait, 60)
    assert database.texts() == []


async def test_a_timeout_in_a_coroutine_rolls_back(cluster, async_database, async_engine):
    handler = Impatient()

    async def slow(session, text: str) -> None:
        session.add(Booking(text=text))
        await session.flush()
        await handler.expire()
        await asyncio.sleep(60)

    assert await handler.outcome(cluster, async_engine, slow) == "timed out"
    assert async_database[0].texts() == []


async def test_a_timeout_during_the_commit_comes_too_late(cluster, database, monkeypatch):
    handler = Impatient()
    Faults(database.engine, monkeypatch).after_commit.append(handler.expire_from_thread)
    assert await handler.outcome(cluster, database.engine, book) == 1
    assert handler.timeout.when() is not None
    assert database.texts() == ["tea"]


async def test_a_timeout_while_the_outcome_is_recorded_comes_too_late(cluster, lite, faults):
    outages = []

    async def impatient(ctx, engine):
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(2):
                return await transaction(ctx, engine, book, "tea")
        return "timed out"

    def lose_leader(_):
        outages.append(asyncio.run_coroutine_threadsafe(cluster.lose_leader(5), loop))

    loop, run = asyncio.get_running_loop(), Deploys(cluster)
    faults.after_commit.append(lose_leader)
    await run.deploy(impatient, lite.engine)
    assert (await run.result(), lite.texts(), len(outages)) == (1, ["tea"], 1)


# ---- a predecessor that does not know that it has lost the task


async def test_a_failure_fences_the_earlier_holder(cluster, postgresql, monkeypatch):
    """The first worker stops before its marker, and its clock and heartbeats tell it nothing."""
    monkeypatch.setattr(Execution, "check_cancelled", lambda _: None)
    agent, loop = Agent(), asyncio.get_running_loop()
    has_stopped, may_continue, has_ended = asyncio.Event(), threading.Event(), asyncio.Event()

    def book_if_open(session) -> int:
        if has_stopped.is_set():
            raise ValueError("closed")
        number = book(session, "tea")
        loop.call_soon_threadsafe(has_stopped.set)
        may_continue.wait(60)
        return number

    @agent.task()
    def work(ctx: TaskContext) -> str:
        is_first = not has_stopped.is_set()
        try:
            return str(transaction(ctx, postgresql.engine, book_if_open))
        except ValueError:
            return "not booked"
        finally:
            if is_first:
                loop.call_soon_threadsafe(has_ended.set)

    workers = cluster.work(agent)
    handle = await work.submit()
    await has_stopped.wait()
    workers.kill()
    assert await handle.result() == "not booked"
    may_continue.set()
    await has_ended.wait()
    assert postgresql.texts() == []
