"""Transactions under crashes and freezes: simulated by `explore`, and of real processes."""

import asyncio
import contextlib
import signal

import psutil
import pytest
import sqlalchemy as sa

from agentnode import Agent, Context, TaskContext
from coord.client import Client
from coord.integrations.sql import markers, transaction
from coord.testing import explore
from examples.playground import ROOT, playground
from tests.support.databases import Booking, book
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


def two_bookings(database, *, plain):
    agent = Agent()

    async def in_coroutine(ctx: Context) -> list[int]:
        first = await transaction(ctx, database.engine, book, "tea")
        return [first, await transaction(ctx, database.engine, book, "tea")]

    def in_thread(ctx: TaskContext) -> list[int]:
        return [transaction(ctx, database.engine, book, "tea") for _ in range(2)]

    work = agent.task(name="work")(in_thread if plain else in_coroutine)

    async def scenario(cluster):
        database.reset()
        cluster.work(agent, workers=2)
        numbers = await (await work.submit()).result()
        await cluster.advance(minutes=3)  # until a frozen worker has woken up
        assert database.rows() == dict.fromkeys(numbers, "tea")
        assert len(set(numbers)) == 2

    return scenario


@pytest.mark.parametrize("seconds", [1, pytest.param(30, marks=pytest.mark.long)])
@pytest.mark.parametrize("plain", [False, True])
async def test_each_write_happens_once_under_any_faults(database, plain, seconds):
    assert await explore(two_bookings(database, plain=plain), seconds=seconds)


@pytest.mark.parametrize("async_database", ["aiosqlite", "asyncpg"], indirect=True)
async def test_a_simulated_crash_releases_the_locks(cluster, async_database, async_engine):
    agent = Agent()

    async def book_and_crash(session) -> None:
        session.add(Booking(text="tea", reference="unique"))
        await session.flush()
        if not cluster.crashes:
            await cluster.crash()

    @agent.task()
    async def work(ctx: Context) -> None:
        await transaction(ctx, async_engine, book_and_crash)

    cluster.work(agent)
    await (await work.submit()).result()
    assert async_database[0].texts() == ["tea"]


async def test_the_search_finds_a_missing_marker(lite, monkeypatch):
    monkeypatch.setattr(markers.Marker, "insert", lambda *_: None)
    others = ["freeze", "lost_reply", "leader", "reorder", "delay", "date"]
    with pytest.raises(AssertionError) as failure:
        await explore(two_bookings(lite, plain=False), seconds=120, without=others)
    assert "the worker crashes after step 'book' has run" in "".join(failure.value.__notes__)


@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.cluster(crash_permille=1)
async def test_a_thousand_runs_take_distinct_numbers(cluster, database):
    agent, engine = Agent(), database.engine.execution_options(isolation_level="SERIALIZABLE")

    def take_next_number(session) -> str:
        number = str(session.scalar(sa.select(sa.func.count(Booking.id))))
        book(session, number)
        return number

    @agent.task(max_lost_leases=100)
    async def work(ctx: Context) -> str:
        return await transaction(ctx, engine, take_next_number)

    handles = await asyncio.gather(*[work.submit() for _ in range(1_000)])
    cluster.work(agent, workers=4, slots=250)
    numbers = await asyncio.gather(*[one.result() for one in handles])
    assert cluster.crashes
    assert sorted(numbers) == sorted(database.texts()) == sorted(map(str, range(1_000)))


# ---- processes


@pytest.mark.long
@pytest.mark.integration
@pytest.mark.parametrize("form", ["thread", "async", "plain"])
@pytest.mark.parametrize("kind", ["postgresql", "lite"])
def test_workers_are_killed_and_frozen(request, tmp_path, monkeypatch, kind, form):
    """See `tests.support.sql_worker` for the points."""
    database = request.getfixturevalue(kind)
    points = "before write", "after write", "before commit", "after commit"
    faults = [(name, point) for name in ("SIGKILL", "SIGSTOP") for point in points]
    for name, value in {"SQL_URL": database.url, "SQL_FOLDER": str(tmp_path)}.items():
        monkeypatch.setenv(name, value)
    with playground("tests.support.sql_worker", agents=2, nodes=1, python_path=ROOT) as place:
        numbers = asyncio.run(strike(place, tmp_path, form, faults))
    assert database.rows() == numbers  # the workers have ended, so no commit is still to come


async def strike(place, folder, form, faults):
    numbers = {}
    async with Client(place.cluster.endpoints) as client:
        for count, (name, point) in enumerate(faults):
            order = f"{name} {point}"
            payload = f'"{order}"'.encode()
            task_id = (await client.tasks.submit("default", payload, type=form)).task_id
            await eventually((folder / f"{order}.second").exists, what=f"a successor for {order}")
            if name == "SIGKILL":
                if count + 1 < len(faults):
                    place.fleet.start(f"b{count}")
            else:
                if point in ("before write", "after commit"):  # it holds no lock
                    await client.tasks.result(task_id, timeout_ms=60_000)
                with contextlib.suppress(psutil.NoSuchProcess):
                    psutil.Process(int((folder / order).read_text())).send_signal(signal.SIGCONT)
            numbers[int(await client.tasks.result(task_id, timeout_ms=120_000))] = order
    return numbers
