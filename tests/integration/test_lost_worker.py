"""A worker dies: its tasks are released promptly, and only a task that keeps crashing is blamed."""

from __future__ import annotations

import asyncio
import contextlib
import json
import signal
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import psutil
import pytest

from agentnode.runners.quarantine import POOL_SIZE
from coord.client import Client, TaskSpec, TaskState
from tests.support.agent_processes import agent, children_of
from tests.support.rpc import local_node
from tests.support.secured_endpoint import secured_endpoint
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.timeout(400)]

# It outlives its worker by a second, during which the task must stay claimed.
COMMAND = """
import os, pathlib, sys, time
sys.stdin.read()
parent = os.getppid()
pathlib.Path("started-command").touch()
while os.getppid() == parent:
    time.sleep(0.01)
time.sleep(1)
pathlib.Path("ended").touch()
"""

HANDLERS = """
import asyncio, os, signal, subprocess, sys, time
from pathlib import Path
from agentnode import Agent, Context

agent = Agent()

def pay(task_id):
    with open("payments", "a") as payments:
        print(task_id, file=payments)

@agent.task()
async def resume(ctx: Context) -> int:
    await ctx.step(pay, ctx.task_id)
    if not (marker := Path(f"started-{ctx.task_id}")).exists():
        marker.touch()
        await asyncio.Event().wait()
    return os.getpid()

@agent.task()
async def neighbour(seconds: float) -> None:
    await asyncio.sleep(seconds)

@agent.task()
async def poison(seconds: float) -> None:
    await asyncio.sleep(seconds)
    os.kill(os.getpid(), signal.SIGKILL)

@agent.task()
async def hang() -> None:
    time.sleep(600)

@agent.task(process=True)
async def blocked() -> None:
    Path(f"started-{os.getpid()}").touch()
    time.sleep(600)

@agent.task()
def shell_out() -> None:
    subprocess.run([sys.executable, "command.py"])

@agent.task()
def crash_in_effect(ctx) -> None:
    ctx.once("pay", lambda: (pay(ctx.task_id), os._exit(1)))

@agent.task(process=True)
def crash_after_fork() -> None:
    if child := os.fork():
        Path(f"started-{child}").touch()
    else:
        time.sleep(60)
    os._exit(1)

@agent.task(process=True)
def browse() -> None:
    browser = subprocess.Popen(["sleep", "60"])
    Path(f"started-{browser.pid}").touch()
    browser.wait()

@agent.mailbox("chat")
async def chat(ctx: Context) -> None:
    for _ in range(2):
        message = await ctx.receive_message()
        if message.value != "note":
            await ctx.reply(message, await ctx.step(os.getpid))
    ctx.restart()

@agent.task()
async def sleeper(ctx: Context) -> None:
    await ctx.sleep(3_600_000)
"""

LOCKING_HANDLERS = """
import asyncio, subprocess
from pathlib import Path
from agentnode import Agent, Context

agent = Agent()

def build():
    daemon = subprocess.Popen(["sleep", "600"], start_new_session=True)
    Path("daemon").write_text(str(daemon.pid))
    script = "sleep 600 & : > started-$!; : > started-$$; wait"
    subprocess.run(["/bin/sh", "-c", script], env={}, process_group=0)

@agent.task()
async def locked(ctx: Context) -> None:
    async with ctx.lock("repository"):
        await ctx.step(asyncio.to_thread, build)
"""
READY = "leases are renewed by a separate process"


@pytest.fixture
async def client(tmp_path: Path) -> AsyncIterator[Client]:
    (tmp_path / "handlers.py").write_text(HANDLERS)
    (tmp_path / "command.py").write_text(COMMAND)
    (tmp_path / ".coordignore").write_text("started-*\npayments\n")  # so a restart is no deploy
    async with local_node() as node, Client(node.address) as opened:
        yield opened


def worker(
    folder: Path, client: Client, *more: str, command: bool = False, lease_ms: int = 3_600_000
):
    """Start a worker. By default, its leases outlast the test, so only a keeper can end them."""
    options = ["--endpoints", client.endpoints[0], "--queues", "default", "--slots", "1000"]
    options += ["--lease-ttl-ms", str(lease_ms), "--drain-timeout-ms", "0", *more]
    if command:
        return agent(folder, "exec", *options, "--", sys.executable, "command.py")
    return agent(folder, "run", "handlers.py", *options)


