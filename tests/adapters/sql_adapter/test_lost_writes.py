"""Ordinary functions and handlers whose writes could be lost, repeated or misreported."""

import asyncio
from collections.abc import Iterable
from dataclasses import dataclass

import pytest
import sqlalchemy as sa

from agentnode import Agent, Context, PermanentError, TaskFailedError, current_context
from agentnode.replay.journal.store import Journal
from coord.integrations.sql import transaction
from coord.integrations.sql.database import TransientError
from coord.integrations.sql.markers import Marker
from tests.adapters.sql_adapter.test_doubt import Faults, book_or_give_up
from tests.adapters.sql_adapter.test_transactions import run
from tests.support.databases import Booking, book
from tests.support.deploys import Deploys
from tests.support.offline import replayed, verdicts

pytestmark = pytest.mark.slow


def generator(session):
    for text in "ab":
        yield book(session, text)


def lazy_member(session) -> dict[str, Iterable[int]]:
    return {"numbers": (book(session, text) for text in "ab")}


@pytest.mark.parametrize("f", [generator, lazy_member])
async def test_a_lazy_outcome_writes_inside_the_transaction(cluster, database, f):
    assert await run(cluster, database.engine, f) in ([1, 2], {"numbers": [1, 2]})
    assert database.texts() == ["a", "b"]


async def test_closing_the_session_does_not_drop_a_write(cluster, async_database, async_engine):
    def closes(session):
        with session:
            return book(session, "tea")

    async def closes_async(session):
        async with session:
            return await session.run_sync(book, "tea")

    def commits_first(session):
        with session, session.begin():
            book(session, "jam")

    for f in closes, closes_async:
        with pytest.raises(TaskFailedError, match="closed its session"):
            await run(cluster, async_engine, f)
    await run(cluster, async_engine, commits_first)
    assert async_database[0].texts() == ["jam"]


async def test_a_swallowed_error_in_an_aborted_transaction_is_no_success(cluster, postgresql):
    def swallows(session):
        book(session, "tea", "same")
        with pytest.raises(sa.exc.IntegrityError):
            session.execute(sa.insert(Booking).values(text="jam", reference="same"))

    with pytest.raises(TaskFailedError, match="current transaction is aborted"):
        await run(cluster, postgresql.engine, swallows)
    assert (postgresql.texts(), postgresql.markers()) == ([], [])


async def outcome_or_rollback(ctx, engine, f):
    try:
        return await transaction(ctx, engine, f)
    except Exception:
        return "rolled back"


async def test_a_nested_call_that_is_never_awaited_commits_nothing(cluster, lite):
    def nests(session):
        transaction(current_context(), lite.engine, book, "inner")
        return book(session, "outer")

    deploys = Deploys(cluster)
    await deploys.deploy(outcome_or_rollback, lite.engine, nests)
    assert (await deploys.result(), lite.texts()) == ("rolled back", [])


async def test_a_commit_through_the_driver_is_not_reported_as_a_rollback(cluster, database):
    def loads(session):
        book(session, "tea")
        session.connection().connection.commit()

    deploys = Deploys(cluster)
    await deploys.deploy(outcome_or_rollback, database.engine, loads)
    with pytest.raises(TaskFailedError, match="may have committed without a record"):
        await deploys.result()
    assert database.texts() == ["tea"]


async def test_a_full_journal_is_not_reported_as_a_rollback(cluster, lite, monkeypatch):
    def refuse(_journal, _items, on_written):
        on_written(PermanentError("the task's journal is full"))

    deploys, faults = Deploys(cluster), Faults(lite.engine, monkeypatch)
    faults.after_commit.append(lambda _: monkeypatch.setattr(Journal, "submit", refuse))
    await deploys.deploy(book_or_give_up, lite.engine)
    with pytest.raises(TaskFailedError, match="has committed, but the task's journal is full"):
        await deploys.result()
    assert lite.texts() == ["tea"]


async def test_another_database_is_refused(cluster, lite, monkeypatch):
    monkeypatch.setattr(lite.engine.dialect, "name", "mysql")
    with pytest.raises(TaskFailedError, match="only PostgreSQL and SQLite"):
        await run(cluster, lite.engine, book, "tea")


async def test_replay_and_check_do_not_connect(cluster, lite):
    def version(*texts):
        agent = Agent()

        @agent.task()
        async def work(ctx: Context) -> None:
            for text in texts:
                await transaction(ctx, lite.engine, book, text)
            await ctx.wait("never")

        return agent, work

    (old, work), connections = version("tea"), []
    cluster.work(old)
    task_id = (await work.submit()).task_id
    await cluster.advance(30)
    sa.event.listen(lite.engine, "checkout", lambda *_: connections.append(None))
    for texts, verdict in (["tea"], "continue"), (["jam"], "parked"), (["tea", "jam"], "parked"):
        agent, _ = version(*texts)
        report = await replayed(cluster.client, agent, task_id)
        assert ("Match" if verdict == "continue" else "Difference") in report
        assert await verdicts(cluster.client, agent) == {verdict: 1}
    assert (connections, lite.texts()) == ([], ["tea"])


# ---- a second try


@pytest.fixture
def conflict(monkeypatch):
    """The first try is rolled back after its function has returned."""
    insert = Marker.insert

    def fail_once(*_):
        monkeypatch.setattr(Marker, "insert", insert)
        raise TransientError("could not serialize access")

    monkeypatch.setattr(Marker, "insert", fail_once)


def book_all(session, texts):
    for text in texts:
        book(session, text)


def pop_all(session, texts):
    while texts:
        book(session, texts.pop())


async def outer_object(ctx, engine):
    row = Booking(text="tea")
    await transaction(ctx, engine, lambda session: session.add(row), key="add")


