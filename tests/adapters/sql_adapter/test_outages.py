"""A transaction waits for a database that refuses connections."""

import asyncio

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import create_async_engine

from agentnode import Agent, Context, Retry, TaskContext
from agentnode.base.outage import outage_delay_ms
from coord.client import Breaker, TaskFailedError
from coord.integrations.sql import transaction
from coord.integrations.sql.database import connect, is_transient, off_loop
from tests.support.databases import book
from tests.support.ports import free_port

pytestmark = pytest.mark.slow


class Server:
    """Refuses connections while it is down. It can also go down during a commit."""

    def __init__(self, database):
        self.is_down, self.engine = False, database.engine
        sa.event.listen(self.engine, "do_connect", self._connect)

    def _connect(self, *_):
        if self.is_down:
            raise ConnectionRefusedError("connection refused")

    def lose_the_next_reply(self):
        dialect, commit = self.engine.dialect, self.engine.dialect.do_commit

        def do_commit(connection):
            has_marker = connection.execute("SELECT * FROM coord_transactions").fetchall()
            commit(connection)
            if has_marker:
                dialect.do_commit, self.is_down = commit, True
                raise dialect.dbapi.ProgrammingError("Cannot operate on a closed database.")

        dialect.do_commit = do_commit


async def start(cluster, engine, *, plain=False, timeout_s=None, **options):
    agent = Agent()

    async def in_coroutine(ctx: Context):
        try:
            async with asyncio.timeout(timeout_s):
                return await transaction(ctx, engine, book, "tea")
        except TimeoutError:
            return "timed out"

    def in_thread(ctx: TaskContext):
        return transaction(ctx, engine, book, "tea")

    work = agent.task(name="work", retry=Retry(1), **options)(in_thread if plain else in_coroutine)
    cluster.work(agent)
    return await work.submit()


@pytest.mark.parametrize("plain", [False, True])
@pytest.mark.parametrize("has_committed", [False, True])
@pytest.mark.parametrize(("seconds", "state"), [(0.5, "CLAIMED"), (120, "SUSPENDED")])
async def test_a_restart_kills_nothing(cluster, lite, plain, has_committed, seconds, state):
    server = Server(lite)
    server.is_down = not has_committed
    if has_committed:
        server.lose_the_next_reply()
    handle = await start(cluster, lite.engine, plain=plain)
    await cluster.advance(seconds)
    assert (await handle.status()).name == state
    server.is_down = False
    assert {await handle.result(): "tea"} == lite.rows()


@pytest.mark.parametrize("has_committed", [False, True])
async def test_a_timeout_during_the_backoff_hides_no_commit(cluster, lite, has_committed):
    server = Server(lite)
    server.is_down = not has_committed
    if has_committed:
        server.lose_the_next_reply()
    handle = await start(cluster, lite.engine, timeout_s=20)
    await cluster.advance(30)
    server.is_down = False
    expected = (1, ["tea"]) if has_committed else ("timed out", [])
    assert (await handle.result(), lite.texts()) == expected


async def test_an_outage_counts_for_the_breaker(cluster, lite):
    await cluster.client.limits.set("db", breaker=Breaker(500, min_calls=1, open_ms=600_000))
    Server(lite).is_down = True
    await start(cluster, lite.engine, limits={"db": 1})
    await cluster.advance(70)
    assert (await cluster.client.limits.get("db")).breaker_state == "open"


async def test_only_an_unavailable_server_is_waited_for(cluster, postgresql):
    url = postgresql.engine.url
    handle = await start(cluster, sa.create_engine(url.set(database="typo")))
    began = cluster.now
    with pytest.raises(TaskFailedError, match="does not exist"):
        await handle.result()
    assert (cluster.now - began).total_seconds() < 1


async def test_postgresql_refuses_a_connection(cluster, postgresql):
    handle = await start(cluster, sa.create_engine(postgresql.engine.url.set(port=free_port())))
    await cluster.advance(10)
    assert (await handle.status()).name == "SUSPENDED"


@pytest.mark.parametrize(
    ("state", "expected"), [("40001", True), ("40P01", True), ("42P01", False)]
)
def test_pg8000_has_the_state_in_its_argument(state, expected):
    error = sa.exc.ProgrammingError("UPDATE", None, Exception({"S": "ERROR", "C": state}))
    assert is_transient(error) is expected


async def test_a_connection_to_a_demoted_primary_is_replaced(cluster, postgresql):
    engine = postgresql.engine
    await (await start(cluster, engine)).result()
    engine.dispose()
    with engine.begin() as pooled:
        pooled.exec_driver_sql("SET default_transaction_read_only = on")
    await (await start(cluster, engine)).result()
    assert postgresql.rows() == {1: "tea", 2: "tea"}


@pytest.mark.parametrize("async_database", ["asyncpg"], indirect=True)
async def test_it_is_an_outage_if_no_server_has_the_required_role(async_database):
    url = async_database[1].update_query_dict({"target_session_attrs": "standby"})
    with pytest.raises(Exception, match="target attribute") as raised:
        await off_loop(create_async_engine(url), connect)
    assert outage_delay_ms(raised.value) == 0