async def submit(client: Client, kind: str, count=1, seconds=None, **options) -> list[str]:
    payload = json.dumps({} if seconds is None else seconds).encode()
    specs = [TaskSpec("default", payload, type=kind, **options)] * count
    return [task.task_id for task in await client.tasks.submit_many(specs)]


async def lose_once(client: Client, count: int) -> None:
    """Make the ready tasks lose a lease."""
    async with Client(client.endpoints) as other:
        assert len(await other.tasks.claim(["default"], max_tasks=count)) == count


def started(folder: Path) -> list[Path]:
    return list(folder.glob("started-*"))


def is_running(marker: Path) -> bool:
    try:
        return psutil.Process(int(marker.name.split("-")[1])).status() != "zombie"
    except psutil.NoSuchProcess:
        return False


@pytest.mark.slow
async def test_tasks_that_were_lost_together_resume_in_the_spare_itself(client, tmp_path) -> None:
    ids = await submit(client, "resume", 50)
    async with worker(tmp_path, client) as first:
        await eventually(lambda: len(started(tmp_path)) == len(ids), 60)
        first.signal(signal.SIGKILL)
    async with worker(tmp_path, client) as spare:
        tasks = await client.tasks.wait(ids, timeout_ms=60_000)
    assert {(json.loads(task.result), task.lost_leases) for task in tasks} == {(spare.pid, 1)}
    assert sorted((tmp_path / "payments").read_text().split()) == sorted(ids)


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
@pytest.mark.parametrize("kind", ["command", "blocked"])
async def test_a_task_is_released_only_after_its_processes_end(client, tmp_path, kind) -> None:
    async with worker(tmp_path, client, command=kind == "command") as first:
        await eventually(lambda: READY in first.log, 60)
        ids = await submit(client, kind, max_lost_leases=1)
        await eventually(lambda: started(tmp_path), 60)
        first.signal(signal.SIGKILL)
        (task,) = await client.tasks.wait(ids, timeout_ms=60_000)
    assert task.lost_leases == 1
    if kind == "blocked":
        assert not is_running(started(tmp_path)[0])
    else:
        assert (tmp_path / "ended").exists()


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
async def test_a_workers_subprocesses_die_before_its_task_is_released(client, tmp_path) -> None:
    (tmp_path / "handlers.py").write_text(LOCKING_HANDLERS)
    async with worker(tmp_path, client) as first:
        ids = await submit(client, "locked", max_lost_leases=1)
        await eventually(lambda: len(started(tmp_path)) == 2 and READY in first.log, 60)
        daemon = psutil.Process(int((tmp_path / "daemon").read_text()))
        family = psutil.Process(first.pid).children(recursive=True)
        sibling = psutil.Popen(["sleep", "600"])  # in the worker's group, as in a shell pipeline
        try:
            first.signal(signal.SIGKILL)
            (task,) = await client.tasks.wait(ids, timeout_ms=60_000)
            assert task.lost_leases == 1
            assert not any(map(is_running, started(tmp_path)))
            assert daemon.status() != "zombie"
            assert sibling.poll() is None
        finally:
            for one in (*family, sibling):
                with contextlib.suppress(psutil.NoSuchProcess):
                    one.kill()
            sibling.wait()


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
@pytest.mark.parametrize(
    "survivor", ["keeper", pytest.param("supervisor", marks=[pytest.mark.long, pytest.mark.gate])]
)
async def test_the_subprocesses_of_an_earlier_release_die_too(
    client, tmp_path, monkeypatch, survivor
) -> None:
    def deploy(folder: Path, name: str, *options: str):
        folder.mkdir()
        start = f"    await ctx.step(str, {name!r})\n    await ctx.wait('go')\n    async with"
        source = LOCKING_HANDLERS.replace("    async with", start)
        source = source.replace("def build():", f"def build():\n    os.chdir({str(tmp_path)!r})")
        (folder / "handlers.py").write_text(f"import os\n{source}")
        return worker(folder, client, "--pin-releases", *options)

    monkeypatch.setenv("COORD_RELEASE_KEY", "a key for tests only")
    ids = await submit(client, "locked", max_lost_leases=1)
    async with deploy(tmp_path / "old", "old") as first:
        await eventually(lambda: "task waits" in first.log, 60)
    count = 2 if survivor == "supervisor" else 1
    async with deploy(tmp_path / "new", "new", "--processes", str(count)) as second:
        await eventually(lambda: second.log.count(READY) == count, 60)
        await client.tasks.signal(ids[0], "go", b"null")
        await eventually(lambda: len(started(tmp_path)) == 2, 60)
        family = psutil.Process(second.pid).children(recursive=True)
        daemon = psutil.Process(int((tmp_path / "daemon").read_text()))
        release = daemon.parent()
        assert "agentnode.releases.main" in release.cmdline()
        victim = release.parent()
        try:
            if survivor == "supervisor":
                (keeper,) = [one for one in children_of(victim.pid) if one != release]
                keeper.kill()
            victim.kill()
            (task,) = await client.tasks.wait(ids, timeout_ms=60_000)
            assert task.lost_leases == 1
            assert not any(map(is_running, started(tmp_path)))
            assert daemon.status() != "zombie"
        finally:
            for one in family:
                with contextlib.suppress(psutil.NoSuchProcess):
                    one.kill()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("count", "poisons", "seconds"),
    [
        (6, 1, 2),
        pytest.param(500, 1, 5, marks=pytest.mark.long),
        pytest.param(200, 5, 5, marks=pytest.mark.long),
    ],
)
async def test_only_poison_tasks_end_dead(client, tmp_path, count, poisons, seconds) -> None:
    good = await submit(client, "neighbour", count, seconds, max_attempts=1)
    good += await submit(client, "neighbour", 2, seconds, max_attempts=1, max_lost_leases=2)
    bad = await submit(client, "poison", poisons, 1, max_attempts=1)
    for _ in range(2):
        async with worker(tmp_path, client) as victim:
            assert await victim.wait(60) == -signal.SIGKILL
    async with worker(tmp_path, client) as survivor:
        waiting = asyncio.create_task(client.tasks.wait(good + bad, timeout_ms=300_000))
        while not waiting.done():
            assert len(children_of(survivor.pid)) <= POOL_SIZE + 1  # the keeper
            await asyncio.wait([waiting], timeout=0.2)
    tasks = waiting.result()
    assert {task.state for task in tasks[: len(good)]} == {TaskState.COMPLETED}
    for task in tasks[len(good) :]:
        assert (task.state, task.lost_leases) == (TaskState.DEAD, 2)
        assert "was killed by signal 9" in task.last_error


