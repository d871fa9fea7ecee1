"""Transactions inside `ctx.retrying`, and mistakes that stop a run."""

from decimal import Decimal

import pytest
import sqlalchemy as sa

from agentnode import Agent, Context, Retry, TaskContext
from coord.client import TaskFailedError
from coord.integrations.sql import transaction
from coord.testing import crash_everywhere
from tests.support.databases import book, sqlite

pytestmark = pytest.mark.slow

OUTAGES: list[str] = []


def book_despite_outages(session, text: str) -> int:
    number = book(session, text)
    if OUTAGES and OUTAGES[-1] == "function":
        raise ValueError(OUTAGES.pop())
    return number


def patient(cluster, database, *, plain=False, tries=4):
    agent, policy = Agent(), Retry(tries, backoff_initial_ms=60_000)

    async def in_coroutine(ctx: Context) -> int:
        with ctx.retrying(policy):
            return await transaction(ctx, database.engine, book_despite_outages, "tea")

    def in_thread(ctx: TaskContext) -> int:
        with ctx.retrying(policy):
            return transaction(ctx, database.engine, book_despite_outages, "tea")

    work = agent.task(name="work", retry=Retry(1))(in_thread if plain else in_coroutine)
    cluster.work(agent)
    return work


@pytest.mark.parametrize("plain", [False, True])
async def test_a_refused_connection_and_an_error_are_retried(cluster, lite, plain):
    @sa.event.listens_for(lite.engine, "do_connect")
    def refuse(*_):
        if OUTAGES and OUTAGES[-1] == "connection":
            raise ConnectionRefusedError(OUTAGES.pop())

    OUTAGES[:] = ["function", "function", "connection"]
    number = await (await patient(cluster, lite, plain=plain).submit()).result()
    assert (lite.rows(), OUTAGES) == ({number: "tea"}, [])


@pytest.mark.parametrize("sample", [5, pytest.param(None, marks=pytest.mark.long)])
async def test_all_tries_commit_once_wherever_the_worker_crashes(lite, sample):
    async def scenario(cluster):
        lite.reset()
        OUTAGES[:] = ["function"]
        number = await (await patient(cluster, lite).submit()).result()
        assert lite.rows() == {number: "tea"}

    await crash_everywhere(scenario, sample=sample)


async def test_the_last_failure_has_committed_nothing(cluster, lite):
    OUTAGES[:] = ["function"] * 3
    with pytest.raises(TaskFailedError, match="ValueError"):
        await (await patient(cluster, lite, tries=2).submit()).result()
    assert (lite.rows(), OUTAGES) == ({}, ["function"])


@pytest.mark.parametrize("key", [None, "copy"])
async def test_equal_calls_on_two_engines_need_keys(cluster, lite, tmp_path, key):
    agent = Agent()
    (folder := tmp_path / "copy").mkdir()

    @agent.task()
    async def work(ctx: Context) -> None:
        await transaction(ctx, lite.engine, book, "tea")
        await transaction(ctx, copy.engine, book, "tea", key=key)

    with sqlite(folder) as copy:
        cluster.work(agent)
        handle = await work.submit()
        await cluster.advance(5)
        assert ("Give each call its own key" in (await handle.info()).last_error) == (not key)
        assert copy.texts() == (["tea"] if key else [])


async def test_a_run_rolls_back_an_outcome_that_would_not_come_back_equal(cluster, lite):
    agent = Agent()

    def total(session):
        return Decimal(book(session, "tea"))

    @agent.task()
    async def work(ctx: Context) -> None:
        await transaction(ctx, lite.engine, total)

    cluster.work(agent)
    with pytest.raises(TaskFailedError, match=r"ReplayError: .* rolled back.* type Decimal"):
        await (await work.submit()).result()
    assert lite.texts() == []
