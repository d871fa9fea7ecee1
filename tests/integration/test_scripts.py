"""Scripts that call `agent.run`, and servers that use `agent.serve`, on real nodes."""

import asyncio
import contextlib
import contextvars
import logging
import os
import runpy
import signal
import sys
from contextlib import AsyncExitStack
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
import structlog

from agentnode import Agent, Context
from agentnode.errors import ClusterUnreachableError, LoadError
from agentnode.hosting import host
from agentnode.hosting.leaving import EffectTracker
from agentnode.runners.loading import load_registry
from coord.client import Client, JournalResult, JournalState, JournalWrite, TaskHandle
from coord.client.embedded_store import close_stores
from coord.localcluster import LocalCluster, free_base_port
from tests.support.page_project import save_files
from tests.support.pages import Page
from tests.support.rpc import local_node

pytestmark = pytest.mark.integration

APP = """
import asyncio, enum, os, sys, threading, time
from agentnode import Agent, Context, Retry

agent = Agent(version="1")

class Why(enum.Enum):
    BUSY = 1

class Refused(Exception):
    pass

async def first():
    print("first", flush=True)
    raise Refused(Why.BUSY)

def second():
    if "hang" in sys.argv:  # neither a thread nor a blocked loop may delay Ctrl-C
        asyncio.get_running_loop().run_in_executor(None, threading.Event().wait)
    print("second", flush=True)
    if "hang" in sys.argv:
        while True:
            time.sleep(0.05)

@agent.task(retry=Retry(1, max_lost_leases=int("limited" in sys.argv)))
async def job(ctx: Context) -> str:
    try:
        await ctx.step(first)
    except Refused as error:
        await ctx.step(str, "handled")
        await ctx.step(second)
        task = await ctx.client.tasks.get(ctx.task_id)
        assert (task.attempt, task.lost_leases, task.last_error) == (1, 0, "")
        return f"{error.args[0].name} in {__name__}"

@agent.task(process=True)
async def nest(depth: int) -> list[int]:
    inner = nest.options(idempotency_key=f"depth {depth}")
    return [os.getpid(), *(await (await inner.submit(depth - 1)).result() if depth else [])]

if __name__ == "__main__":
    if "nest" in sys.argv:
        os.cpu_count = lambda: 2
        print(len({os.getpid(), *agent.run(nest, 2)}))
    else:
        print(agent.run(job, id="a" if "named" in sys.argv else None))
"""


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.delenv("COORD_ENDPOINTS", raising=False)
    monkeypatch.setenv("COORD_DIR", str(tmp_path / ".coord"))
    (tmp_path / "app.py").write_text(APP)
    yield tmp_path
    close_stores()
    for name in ("words", "unguarded"):
        sys.modules.pop(name, None)


@pytest.fixture
async def start():
    async def end(process):
        if process.returncode is None:
            process.terminate()
        await process.wait()

    async def started(command):
        name, *args = command.split()
        program = Path(sys.executable).with_name(name)
        process = await asyncio.create_subprocess_exec(program, *args, stdout=-1)
        stack.push_async_callback(end, process)
        return process

    async with AsyncExitStack() as stack:
        yield started


async def output(process):
    printed, _ = await asyncio.wait_for(process.communicate(), 120)
    assert process.returncode == 0
    return printed.decode()


async def interrupted(process, number=signal.SIGKILL):
    printed = await asyncio.wait_for(process.stdout.readuntil(b"second\n"), 120)
    process.send_signal(number)
    assert await asyncio.wait_for(process.wait(), 120) == -number
    return printed.decode()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("is_configured", "signals"),
    [
        pytest.param(True, [signal.SIGKILL, signal.SIGINT], marks=pytest.mark.slow),
        pytest.param(
            False, [signal.SIGKILL, signal.SIGINT, signal.SIGTERM], marks=pytest.mark.long
        ),
    ],
)
async def test_interruptions_cost_no_step_attempt_or_lease(
    start, monkeypatch, capfd, is_configured, signals
):
    async with local_node() as node:
        if is_configured:
            monkeypatch.setenv("COORD_ENDPOINTS", node.address)
        printed = [await interrupted(await start("python app.py hang"), one) for one in signals]
        assert "".join(printed) == "first\n" + "second\n" * len(signals)
        assert "asyncio" not in capfd.readouterr().err  # in the traceback of Ctrl-C
        assert await output(await start("python -m app")) == "second\nBUSY in __main__\n"
    assert "agentnode: resuming job" in capfd.readouterr().err