@pytest.mark.slow
async def test_a_suspect_that_blocks_its_process_does_not_hold_up_others(client, tmp_path) -> None:
    good = await submit(client, "neighbour", 2, 2, max_attempts=1, max_lost_leases=2)
    await submit(client, "hang", max_lost_leases=2)
    await lose_once(client, 3)
    async with worker(tmp_path, client, lease_ms=15_000) as spare:
        tasks = await client.tasks.wait(good, timeout_ms=120_000)
    assert {task.state for task in tasks} == {TaskState.COMPLETED}
    assert "its event loop was blocked" in spare.log


@pytest.mark.slow
async def test_the_crash_of_a_shared_process_repeats_no_effect(client, tmp_path) -> None:
    await submit(client, "neighbour", 1, 600, max_lost_leases=2)
    ids = await submit(client, "crash_in_effect", max_attempts=1, max_lost_leases=2)
    await lose_once(client, 2)
    async with worker(tmp_path, client):
        (task,) = await client.tasks.wait(ids, timeout_ms=60_000)
    assert (tmp_path / "payments").read_text().split() == ids
    assert "UnfinishedSideEffectError" in task.last_error


@pytest.mark.slow
async def test_a_forked_child_neither_hides_nor_survives_a_crash(client, tmp_path) -> None:
    ids = await submit(client, "crash_after_fork", max_attempts=1)
    async with worker(tmp_path, client):
        await eventually(lambda: started(tmp_path), 60)
        (task,) = await client.tasks.wait(ids, timeout_ms=20_000)
        assert "before the handler returned" in task.last_error
        await eventually(lambda: not is_running(started(tmp_path)[0]))


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
@pytest.mark.usefixtures("client")
@pytest.mark.parametrize(
    ("survivor", "kind"),
    [
        ("keeper", "shell_out"),
        pytest.param("supervisor", "shell_out", marks=[pytest.mark.long, pytest.mark.gate]),
        ("supervisor", "command"),
    ],
)
async def test_the_worker_role_suffices_to_release_tasks(
    tmp_path, monkeypatch, survivor, kind
) -> None:
    monkeypatch.setenv("COORD_RELEASE_KEY", "a key for tests only")
    async with secured_endpoint(tmp_path / "cluster") as admin:
        await admin.auth.put_user("al", roles=["worker"])
        token = await admin.auth.create_token(user="al")
        count = 2 if survivor == "supervisor" else 1
        options = ["--token", token.text, "--processes", str(count)]
        async with worker(tmp_path, admin, *options, command=kind == "command") as first:
            await eventually(lambda: first.log.count(READY) == count, 60)
            ids = await submit(admin, kind, max_lost_leases=1)
            await eventually(lambda: started(tmp_path), 60)
            family = psutil.Process(first.pid).children(recursive=True)
            (program,) = [one for one in family if one.cmdline()[1:] == ["command.py"]]
            # `agentnode exec` runs each command under a guard.
            child = program.parent() if kind == "command" else program
            victim = child.parent()
            if survivor == "supervisor":
                (keeper,) = [one for one in children_of(victim.pid) if one != child]
                keeper.kill()
            victim.kill()
            (task,) = await admin.tasks.wait(ids, timeout_ms=30_000)
            assert task.lost_leases == 1
            # A task's command may finish, whereas a handler's subprocess is killed.
            assert (tmp_path / "ended").exists() == (kind == "command")
            assert not is_running(Path(f"started-{program.pid}"))


