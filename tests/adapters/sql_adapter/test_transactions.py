"""What `transaction` commits, as another connection to the database sees it."""

import asyncio
import contextvars
import dataclasses
import threading
from datetime import UTC, datetime
from decimal import Decimal

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import sessionmaker

from agentnode import Agent, Context, Retry, TaskContext, TaskFailedError, current_context, service
from coord.integrations.sql import transaction
from coord.testing import LocalCluster
from tests.support.databases import Booking, book

pytestmark = pytest.mark.slow

calls = []


@pytest.fixture(autouse=True)
def _no_calls():
    calls.clear()


async def run(cluster, engine, f, *args, plain=False, attempts=1, key=None):
    """Return the result of a task that makes one transaction."""
    agent = Agent()

    async def in_coroutine(ctx: Context):
        return await transaction(ctx, engine, f, *args, key=key)

    def in_thread(ctx: TaskContext):
        return transaction(ctx, engine, f, *args, key=key)

    task = agent.task(name="work", retry=Retry(attempts))(in_thread if plain else in_coroutine)
    async with cluster.work(agent):
        return await (await task.submit()).result()


@dataclasses.dataclass
class Receipt:
    number: int
    amount: Decimal
    at: datetime


def charge(session, text: str) -> Receipt:
    return Receipt(book(session, text), Decimal("1.10"), datetime(2030, 1, 1, tzinfo=UTC))


async def test_equal_calls_each_write_once_and_replay_with_their_types(cluster, database):
    agent, seen = Agent(), []

    @agent.task()
    async def work(ctx: Context) -> None:
        seen.append([await transaction(ctx, database.engine, charge, "tea") for _ in range(2)])
        await ctx.sleep(3_600_000)

    cluster.work(agent)
    await (await work.submit()).result()
    first, replayed = seen
    assert first == replayed
    assert [(one.number, one.amount, one.at.year) for one in first] == [
        (number, Decimal("1.10"), 2030) for number in (1, 2)
    ]
    assert database.texts() == ["tea", "tea"]


@pytest.mark.parametrize("plain", [False, True])
async def test_a_blocking_engine_stays_off_the_event_loop(cluster, database, plain):
    threads = set()
    for name in ("checkout", "before_cursor_execute", "commit", "rollback"):
        sa.event.listen(database.engine, name, lambda *_: threads.add(threading.get_ident()))
    assert await run(cluster, database.engine, book, "tea", plain=plain) == 1
    assert database.texts() == ["tea"]
    assert threading.get_ident() not in threads


async def test_an_async_engine_runs_both_kinds_of_function(cluster, async_database, async_engine):
    async def book_async(session, text: str, *, fails: bool = False) -> str:
        session.add(Booking(text=text))
        await session.flush()
        if fails:
            raise ValueError(text)
        await session.commit()
        return type(session).__name__

    agent = Agent()

    @agent.task(retry=Retry(1))
    async def work(ctx: Context) -> list:
        with pytest.raises(ValueError, match="fig"):
            await transaction(ctx, async_engine, book_async, "fig", fails=True)
        first = await transaction(ctx, async_engine, book_async, "tea")
        return [first, await transaction(ctx, async_engine, book, "jam")]

    cluster.work(agent)
    kind, number = await (await work.submit()).result()
    assert kind == "AsyncSession"
    assert async_database[0].texts() == ["tea", "jam"]
    assert async_database[0].rows()[number] == "jam"


async def test_the_row_is_stored_under_the_idempotency_key(cluster, lite):
    key = await run(cluster, lite.engine, lambda _: current_context().idempotency_key, key="read")
    assert lite.execute("SELECT idempotency_key FROM coord_transactions") == [(key,)]


async def test_a_direct_call_needs_no_cluster(lite):
    @Agent().task()
    def work(ctx: TaskContext) -> int:
        return transaction(ctx, lite.engine, book, "tea")

    assert [work(), work()] == [1, 2]


async def test_a_caught_database_error_is_rolled_back_and_replayed(cluster, database):
    agent = Agent()

    def book_twice(session) -> None:
        calls.append(book(session, "tea", "same"))
        book(session, "jam", "same")

    @agent.task(retry=Retry(1))
    async def work(ctx: Context) -> None:
        with pytest.raises(sa.exc.IntegrityError):
            await transaction(ctx, database.engine, book_twice)
        await ctx.sleep(3_600_000)

    cluster.work(agent)
    await (await work.submit()).result()
    assert (len(calls), database.texts(), database.markers()) == (1, [], [])


