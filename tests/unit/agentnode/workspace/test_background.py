"""Processes and open files that outlast their steps."""

import asyncio
import contextlib
import functools
import os
import sqlite3
import subprocess
import sys
import time
from pathlib import Path

import pytest

from agentnode import Retry
from agentnode.base.work.trees import start_time
from agentnode.handler.requests import begin_request
from tests.support.workspaces import append, contents, shell, slow_disk, world

pytestmark = pytest.mark.slow
QUICKLY = Retry(3, backoff_initial_ms=10)


@pytest.fixture(autouse=True)
def _servers(disk):
    with contextlib.ExitStack() as world.stack:
        yield


def start_server(root: Path) -> None:
    """Start a shell that logs to a file, and return when it is older than any later step."""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
    with (root / "log").open("a") as log:
        server = subprocess.Popen("sh", cwd=root, stderr=log, **pipes)
    world.server, started = world.stack.enter_context(server), start_time(time.monotonic())
    while start_time(time.monotonic()) <= started:
        time.sleep(0.001)


def in_server(command: str) -> None:
    world.server.stdin.write(f"{command}; echo\n".encode())
    assert world.server.stdout.readline()


async def test_background_changes_join_the_next_commit(fleet):
    async def body(ctx):
        async with ctx.workspace() as root:
            await ctx.step(start_server, root)
            if not world.ran:
                in_server("printf 1 >&2; printf 2 > built")
            await ctx.step(append, root, "a", "3")
            await ctx.sleep(5_000)
            return await ctx.step(contents, root)

    assert await fleet.result(await fleet.start(body)) == {"log": "1", "built": "2", "a": "3"}


async def test_a_retry_takes_back_only_its_own_changes(fleet):
    def query(root):
        in_server("printf 1 >&2")
        append(root, "a", "3")

    async def body(ctx):
        async with ctx.workspace() as root:
            await ctx.step(start_server, root)
            in_server("printf 2 >> built")
            with ctx.retrying(QUICKLY):
                await ctx.step(query, root)
            return await ctx.step(contents, root)

    world.outages["3"] = 2
    expected = {"log": "111", "built": "2", "a": "3"}
    assert await fleet.result(await fleet.start(fleet.task(body, attempts=1))) == expected


@pytest.mark.parametrize("is_job", [True, False])
async def test_a_retry_ends_a_job_that_may_have_written_but_not_a_shell(fleet, is_job):
    def poll():
        world.ran.append("poll")
        if world.ran.count("poll") == 1:
            in_server("touch part")
            raise ConnectionError

    def start(root):
        if is_job:
            shell(root, "sleep 60 > /dev/null &")
        start_server(root)

    async def body(ctx):
        world.ran.append("handler")
        async with ctx.workspace() as root:
            await ctx.step(start, root)
            with ctx.retrying(QUICKLY):
                await ctx.step(poll)
            return await ctx.step(contents, root)

    assert await fleet.result(await fleet.start(fleet.task(body, attempts=1))) == {"log": ""}
    assert (world.ran.count("handler") > 1) == is_job


BANK = """
import random, sqlite3
db = sqlite3.connect("db")
db.executescript("pragma synchronous=off; create table t(amount, padding)")
db.executemany("insert into t values (0, zeroblob(4000))", [()] * 1000)
db.commit()
print(flush=True)
while True:
    for change in (n := random.randrange(10**6), -n):
        row = random.randint(1, 1000)
        db.execute("update t set amount = amount + ? where rowid = ?", (change, row))
    db.commit()
"""


def start_bank(root: Path) -> None:
    world.bank = subprocess.Popen([sys.executable, "-c", BANK], cwd=root, stdout=subprocess.PIPE)
    world.stack.callback(world.stack.enter_context(world.bank).kill)
    world.bank.stdout.readline()


def balance(root: Path) -> int:
    with contextlib.closing(sqlite3.connect(root / "db")) as database:
        return database.execute("select sum(amount) from t").fetchone()[0]


async def test_the_database_of_a_busy_server_is_stored_whole(fleet):
    async def body(ctx):
        async with ctx.workspace() as root:
            await ctx.step(start_bank, root)
            snapshots, balances = [], []
            for text in "123":
                await ctx.step(append, root, "a", text)
                snapshots.append(await ctx.snapshot_files(root))
            world.bank.terminate()  # a process that is still paused would not end
            world.bank.wait(30)
            for one in snapshots:
                await ctx.restore_files(root, one)
                balances.append(await ctx.step(balance, root))
            return balances

    assert await fleet.result(await fleet.start(body)) == [0, 0, 0]


