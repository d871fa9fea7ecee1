"""`coord lock acquire -- CMD` against a real node: killed, suspended, taken away."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
import time
from asyncio.subprocess import PIPE, Process
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import psutil
import pytest

from coord.client import Client
from tests.support.process_trees import DAEMON, watched
from tests.support.rpc import local_node
from tests.support.waiting import eventually

pytestmark = pytest.mark.integration
linux_only = pytest.mark.skipif(sys.platform != "linux", reason="needs a subreaper")

# Says who works, as a child of what was started.
COMMAND = "sh -c 'echo $$; exec sleep 60' & echo $$; wait"


def is_running(pid: int) -> bool:
    try:
        return psutil.Process(pid).status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


@asynccontextmanager
async def holder(address: str, ttl_ms: int) -> AsyncIterator[tuple[Process, list[int]]]:
    """A `coord lock acquire` whose command runs; with the processes of that."""
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "coord.cli", "--endpoints", address),
        *("lock", "acquire", "l", "--ttl-ms", str(ttl_ms), "--", "sh", "-c", COMMAND),
        stdout=PIPE,
        stderr=PIPE,
    )
    try:
        assert process.stdout is not None
        lines = [await asyncio.wait_for(process.stdout.readline(), 30) for _ in range(2)]
        yield process, [int(line) for line in lines]
    finally:
        if process.returncode is None:
            os.kill(process.pid, signal.SIGCONT)
            process.kill()
        await process.communicate()


@pytest.mark.slow
async def test_a_killed_holder_leaves_nothing_running_beside_the_next_one() -> None:
    async with local_node() as node, holder(node.address, 3_000) as (process, working):
        process.kill()
        async with Client(node.address) as client:
            assert await client.locks.acquire("l", wait_ms=30_000) is not None
            assert [pid for pid in working if is_running(pid)] == []


@pytest.mark.slow
async def test_a_suspended_holder_leaves_nothing_running_beside_the_next_one() -> None:
    async with local_node() as node, holder(node.address, 3_000) as (process, working):
        os.kill(process.pid, signal.SIGSTOP)
        async with Client(node.address) as client:
            assert await client.locks.acquire("l", wait_ms=30_000) is not None
            facts = ["pid", "ppid", "status", "cmdline"]
            running = [psutil.Process(pid).as_dict(facts) for pid in working if is_running(pid)]
            guards = psutil.Process(process.pid).children()
            os.kill(process.pid, signal.SIGCONT)
            # A survivor keeps the pipes open until it ends.
            _, errors = await asyncio.wait_for(process.communicate(), 90 if running else 30)
        assert not running, (working, guards, process.returncode, errors.decode())
        assert process.returncode == 1
        assert b"was lost" in errors


@pytest.mark.slow
async def test_a_lock_that_is_taken_away_ends_the_command() -> None:
    async with local_node() as node, holder(node.address, 4_500) as (process, working):
        async with Client(node.address) as client:
            lock = await client.locks.get("l")
            assert lock is not None
            await client.locks.release_by_token("l", lock.fencing_token)
        assert await asyncio.wait_for(process.wait(), 30) == 1
        assert [pid for pid in working if is_running(pid)] == []


@pytest.mark.slow
async def test_a_command_is_kept_beyond_two_leases() -> None:
    async with local_node() as node, holder(node.address, 3_000) as (process, working):
        held_until_s = time.monotonic() + 6.5
        await eventually(lambda: time.monotonic() > held_until_s)
        assert all(is_running(pid) for pid in working)
        process.terminate()
        assert await asyncio.wait_for(process.wait(), 30) == 143
        assert [pid for pid in working if is_running(pid)] == []


@asynccontextmanager
async def job(address: str, line: str, script: str) -> AsyncIterator[tuple[Process, str]]:
    """Run a line of bash as a job, with `$acquire` and the script in `$0`. Yield its first line."""
    acquire = f"{sys.executable} -m coord.cli --endpoints {address} lock acquire l"
    process = await asyncio.create_subprocess_exec(
        *("bash", "-c", line, script),
        env=os.environ | {"acquire": acquire},
        stdin=PIPE,
        stdout=PIPE,
        process_group=0,
    )
    try:
        yield process, (await asyncio.wait_for(process.stdout.readline(), 30)).decode()
    finally:
        if process.returncode is None:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
        await process.communicate()


def kill_guard(pid: int) -> None:
    (guard,) = psutil.Process(pid).children()
    guard.kill()


EVENTS = {
    "kill": lambda pid: os.kill(pid, signal.SIGTERM),
    "hangup": lambda pid: os.killpg(pid, signal.SIGHUP),
    "Ctrl-C": lambda pid: os.killpg(pid, signal.SIGINT),
    "Ctrl-Z": lambda pid: os.killpg(pid, signal.SIGTSTP),
    "the job is killed": lambda pid: os.killpg(pid, signal.SIGKILL),
    "the guard dies": kill_guard,
    "a suspended holder's guard dies": lambda pid: (os.kill(pid, signal.SIGSTOP), kill_guard(pid)),
}


@pytest.mark.slow
@linux_only
@pytest.mark.parametrize("event", EVENTS)
async def test_the_lock_outlasts_the_whole_tree(event: str) -> None:
    line = 'exec env --default-signal $acquire --ttl-ms 6000 -- sh -c "$0"'
    script = f"trap 'exit 0' HUP; trap 'exit 1' INT; timeout 60 sleep 60 & echo $$ $! $({DAEMON})"
    async with local_node() as node, job(node.address, line, f"{script}; wait") as (process, pids):
        with watched(pids) as running:
            assert len(running()) == 3
            EVENTS[event](process.pid)
            async with Client(node.address) as client:
                assert await client.locks.acquire("l", wait_ms=30_000) is not None
                assert running() == []


@pytest.mark.slow
@linux_only
async def test_a_command_keeps_nohup_its_descriptors_and_its_daemon() -> None:
    line = 'exec nohup $acquire -- sh -c "$0" <(echo data)'
    script = f'{DAEMON}; read go; cat "$0"; ls /proc/$$/fd; exit 3'
    async with local_node() as node, job(node.address, line, script) as (process, daemon):
        with watched(daemon) as running:
            os.killpg(process.pid, signal.SIGHUP)
            output, _ = await asyncio.wait_for(process.communicate(b"\n"), 30)
            assert (output.decode().split(), process.returncode) == (
                ["data", "0", "1", "2", "63"],
                3,
            )
            assert len(running()) == 1
