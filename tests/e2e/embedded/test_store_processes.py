"""The embedded store while processes start, end and die."""

from __future__ import annotations

import asyncio
import os
import signal
from pathlib import Path

import psutil
import pytest

from coord.client import Client, TaskSpec, TaskState
from coord.client.embedded_store import StoreError, close_stores, use_store
from coord.embedded.spawning import hosts_agent
from tests.support.stores import Site, line_of, until_ended
from tests.support.waiting import eventually

HOUR_MS = 3_600_000
TOMORROW = "import time\nreal = time.time_ns\ntime.time_ns = lambda: real() + 86_400 * 10**9\n"


@pytest.mark.slow
async def test_only_a_dead_process_loses_its_tasks_even_if_the_node_crashes(site: Site) -> None:
    first = site.user("first", "--fork")
    dead = line_of(first)
    node, paused = site.node(), site.user("paused")
    held = line_of(paused)
    paused.send_signal(signal.SIGSTOP)
    first.kill()  # its forked child lives on
    first.wait()
    async with use_store() as store, Client(store.endpoint, timeout_ms=60_000) as client:
        assert site.node() == node
        assert (await client.tasks.get(dead)).state is TaskState.READY
        await client.locks.acquire("first", wait_ms=0)
        session_id = client.session_id
        node.kill()
        await until_ended(node)
        await client.kv.put("after", b"the crash")
        assert client.session_id == session_id
        assert (await client.tasks.get(held)).lost_leases == 0
        node = site.node()
    close_stores()
    paused.kill()
    await until_ended(node)


@pytest.mark.slow
async def test_a_day_after_a_power_cut_work_resumes_and_timers_are_due(site: Site) -> None:
    user = site.user("work")
    held = line_of(user)
    async with use_store() as store, Client(store.endpoint) as client:
        due = await client.tasks.submit("timers", b"", delay_ms=HOUR_MS)
        later = await client.tasks.submit("timers", b"", delay_ms=25 * HOUR_MS)
    close_stores()
    node = site.node()
    node.suspend()
    user.kill()
    user.wait()
    node.kill()
    site.patch_nodes(TOMORROW)
    for _ in range(2):  # the day counts only once
        async with use_store() as store, Client(store.endpoint) as client:
            task = await client.tasks.get(held)
            assert (task.state, task.lost_leases) == (TaskState.READY, 1)
            assert (await client.tasks.get(due.task_id)).state is TaskState.READY
            assert (await client.tasks.get(later.task_id)).state is TaskState.SCHEDULED
        close_stores()


@pytest.mark.long
@pytest.mark.parametrize("how", [signal.SIGINT, signal.SIGHUP, signal.SIGKILL])
async def test_simultaneous_starts_share_a_node_that_ends_with_them(site: Site, how: int) -> None:
    users = [site.user(f"user-{number}") for number in range(4)]
    assert len({line_of(user) for user in users}) == len(users)
    node = site.node()
    for user in users:
        assert node.is_running()
        os.killpg(user.pid, how)
        user.wait()
    await until_ended(node)
    assert (site.path / "node.log").read_text().count("node.serving") == 1


@pytest.mark.long
async def test_a_start_can_race_with_the_last_exit(site: Site) -> None:
    for number in range(8):
        user = site.user("work")
        task_id = line_of(user)
        close_stores()
        user.kill()
        user.wait()
        await asyncio.sleep(number * 0.003)  # into different phases of the node's exit
        async with use_store() as store, Client(store.endpoint) as client:
            task = await client.tasks.get(task_id)
            assert (task.state, task.lost_leases) == (TaskState.READY, number + 1)


@pytest.mark.long
async def test_a_thousand_tasks_and_large_values_survive_snapshots(site: Site) -> None:
    large = os.urandom(1_000_000)
    async with use_store() as store, Client(store.endpoint, timeout_ms=60_000) as client:
        kept = await client.tasks.submit("large", large)
        await client.tasks.submit_many([TaskSpec("many", b"")] * 1_000)
        for _ in range(1_000):
            assert await client.tasks.claim(["many"], lease_ttl_ms=HOUR_MS)
        await eventually(lambda: list(site.path.glob("data/snapshots/*.snapshot")))
    close_stores()
    async with use_store() as store, Client(store.endpoint) as client:
        tasks = await client.tasks.list(queue="many")
        assert [task.state for task in tasks] == [TaskState.READY] * 1_000
        assert (await client.tasks.get(kept.task_id)).spec.payload == large