@pytest.mark.parametrize("writes", [True, False])
async def test_a_server_does_not_excuse_the_handlers_own_command(fleet, writes):
    async def body(ctx):
        async with ctx.workspace() as root:
            await ctx.step(start_server, root)
            in_server("printf 1 >&2")
            os.system(f"touch {root}/a" if writes else "true")  # noqa: ASYNC221
            return await ctx.step(contents, root)

    handle = await fleet.start(body)
    if writes:
        assert ": 'a' in the workspace changed outside a step" in await fleet.error(handle)
    else:
        assert await fleet.result(handle) == {"log": "1"}


async def test_setup_can_start_the_server_again(fleet):
    async def body(ctx):
        async with ctx.workspace(setup=start_server) as root:
            await ctx.step(append, root, "log", "1")
            await ctx.sleep(5_000)
            await ctx.step(in_server, "printf 2 >&2")
            in_server("printf 3 >&2")
            return await ctx.step(contents, root)

    assert await fleet.result(await fleet.start(body)) == {"log": "123"}


@functools.cache
def connect(root):
    database = sqlite3.connect(root / "db", isolation_level=None)
    world.stack.callback(database.close)
    database.executescript("pragma journal_mode=wal; create table if not exists t(i)")
    return database


def insert(root: Path, row: str) -> str:
    connect(root).execute("insert into t values (?)", [row])
    append(root, "a", row)
    return "".join(one for (one,) in connect(root).execute("select i from t"))


@pytest.mark.parametrize("failures", [2, 9])
async def test_a_retry_loses_nothing_of_an_open_database(fleet, failures):
    async def body(ctx):
        async with ctx.workspace() as root:
            with ctx.retrying(QUICKLY):
                for row in "123":
                    await ctx.step(insert, root, row)
            await ctx.sleep(5_000)
            return await ctx.step(insert, root, "4")

    world.outages["2"] = failures
    handle = await fleet.start(fleet.task(body, attempts=1))
    assert world.ran.count("2") == 3
    if failures == 2:
        assert await fleet.result(handle) == "1234"
    else:
        assert "2 is down" in await fleet.error(handle)


async def test_a_restored_snapshot_replaces_an_open_database(fleet):
    async def body(ctx):
        async with ctx.workspace() as root:
            await ctx.step(insert, root, "1")
            files = await ctx.snapshot_files(root)
            await ctx.step(insert, root, "2")
            await ctx.restore_files(root, files)
            return await ctx.step(insert, root, "3")

    assert await fleet.result(await fleet.start(fleet.task(body, attempts=1))) == "13"


@pytest.mark.parametrize(
    ("is_seen", "is_model", "waits"),
    [(True, False, False), (False, True, False), (False, False, True)],
)
async def test_a_tool_waits_only_for_a_step_that_may_have_written(fleet, is_seen, is_model, waits):
    async def body(ctx):
        async def think():
            await asyncio.sleep(2)
            if is_model:
                begin_request(ctx)
            await asyncio.sleep(20)

        async with ctx.workspace() as root:
            tool = (append, root, "a", "1") if is_seen else (shell, root, "printf 1 >> a")
            await asyncio.gather(ctx.step(think), ctx.step(*tool, key="tool"))
            return await ctx.step(contents, root)

    handle = await fleet.start(body, seconds=10)
    assert bool(await fleet.entries(handle, "tool")) != waits
    fleet.workers.kill()
    await fleet.run(120)
    assert await fleet.result(handle) == {"a": "1"}


@pytest.mark.parametrize("after_s", [0.5, 1.5, 2.5, 3.5, 4.5])
async def test_a_step_that_begins_to_write_during_a_save_is_not_half_recorded(fleet, after_s):
    async def body(ctx):
        async with ctx.workspace() as root:

            async def late():
                await asyncio.sleep(after_s)
                append(root, "a", "2")
                await asyncio.sleep(30)

            await asyncio.gather(ctx.step(late, key="late"), ctx.step(append, root, "a", "1"))
            return await ctx.step(contents, root)

    with slow_disk(lambda: 1):
        handle = await fleet.start(body, seconds=20)
    fleet.workers.kill()
    await fleet.run(120)
    assert await fleet.result(handle) == {"a": "12"}