async def test_the_session_commits_and_rolls_back_inside_the_transaction(cluster, database):
    def f(session) -> None:
        with session.begin():
            book(session, "tea")
        book(session, "fig")
        session.rollback()
        session.add(Booking(text="jam"))
        session.commit()
        calls.append(None)
        if len(calls) == 1:
            raise ValueError("after the commit")

    with pytest.raises(TaskFailedError, match="all its writes were rolled back"):
        await run(cluster, database.engine, f)
    assert database.texts() == []
    await run(cluster, database.engine, f)
    assert database.texts() == ["tea", "jam"]


@pytest.mark.parametrize(
    "end",
    [
        lambda session: session.connection().commit(),
        lambda session: session.connection().rollback(),
        lambda session: session.execute(sa.text("commit;")),
    ],
)
async def test_the_connection_cannot_end_the_transaction(cluster, database, end):
    def f(session) -> None:
        book(session, "tea")
        end(session)

    with pytest.raises(TaskFailedError, match="tried to end its transaction"):
        await run(cluster, database.engine, f, attempts=3)
    assert database.texts() == []
    await run(cluster, database.engine, book, "jam")  # the pooled connection has nothing left
    assert database.texts() == ["jam"]


def orm_object(session):
    return session.get(Booking, book(session, "tea"))


def annotated_orm_object(session) -> Booking:
    return orm_object(session)


def wrong_type(session) -> Receipt:
    return book(session, "tea")


def coroutine(session):
    return asyncio.sleep(book(session, "tea"))


def durable_call(session):
    return book(session, "tea"), str(current_context().uuid())


@pytest.mark.parametrize(
    ("f", "error"),
    [
        (orm_object, "rolled back.*not a row or an ORM object"),
        (annotated_orm_object, "return annotation of 'annotated_orm_object' cannot be used"),
        (wrong_type, "rolled back.*does not match its return annotation"),
        (coroutine, "rolled back.*declare it with `async def`"),
        (durable_call, "is inside the transaction of step 'durable_call'"),
    ],
)
async def test_a_mistake_in_the_function_commits_nothing(cluster, lite, f, error):
    with pytest.raises(TaskFailedError, match=error):
        await run(cluster, lite.engine, f, plain=True)
    assert lite.texts() == []


async def test_autocommit_is_refused(cluster, database):
    created = sa.create_engine(database.url, isolation_level="AUTOCOMMIT")
    for engine in created, database.engine.execution_options(isolation_level="AUTOCOMMIT"):
        with pytest.raises(TaskFailedError, match="AUTOCOMMIT mode"):
            await run(cluster, engine, book, "tea")
    assert database.texts() == []
    await run(cluster, created.execution_options(isolation_level="SERIALIZABLE"), book, "tea")
    created.dispose()
    assert database.texts() == ["tea"]


async def test_async_autocommit_is_refused(cluster, async_database, async_engine):
    engine = async_engine.execution_options(isolation_level="AUTOCOMMIT")
    with pytest.raises(TaskFailedError, match="AUTOCOMMIT mode"):
        await run(cluster, engine, book, "tea")
    assert async_database[0].texts() == []


async def test_a_wrong_engine_gets_a_clear_error(cluster, lite):
    pytest.importorskip("aiosqlite")
    asynchronous = create_async_engine(lite.engine.url.set(drivername="sqlite+aiosqlite"))
    for engine, f, plain, error in (
        (lite.url, book, False, "engine is required, not str"),
        (sessionmaker(lite.engine), book, False, "engine is required, not sessionmaker"),
        (sa.create_engine("sqlite://"), book, False, "use a database file"),
        (asynchronous.sync_engine, book, False, "pass the AsyncEngine itself"),
        (asynchronous, book, True, "a plain handler cannot use an async engine"),
        (lite.engine, asyncio.sleep, False, "an async function cannot use a blocking engine"),
    ):
        with pytest.raises(TaskFailedError, match=error):
            await run(cluster, engine, f, plain=plain)