@pytest.mark.slow
async def test_a_worker_continues_after_it_kills_a_handler_and_its_child(client, tmp_path) -> None:
    async with worker(tmp_path, client):
        (task_id,) = await submit(client, "browse")
        await eventually(lambda: started(tmp_path), 60)
        await client.tasks.cancel(task_id)
        await eventually(lambda: not is_running(started(tmp_path)[0]), 30)
        started(tmp_path)[0].unlink()
        await submit(client, "browse", max_attempts=2, backoff_initial_ms=1)
        await eventually(lambda: started(tmp_path), 60)
        (marker,) = started(tmp_path)
        psutil.Process(int(marker.name.split("-")[1])).parent().kill()
        await eventually(lambda: len(started(tmp_path)) == 2 and not is_running(marker), 30)
        for task in await client.tasks.list():
            await client.tasks.cancel(task.task_id)
        await eventually(lambda: not any(map(is_running, started(tmp_path))), 30)


@pytest.mark.slow
async def test_a_crash_counts_only_for_running_tasks(client, tmp_path) -> None:
    idle = await submit(client, "sleeper")
    running = await submit(client, "resume", max_lost_leases=1)
    idle += await submit(client, "resume", 20)
    async with worker(tmp_path, client, "--slots", "1") as first:
        await eventually(lambda: started(tmp_path), 60)
        first.signal(signal.SIGKILL)
        await client.tasks.wait(running, timeout_ms=60_000)
    assert {(await client.tasks.get(one)).lost_leases for one in idle} == {0}


@pytest.mark.slow
async def test_unlucky_agents_run_alongside_endless_suspects(client, tmp_path) -> None:
    async with worker(tmp_path, client):
        await client.mailboxes.request("chat/ann", "hello", timeout_ms=60_000)
        await client.mailboxes.delete("chat/ann", force=True)
    await client.mailboxes.send("chat/bob", "note")
    await submit(client, "neighbour", 100, 600)
    for _ in range(2):
        async with Client(client.endpoints) as other:
            left = 101
            while left > 0:
                claimed = await other.tasks.claim(["default"], max_tasks=200, wait_ms=5_000)
                left -= len(claimed)
    async with worker(tmp_path, client) as spare:
        isolated, restarted = [
            (await client.mailboxes.request("chat/bob", "pid", timeout_ms=60_000)).json()
            for _ in range(2)
        ]
        assert isolated != restarted == spare.pid
        assert len(children_of(spare.pid)) == 2  # with the keeper