@pytest.mark.long
@pytest.mark.parametrize("is_configured", [True, False])
async def test_a_kill_counts_if_the_task_sets_a_limit(start, monkeypatch, capfd, is_configured):
    async with local_node() as node:
        if is_configured:
            monkeypatch.setenv("COORD_ENDPOINTS", node.address)
        for _ in range(2):
            await interrupted(await start("python app.py hang limited named"))
    assert "which failed earlier" in capfd.readouterr().err


@pytest.mark.long
async def test_an_unfinished_run_moves_to_three_nodes_and_a_worker(start, monkeypatch, folder):
    await interrupted(await start("python app.py hang named"))
    await output(await start("coord backup create backups"))
    (backup,) = Path().glob("backups/*.backup")  # noqa: ASYNC240
    port = free_base_port(3)
    try:
        up = f"coord local up --dir nodes --no-web --base-port {port} --restore {backup}"
        await output(await start(up))
        monkeypatch.setenv("COORD_ENDPOINTS", f"127.0.0.1:{port}")
        await output(await start("coord cluster resume"))
        worker = await start("agentnode run app.py")
        assert await asyncio.wait_for(worker.stdout.readline(), 120) == b"second\n"
        assert await output(await start("python app.py named")) == "BUSY in app\n"
        worker.terminate()
        await worker.wait()
    finally:
        await asyncio.to_thread(LocalCluster(folder / "nodes").down, wipe=True)


@pytest.mark.slow
async def test_process_handlers_reach_the_store_and_lend_their_cpus(start, capfd):
    assert await output(await start("python app.py nest")) == "4\n"
    assert capfd.readouterr().err == ""


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:.*httpx")
def test_the_guide(folder, capsys):
    from starlette import testclient

    save_files(Page("guides/run-and-serve.md", "", "Serve from async code"), folder)
    runpy.run_path("words.py", run_name="__main__")
    assert "3" in capsys.readouterr().out.splitlines()
    with testclient.TestClient(runpy.run_path("web.py")["app"]) as web:
        assert web.post("/count", params={"text": "a b"}).json() == 2


def test_an_unguarded_call_is_refused_while_the_file_is_imported(folder):
    (folder / "unguarded.py").write_text(APP.replace('__name__ == "__main__"', "True"))
    with pytest.raises(LoadError, match="put the call under"):
        load_registry("unguarded.py")
    with pytest.raises(RuntimeError, match="put the call under"):
        runpy.run_path("unguarded.py", run_name="__mp_main__")
    assert not (folder / ".coord").exists()


async def test_a_cluster_that_is_down_is_an_error(folder, monkeypatch):
    address = f"127.0.0.1:{free_base_port(1)}"
    monkeypatch.setenv("COORD_ENDPOINTS", address)
    with pytest.raises(ClusterUnreachableError, match=f"{address} is unavailable"):
        await Agent().serve(connect_timeout_ms=50).__aenter__()
    assert not (folder / ".coord").exists()