async def test_a_role_without_the_right_to_create_tables(cluster, postgresql):
    postgresql.execute("REVOKE CREATE ON SCHEMA public FROM PUBLIC")
    postgresql.execute("CREATE ROLE clerk LOGIN")
    postgresql.execute("GRANT ALL ON bookings, bookings_id_seq TO clerk")
    engine = sa.create_engine(postgresql.engine.url.set(username="clerk"))
    with pytest.raises(TaskFailedError, match=r"cannot be created \(permission denied") as failure:
        await run(cluster, engine, book, "tea")
    statement = str(failure.value).partition("DELETE on it: ")[2].splitlines()[0]
    postgresql.execute(statement)
    postgresql.execute("GRANT SELECT, INSERT, DELETE ON coord_transactions TO clerk")
    await run(cluster, engine, book, "tea")
    engine.dispose()
    assert postgresql.texts() == ["tea"]


async def test_the_rows_of_an_earlier_test_do_not_answer_for_a_new_run(lite):
    async with LocalCluster() as cluster:
        await run(cluster, lite.engine, book, "tea")
    async with LocalCluster() as cluster:
        with pytest.raises(TaskFailedError, match="empty that table before each test"):
            await run(cluster, lite.engine, book, "tea")


async def test_a_reused_task_id_writes_again(lite):
    for year in (2030, 2031):
        async with LocalCluster(start=datetime(year, 1, 1, tzinfo=UTC)) as cluster:
            await run(cluster, lite.engine, book, "tea")
    assert (lite.texts(), len(set(lite.markers()))) == (["tea", "tea"], 1)


# ---- conflicts


async def run_together(cluster, engine, f, count=2):
    """Return the results of concurrent tasks, each of which has one attempt."""
    agent = Agent()

    @agent.task(retry=Retry(1))
    async def work(ctx: Context, number: int):
        return await transaction(ctx, engine, f, number, key="together")

    cluster.work(agent, slots=count)
    handles = await asyncio.gather(*map(work.submit, range(count)))
    return await asyncio.gather(*[one.result() for one in handles])


@service
class Meeting:
    """At its first two calls, two threads wait for each other."""

    def __init__(self) -> None:
        self.barrier, self.tickets = threading.Barrier(2, timeout=60), [None, None]

    def __call__(self) -> None:
        if self.tickets:
            self.tickets.pop()
            self.barrier.wait()


async def test_a_serialization_failure_is_retried(cluster, database):
    meet = Meeting()

    def take_next_number(session, _) -> int:
        calls.append(number := session.scalar(sa.select(sa.func.count(Booking.id))))
        meet()
        book(session, str(number))
        return number

    engine = database.engine.execution_options(isolation_level="SERIALIZABLE")
    await run(cluster, engine, lambda _: None, key="nothing")  # creates the table
    assert sorted(await run_together(cluster, engine, take_next_number)) == [0, 1]
    assert calls[:2] == [0, 0]
    assert database.texts() == ["0", "1"]


async def test_a_deadlock_is_retried(cluster, postgresql):
    meet = Meeting()

    def lock_both(session, number: int) -> None:
        calls.append(book(session, str(number)))
        session.execute(sa.select(sa.func.pg_advisory_xact_lock(number)))
        meet()
        session.execute(sa.select(sa.func.pg_advisory_xact_lock(1 - number)))

    await run_together(cluster, postgresql.engine, lock_both)
    assert len(calls) > 2
    assert sorted(postgresql.texts()) == ["0", "1"]


async def test_two_workers_create_the_table_at_once(cluster, postgresql):
    meet = Meeting()

    @sa.event.listens_for(postgresql.engine, "before_cursor_execute")
    def before(connection, cursor, statement, *_):
        if "CREATE TABLE" in statement:
            meet()

    await run_together(cluster, postgresql.engine, lambda session, n: book(session, str(n)))
    assert sorted(postgresql.texts()) == ["0", "1"]


@pytest.mark.parametrize("loser", ["succeeds", "violates a constraint", "raises"])
async def test_the_loser_of_a_race_gets_the_outcome_of_the_winner(cluster, database, loser):
    def win(key: str) -> None:
        database.execute("INSERT INTO bookings (id, text, reference) VALUES (9, 'winner', 'r')")
        database.execute(
            "INSERT INTO coord_transactions VALUES (:key, '', '', 't1', 0, 1, 0, :outcome)",
            key=key,
            outcome=b'"winner"',
        )

    def f(session) -> str:
        # The winner is another worker, so it has a context of its own.
        contextvars.Context().run(win, current_context().idempotency_key)
        if loser == "raises":
            raise ValueError("already booked")
        book(session, "loser", None if loser == "succeeds" else "r")
        return "loser"

    assert await run(cluster, database.engine, f) == "winner"
    assert database.texts() == ["winner"]