async def iterator(ctx, engine):
    lines = iter(["tea"])
    await transaction(ctx, engine, lambda session: book_all(session, lines), key="all")


async def emptied_in_a_branch(ctx, engine):
    await asyncio.gather(transaction(ctx, engine, pop_all, ["tea"]), ctx.sleep(1_000))


@pytest.mark.parametrize(
    ("handle", "error"),
    [
        (outer_object, "create or load ORM objects inside"),
        (iterator, "used up 'lines'"),
        (emptied_in_a_branch, "used up 'texts'"),
    ],
)
@pytest.mark.usefixtures("legacy_journal")  # a new run is refused before its second try
async def test_a_second_try_does_not_succeed_with_used_values(
    cluster, database, conflict, handle, error
):
    deploys = Deploys(cluster)
    await deploys.deploy(handle, database.engine)
    with pytest.raises(TaskFailedError, match=error):
        await deploys.result()
    await deploys.tasks.retry(deploys.task.task_id)
    await deploys.result()
    assert database.texts() == ["tea"]


@pytest.mark.usefixtures("legacy_journal")
async def test_a_committed_object_can_be_written_again(cluster, lite):
    async def handle(ctx):
        row = Booking(text="tea")
        await transaction(ctx, lite.engine, lambda session: session.add(row), key="add")
        row.text = "jam"
        await transaction(ctx, lite.engine, lambda session: session.add(row), key="update")

    deploys = Deploys(cluster)
    await deploys.deploy(handle)
    assert (await deploys.result(), lite.texts()) == (None, ["jam"])


async def emptied(ctx, engine):
    await transaction(ctx, engine, pop_all, ["tea"])


@pytest.mark.parametrize(
    ("handle", "error"),
    [
        (emptied, "changed its argument 'texts'"),
        (emptied_in_a_branch, "changed its argument 'texts'"),
        (iterator, "includes an iterator"),
        (outer_object, "changed the captured variable 'row'"),
    ],
)
async def test_a_changed_argument_is_refused(cluster, lite, handle, error):
    deploys = Deploys(cluster)
    await deploys.deploy(handle, lite.engine)
    with pytest.raises(TaskFailedError, match=error):
        await deploys.result()
    assert lite.texts() == []


# ---- a second attempt


async def commit_without_record(cluster, lite, monkeypatch, body, *settings):
    faults, deploys = Faults(lite.engine, monkeypatch), Deploys(cluster)
    faults.after_commit.append(faults.go_down)
    await deploys.deploy(body, lite.engine, *settings)
    with pytest.raises(TaskFailedError, match="cannot determine"):
        await deploys.task.result()
    faults.is_down = False
    return deploys


async def resume(deploys, body, *settings):
    await deploys.deploy(body, *settings)
    await deploys.tasks.retry(deploys.task.task_id)
    await deploys.cluster.advance(400)


async def in_branches(ctx, engine, order):
    async def one(text):
        await asyncio.sleep(order.index(text) * 300)
        await transaction(ctx, engine, lambda session: book(session, text), key="book")

    await asyncio.gather(one("a"), one("b"))


async def in_a_loop(ctx, engine, order):
    for text in order:
        await transaction(ctx, engine, lambda session: book(session, text), key="book")  # noqa: B023


@dataclass
class Line:
    text: str

    def save(self, session):
        return book(session, self.text)


async def as_methods(ctx, engine, order):
    for text in order:
        await transaction(ctx, engine, Line(text).save)


@pytest.mark.parametrize("handle", [in_branches, in_a_loop, as_methods])
async def test_closures_in_another_order_keep_their_keys(cluster, lite, monkeypatch, handle):
    deploys = await commit_without_record(cluster, lite, monkeypatch, handle, "ab")
    await resume(deploys, handle, lite.engine, "ba")
    if handle is in_branches:  # each replay waits longer for the branch that has committed
        await deploys.task.result()
    assert lite.texts() == (["a"] if await deploys.parked() else ["a", "b"])


async def inside_a_step(ctx, engine, argument, fails=False):
    async def outer(_):
        number = await transaction(ctx, engine, book, "tea")
        assert not fails
        return number

    return await ctx.step(outer, argument)


@pytest.mark.parametrize("has_failed", [False, True])
async def test_a_change_of_the_enclosing_step_parks_the_run(cluster, lite, monkeypatch, has_failed):
    if has_failed:
        deploys = Deploys(cluster)
        await deploys.deploy(inside_a_step, lite.engine, 1, True)
    else:
        deploys = await commit_without_record(cluster, lite, monkeypatch, inside_a_step, 1)
    await resume(deploys, inside_a_step, lite.engine, 2)
    assert lite.texts() == ["tea"]
    assert "'outer'" in await deploys.parked()


def counts_and_refuses(session):
    book(session, "failed login")
    session.commit()
    raise PermissionError("wrong password")


def refuses_after_a_block(session):
    with session.begin():
        book(session, "failed login")
    raise PermissionError("wrong password")


def refuses_after_a_savepoint(session):
    with session.begin_nested():
        book(session, "failed login")
    raise PermissionError("wrong password")


@pytest.mark.parametrize(
    ("f", "is_stopped"),
    [
        (counts_and_refuses, True),
        (refuses_after_a_block, True),
        (refuses_after_a_savepoint, False),
    ],
)
async def test_an_exception_that_undoes_a_commit_stops_the_run(cluster, lite, f, is_stopped):
    deploys = Deploys(cluster)
    await deploys.deploy(outcome_or_rollback, lite.engine, f)
    if is_stopped:
        with pytest.raises(TaskFailedError, match=r"PermissionError after session\.commit"):
            await deploys.result()
    else:
        assert await deploys.result() == "rolled back"
    assert lite.texts() == []
