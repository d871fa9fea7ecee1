"""Several scripts, threads and directories around one embedded store."""

import asyncio
import os
import runpy
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from queue import SimpleQueue

import pytest

from agentnode import Agent, Context
from agentnode.errors import ClusterUnreachableError, WorkerRefusedError
from agentnode.hosting import host
from coord.client.embedded_store import close_stores
from coord.localcluster import free_base_port

pytestmark = [pytest.mark.integration, pytest.mark.slow]

SCRIPT = """
from agentnode import Agent, approve

agent = Agent(queue={queue!r})

@agent.task()
async def process() -> str:
    return {name!r}

@agent.workflow()
def flow():
    return process.node()

@agent.workflow()
def reviewed():
    return approve("go")
"""


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    yield tmp_path_factory.mktemp("store")
    close_stores()


@pytest.fixture(autouse=True)
def script(store, tmp_path, monkeypatch):
    def load(name, queue=tmp_path.name, top="process"):
        Path(f"{name}.py").write_text(SCRIPT.format(name=name, queue=queue))
        members = runpy.run_path(f"{name}.py")
        return members["agent"], members[top], members["reviewed"]

    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("COORD_ENDPOINTS", raising=False)
    monkeypatch.setenv("COORD_DIR", str(store))
    return load


@pytest.mark.parametrize("kind", ["task", "workflow"])
async def test_a_script_never_runs_the_work_of_a_namesake(script, kind):
    (billing, bill, reviewed), (shipping, ship, _) = script("billing"), script("shipping")
    async with billing.serve(queues=["idle"]):
        handle = await (bill.submit() if kind == "task" else reviewed.start())
        with pytest.raises(WorkerRefusedError, match=r"billing\.py:process and .* is running"):
            await asyncio.to_thread(shipping.run, ship)
    with pytest.raises(WorkerRefusedError, match=f"has not finished {kind}"):
        await asyncio.to_thread(shipping.run, ship)
    async with billing.serve(queues=["idle"]):
        await handle.cancel()
    assert await asyncio.to_thread(shipping.run, ship) == "shipping"


@pytest.mark.parametrize("top", ["process", "flow"])
def test_an_id_follows_a_moved_function_but_not_a_namesake(script, capsys, top):
    (billing, bill, _), (shipping, ship, _) = (
        script("billing", top=top),
        script("shipping", top=top),
    )
    assert billing.run(bill, id="a") == "billing"
    with pytest.raises(ValueError, match="different function"):
        shipping.run(ship, id="a")
    assert "both define task 'process'" in capsys.readouterr().err
    assert billing.run(bill, id="a") == "billing"
    capsys.readouterr()
    apart, own, _ = script("apart", queue="apart")
    assert apart.run(own, id="a") == "apart"
    Path("billing.py").write_text("from shipping import process")
    assert shipping.run(ship, id="a") == "billing"
    assert "both define" not in capsys.readouterr().err


def test_a_thread_that_returns_interrupts_no_step_of_another(monkeypatch):
    monkeypatch.setitem(host._TIMEOUTS, "drain_timeout_ms", 0)
    agent, steps, returned = Agent(), SimpleQueue(), threading.Event()
    started, all_running = threading.Event(), threading.Event()

    def think(number: int) -> None:
        steps.put(number)
        if steps.qsize() >= 6:
            all_running.set()
        assert returned.wait(60)

    @agent.task()
    async def child(ctx: Context, number: int) -> None:
        await ctx.step(asyncio.to_thread, think, number, key="think")

    @agent.task()
    async def long(ctx: Context) -> None:
        for one in [await ctx.start(child, number) for number in range(6)]:
            await one.result()

    @agent.task()
    def short() -> bool:
        started.set()
        return all_running.wait(60)

    with ThreadPoolExecutor() as pool:
        first = pool.submit(agent.run, short)
        assert started.wait(60)
        second = pool.submit(agent.run, long)
        assert first.result()
        returned.set()
        second.result()
    assert sorted(steps.get() for _ in range(steps.qsize())) == list(range(6))


def test_threads_all_get_a_startup_error_and_can_try_again(script, monkeypatch):
    agent, process, _ = script("app")
    with ThreadPoolExecutor() as pool:
        with monkeypatch.context() as down:
            down.setenv("COORD_ENDPOINTS", f"127.0.0.1:{free_base_port(1)}")
            down.setitem(host._TIMEOUTS, "connect_timeout_ms", 50)
            for one in [pool.submit(agent.run, process) for _ in range(3)]:
                assert isinstance(one.exception(), ClusterUnreachableError)
        assert pool.submit(agent.run, process).result() == "app"


async def test_a_forked_process_does_not_wait_for_its_parents_worker(script, monkeypatch):
    agent, process, _ = script("app")
    async with agent.serve():
        with monkeypatch.context() as forked:
            forked.setattr(host, "getpid", os.getppid)
            with pytest.raises(RuntimeError, match="spawn method"):
                await asyncio.to_thread(agent.run, process)


def test_a_change_of_directory_that_changes_the_store_is_reported(
    script, store, monkeypatch, capsys
):
    agent, process, _ = script("app")
    Path(".coord").symlink_to(store)
    monkeypatch.delenv("COORD_DIR")
    agent.run(process)
    assert "COORD_DIR" not in capsys.readouterr().err
    Path("out").mkdir()
    monkeypatch.chdir("out")
    agent.run(process)
    assert f"instead of {store}" in capsys.readouterr().err