async def test_serve_is_ready_for_all_threads_and_leaves_the_host_alone(capsys, caplog):
    agent, received = Agent(), asyncio.Queue()

    @agent.subscribe("news", subscription="read", from_end=True)
    async def read(text: str) -> None:
        structlog.get_logger().info("the application's own")
        received.put_nowait(text)

    def host_state():
        handlers = [signal.getsignal(one) for one in (signal.SIGINT, signal.SIGTERM)]
        return handlers, dict(os.environ), [*logging.root.handlers], structlog.is_configured()

    structlog.reset_defaults()
    caplog.set_level(logging.INFO, "agentnode")
    default = Client().endpoints
    async with local_node() as node, agent.connect(node.address):
        before = host_state()
        async with agent.serve() as client:
            assert (await client.topics.get("news")).subscriptions
            assert (host_state(), Client().endpoints[0]) == (before, node.address)
            await asyncio.to_thread(contextvars.Context().run, asyncio.run, read.submit("thread"))
            assert await received.get() == "thread"
    assert Client().endpoints == default
    (line,) = [
        one for one in capsys.readouterr().out.splitlines() if "own" in one or "worker" in one
    ]
    assert "the application's own" in line
    assert "worker started" in caplog.text


async def test_a_finished_script_interrupts_other_runs_but_not_their_effects(monkeypatch):
    monkeypatch.setitem(host._TIMEOUTS, "drain_timeout_ms", 0)
    agent, sent = Agent(), asyncio.Event()
    all_running, step_stopped = asyncio.Barrier(3), asyncio.Event()

    async def think() -> None:
        try:
            await all_running.wait()
            await asyncio.Event().wait()
        finally:
            step_stopped.set()

    async def send() -> None:
        await all_running.wait()
        await step_stopped.wait()
        sent.set()

    @agent.task()
    async def other(ctx: Context, has_effect: bool) -> None:
        await (ctx.once(send, key="mail") if has_effect else ctx.step(think))
        await asyncio.Event().wait()

    @agent.task()
    async def own() -> None:
        await all_running.wait()

    async with local_node() as node, agent.connect(node.address):
        handles = await other.map([True, False])
        await asyncio.to_thread(agent.run, own)
        assert [(await one.status()).name for one in handles] == ["READY", "READY"]
    assert sent.is_set()


@pytest.mark.slow
@pytest.mark.parametrize("end", [ConnectionError, TimeoutError])
@pytest.mark.parametrize("key", ["mail", "long" * 60])
async def test_an_effect_that_has_failed_does_not_delay_the_exit(monkeypatch, key, end):
    monkeypatch.setitem(host._TIMEOUTS, "drain_timeout_ms", 0)
    agent, caught = Agent(), asyncio.Event()

    async def send() -> None:
        if end is ConnectionError:
            raise end
        limits[0].reschedule(0)
        await asyncio.Event().wait()

    limits: list[asyncio.Timeout] = []

    @agent.task()
    async def other(ctx: Context) -> None:
        with contextlib.suppress(end):
            async with asyncio.timeout(None) as limit:
                limits.append(limit)
                await ctx.once(send, key=key)
        caught.set()
        await asyncio.Event().wait()

    @agent.task()
    async def own() -> None:
        await caught.wait()

    async with local_node() as node, agent.connect(node.address):
        handle = await other.submit()
        await asyncio.wait_for(asyncio.to_thread(agent.run, own), 20)
        assert (await handle.status()).name == "READY"


async def test_an_effect_that_begins_again_still_delays_the_exit():
    journal = AsyncMock()
    effects, task = EffectTracker(journal), TaskHandle("t1", 2)

    async def write(state, key, known=None):
        journal.write.return_value = [JournalResult(known, None)]
        await effects.write(task, [JournalWrite(JournalState[f"EFFECT_{state}"], key)])
        return bool(effects.unfinished)

    for step in "BEGUN a", "BEGUN b", "NOT_DONE b", "BEGUN b", "DONE a", "DONE a":
        assert await write(*step.split())
    assert await write("BEGUN", "b", Mock(state=JournalState.EFFECT_BEGUN, fencing_token=2))
    assert not await write("DONE", "b")
    for state in JournalState.EFFECT_DONE, JournalState.EFFECT_BEGUN:  # by an earlier attempt
        assert not await write("BEGUN", "c", Mock(state=state, fencing_token=1))