@pytest.mark.long
async def test_an_idle_process_leaves_the_store(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("coord.client.embedded_store.LINGER_S", 0)
    monkeypatch.setattr("coord.embedded.sockets._OPEN_FILES", Path("none"))  # as on macOS
    async with use_store() as store, Client(store.endpoint) as client:
        await client.kv.put("key", b"")
        node = site.node()
    await until_ended(node)


def test_a_node_that_cannot_start_is_reported(site: Site) -> None:
    site.patch_nodes("import os; os._exit(3)")
    with pytest.raises(StoreError, match=r"exited with code 3; see .*node\.log"), use_store():
        pass


# Runs in a node just before it receives the store's files, which are then in flight.
BEFORE_RECEIVING = """
import os, select, socket, time
receive = socket.recv_fds
def recv_fds(parent, *arguments):
    select.select([parent], [], [])
    {}
    return receive(parent, *arguments)
socket.recv_fds = recv_fds
"""
REPORT_PARENT = """import psutil
    time.sleep(0.2)  # time for the parent to close its copy, if it does not wait
    held = psutil.Process(os.getppid()).net_connections("unix")
    print("held:", any(one.laddr.endswith("control.sock") for one in held), flush=True)"""


@pytest.mark.slow
def test_the_listening_socket_stays_open_until_the_node_has_it(site: Site) -> None:
    site.patch_nodes(BEFORE_RECEIVING.format(REPORT_PARENT))
    with use_store():
        assert "held: True" in (site.path / "node.log").read_text()
        held = psutil.Process().net_connections("unix")
        assert not any(one.laddr.endswith("control.sock") for one in held)


@pytest.mark.slow
def test_a_node_that_dies_with_the_files_in_flight_is_reported(site: Site) -> None:
    site.patch_nodes(BEFORE_RECEIVING.format("os._exit(4)"))
    with pytest.raises(StoreError, match="exited with code 4"), use_store():
        pass


SCRIPT = """
from agentnode import Agent
app = Agent()

@app.task()
async def answer() -> int:
    return 42

print("imported", flush=True)
if input() != "unused":
    print(app.run(answer))
"""


def test_only_a_script_that_hosts_its_agent_preloads_a_node() -> None:
    assert hosts_agent(SCRIPT.encode())
    assert not hosts_agent(SCRIPT.replace("app.run", "asyncio.run").encode())


@pytest.mark.parametrize(
    "fate",
    [
        pytest.param("used", marks=pytest.mark.slow),
        pytest.param("unused", marks=pytest.mark.long),
        pytest.param("ended", marks=pytest.mark.long),
    ],
)
async def test_a_preloaded_node(site: Site, capfd: pytest.CaptureFixture[str], fate: str) -> None:
    site.path.with_name("app.py").write_text(SCRIPT)
    script = site.python("app.py")
    line_of(script)
    (node,) = psutil.Process(script.pid).children()
    if fate == "ended":
        node.kill()
    printed, _ = script.communicate(fate)
    await until_ended(node)
    assert capfd.readouterr().err == ""
    if fate == "unused":
        assert not site.path.exists()
    else:
        assert printed == "42\n"
        assert (int((site.path / "node.lock").read_text()) == node.pid) == (fate == "used")


SLEEPER = """
from datetime import timedelta
from agentnode import Agent, Context

agent = Agent()

@agent.task()
async def nap(ctx: Context) -> str:
    await ctx.sleep(timedelta(hours=1))
    return "awake"

print(agent.run(nap, id="nap"))
"""


@pytest.mark.long
async def test_a_script_that_sleeps_for_an_hour_finishes_the_next_day(site: Site) -> None:
    site.path.with_name("app.py").write_text(SLEEPER)
    script = site.python("app.py")
    async with use_store() as store, Client(store.endpoint) as client, asyncio.timeout(90):
        while [one.state for one in await client.tasks.list()] != [TaskState.SUSPENDED]:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
    node = site.node()
    script.kill()
    close_stores()
    await until_ended(node)
    site.patch_nodes(TOMORROW)
    async with use_store():
        assert line_of(site.python("app.py")) == "awake"
