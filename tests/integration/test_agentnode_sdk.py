"""Task functions on a real node: `agentnode run` serves them, and handles bring their results."""

from __future__ import annotations

import asyncio
import importlib.util
import os
import re
import signal
import sys
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import psutil
import pytest
import pytest_asyncio

from agentnode import Rate, as_completed, gather
from coord.client import (
    Budget,
    Client,
    DeadlineError,
    NotFoundError,
    OutputChunk,
    OutputEnd,
    TaskFailedError,
    TaskState,
)
from tests.support.agent_processes import AgentProcess, agent
from tests.support.rpc import LocalNode, local_node
from tests.support.waiting import eventually

ROOT = Path(__file__).parents[2]
HELLO = ROOT / "examples" / "hello" / "tasks.py"

pytestmark = pytest.mark.integration

APP = '''
from __future__ import annotations

import asyncio
import ctypes
import os
import signal
import threading
import time
from dataclasses import dataclass

from agentnode import Agent, Context, Rate, Retry, TaskContext

agent = Agent()


@dataclass
class Page:
    url: str
    words: int


@agent.task(queue="web")
def read(url: str) -> Page:
    if url == "bad":
        raise LookupError("no such page")
    return Page(url, len(url))


@agent.task(queue="llm", retry=Retry(1))
async def summarize(ctx: Context, urls: list[str]) -> dict[str, int]:
    """Submits tasks of its own, to the cluster that it works for."""
    pages = [await read.options(idempotency_key=f"{ctx.task_id} {url}").submit(url) for url in urls]
    return {page.url: page.words for page in [await one.result() for one in pages]}


@agent.task(process=True, retry=Retry(1))
def compute(ctx: TaskContext, seconds: float) -> list[int]:
    """Leaves no turn to other threads of its process."""
    ctx.emit(os.getpid())
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        ctypes.PyDLL(None).usleep(100_000)  # holds the interpreter lock, and uses no CPU
    return [os.getpid(), ctx.once("effect", lambda: ctx.attempt)]


@agent.task(process=True, retry=Retry(1))
def crash(signal_number: int) -> None:
    os.kill(os.getpid(), signal_number)
    signal.pause()


@agent.task(process=True, rate=Rate(1_000))
def spell(ctx: TaskContext, word: str) -> str:
    for letter in word:
        ctx.emit(letter)
        ctx.cancelled.wait(0.03)  # an emitter sends every 25 ms
    return word


@agent.mailbox("tally", process=True)
def tally(ctx: TaskContext, total: int = 0) -> int:
    message = ctx.receive_message(returns=int)
    ctx.reply(message, total + message.value)
    if not total:
        ctx.restart(message.value)
    return total


@agent.task(process=True)
def leave_a_thread(ctx: TaskContext) -> int:
    def chatter() -> None:
        while True:
            ctx.emit("late")
            time.sleep(0.001)

    threading.Thread(target=chatter, daemon=True).start()
    return os.getpid()


@agent.task(process=True, retry=Retry(1))
def spend(ctx: TaskContext, limit: str) -> None:
    with ctx.limit(limit, cost=50):
        ctx.step(lambda: ctx.charge(limit, 100), key="charge")
    from coord.integrations.usage import charge_usage

    usage = {"input_tokens": 1_000}
    ctx.step(
        lambda: [charge_usage(ctx, None, usage, model="gpt-4o") for _ in range(150)], key="ask"
    )
    charge_usage(ctx, None, usage)
    ctx.charge(limit, 10)
    ctx.sleep(1)
    ctx.charge(limit, 1)
    ctx.client.kv.put(limit, "spent")
    os.kill(os.getpid(), signal.SIGKILL)


@agent.task(process=True, retry=Retry(1))
def die_in_request(ctx: TaskContext) -> None:
    from agentnode.handler.requests import begin_request

    for _ in range(120):
        begin_request(ctx, estimate={"model": 30}).billed({"input_tokens": 7}, {"model": 7})
    begin_request(ctx, estimate={"model": 30}).rejected()
    begin_request(ctx, estimate={"model": 30})
    with ctx.limit("model", cost=1_000), ctx.limit("model", cost=2_000):
        ctx.charge("model", 1)
        ctx.flush()
        os.kill(os.getpid(), signal.SIGKILL)


@agent.task()
async def wait(ctx: Context) -> None:
    ctx.report_progress(0.5)
    await asyncio.sleep(3_600)
'''


class Served(NamedTuple):
    address: str
    worker: AgentProcess


@pytest.fixture
async def node() -> AsyncIterator[LocalNode]:
    async with local_node() as running:
        yield running


@pytest.fixture
def app(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    """The module of the tasks, as a program that submits them imports it."""
    file = tmp_path / "app_of_tasks.py"
    file.write_text(APP)
    spec = importlib.util.spec_from_file_location("app_of_tasks", file)
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    monkeypatch.setitem(sys.modules, "app_of_tasks", module)
    monkeypatch.delenv("COORD_ENDPOINTS", raising=False)
    spec.loader.exec_module(module)
    return module


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def served(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Served]:
    """A node and a worker of the app, for all tests that leave both running."""
    folder = tmp_path_factory.mktemp("served")
    (folder / "app_of_tasks.py").write_text(APP)
    async with local_node() as node:
        run = ("run", "app_of_tasks.py", "--endpoints", node.address, "--slots", "4")
        async with agent(folder, *run) as worker:
            yield Served(node.address, worker)


@pytest.mark.slow
@pytest.mark.asyncio(loop_scope="module")
async def test_results_come_back_as_the_annotations_say(served: Served, app: Any) -> None:
    async with app.agent.connect(served.address):
        handle = await app.read.submit("a")
        assert await handle.result() == app.Page("a", 1)
        assert await handle.status() is TaskState.COMPLETED
        again = app.read.handle(handle.task_id)
        assert await again.result() == app.Page("a", 1)
        handles = await app.read.map([f"{'x' * n}" for n in range(200)])
        assert [page.words for page in await gather(*handles)] == [*range(200)]
        found = [await one.result() async for one in as_completed(handles + handles[:3])]
        assert sorted(page.words for page in found) == [*range(200)]
        assert await gather() == []
    assert "queues=['web', 'llm', 'default']" in served.worker.log


@pytest.mark.slow
@pytest.mark.asyncio(loop_scope="module")
async def test_a_handler_process_has_a_client_and_its_charges_outlive_it(
    served: Served, app: Any
) -> None:
    async with app.agent.connect(served.address) as client:
        await client.limits.set("usd", budget=Budget(1_000))
        handle = await app.spend.submit("usd")
        with pytest.raises(TaskFailedError, match="SIGKILL"):
            await handle.result()
        assert await client.kv.get("usd") is not None
        assert (await client.limits.get("usd")).spent == 111
        total = (await client.history.cost(run_id=handle.task_id)).total
        assert (total.calls, total.unpriced_calls, total.usd) == (151, 1, 0.375)


@pytest.mark.slow
@pytest.mark.asyncio(loop_scope="module")
async def test_the_open_request_of_a_dead_process_is_unknown(served: Served, app: Any) -> None:
    async with app.agent.connect(served.address) as client:
        await client.limits.set("model", budget=Budget(10_000))
        handle = await app.die_in_request.submit()
        with pytest.raises(TaskFailedError, match="SIGKILL"):
            await handle.result()
        assert (await client.limits.get("model")).spent == 120 * 7 + 30 + 1_000 + 1
        total = (await client.history.cost(run_id=handle.task_id)).total
        assert (total.calls, total.input_tokens) == (121, 120 * 7)


@pytest.mark.slow
@pytest.mark.asyncio(loop_scope="module")
async def test_an_agent_in_a_process_receives_replies_and_restarts(
    served: Served, app: Any
) -> None:
    async with app.agent.connect(served.address) as client:
        assert [(await client.mailboxes.request("tally", n)).json() for n in (2, 3)] == [2, 5]


@pytest.mark.slow
@pytest.mark.asyncio(loop_scope="module")
async def test_a_handler_submits_tasks_to_the_cluster_that_it_serves(
    served: Served, app: Any
) -> None:
    async with app.agent.connect(served.address):
        assert await (await app.summarize.submit(["a", "bc"])).result() == {"a": 1, "bc": 2}


@pytest.mark.slow
@pytest.mark.asyncio(loop_scope="module")
async def test_tasks_that_fail_are_cancelled_or_take_long(served: Served, app: Any) -> None:
    async with app.agent.connect(served.address):
        once = app.read.options(max_attempts=1)
        good, bad = await once.submit("good"), await once.submit("bad")
        with pytest.raises(TaskFailedError, match="LookupError: no such page"):
            await gather(good, bad)
        page, error = await gather(good, bad, return_exceptions=True)
        assert (page.words, type(error)) == (4, TaskFailedError)

        long = await app.wait.submit()
        with pytest.raises(DeadlineError, match=long.task_id):
            await long.result(timeout_ms=50)
        while (await long.info()).progress_permille != 500:  # noqa: ASYNC110 - nobody tells it
            await asyncio.sleep(0.01)
        assert await long.cancel("not wanted") is TaskState.CANCELLED
        with pytest.raises(TaskFailedError, match="cancelled: not wanted"):
            await long.result()
        dropped = re.compile(rf"task dropped.*task_id={long.task_id}\b")
        await eventually(lambda: dropped.search(served.worker.log))
        with pytest.raises(NotFoundError):
            await app.wait.handle("t99999").result()


@pytest.mark.slow
@pytest.mark.asyncio(loop_scope="module")
async def test_output_is_read_while_the_function_runs(served: Served, app: Any) -> None:
    async with app.agent.connect(served.address):
        for word in ("one", "after", "another"):
            handle = await app.spell.submit(word)
            events = [event async for event in handle.stream()]
            chunks = [one for one in events if isinstance(one, OutputChunk)]
            assert "".join(chunk.value for chunk in chunks) == word
            assert events[-1] == OutputEnd(TaskState.COMPLETED, "")
            later = [one async for one in handle.stream(after=chunks[0])]
            assert later[0] == chunks[1]
            await (await app.leave_a_thread.submit()).result()  # in the process of the next word


async def test_a_rate_is_a_limit_that_the_first_task_sets(node: LocalNode, app: Any) -> None:
    name, slow = "default/spell", Rate(1, period_ms=3_600_000, burst=1)
    async with Client(node.address) as client, app.agent.connect(client):
        await client.limits.set(name, slots=7, by="user")
        first = await app.spell.submit("a")
        limit = await client.limits.get(name)
        assert (limit.rate, limit.slots, limit.by) == (Rate(1_000, burst=100), 7, "user")
        assert (await client.tasks.get(first.task_id)).spec.limits == {name: 1}

        await app.spell.options(rate=slow).submit("a")
        assert (await client.limits.get(name)).rate == slow

        await client.limits.delete(name)
        with pytest.raises(NotFoundError, match=name):
            await app.spell.options(rate=slow).submit("a")
        await app.spell.options(rate=slow).submit("a")
        assert (await client.limits.get(name)).rate == slow


@pytest.mark.slow
async def test_handlers_that_compute_run_in_processes_that_stay(
    node: LocalNode, app: Any, tmp_path: Path
) -> None:
    run = ("run", "app_of_tasks.py", "--endpoints", node.address, "--slots", "2")
    async with (
        agent(tmp_path, *run, "--lease-ttl-ms", "3000") as worker,
        app.agent.connect(node.address),
    ):
        first = await gather(*await app.compute.map([4.0, 0.5]))
        pids = {pid for pid, _ in first}
        assert len(pids) == 2
        assert worker.pid not in pids
        assert [attempt for _, attempt in first] == [1, 1], "nobody lost a lease"
        assert {pid for pid, _ in await gather(*await app.compute.map([0.0] * 6))} <= pids
        for number, words in ((signal.SIGKILL, "SIGKILL"), (signal.SIGSEGV, "SIGSEGV")):
            handle = await app.crash.submit(int(number))
            with pytest.raises(TaskFailedError, match=f"handler's process was .*{words}"):
                await handle.result()
        hangs = await app.compute.submit(3_600.0)
        started = await anext(hangs.stream())
        assert isinstance(started, OutputChunk)
        await hangs.cancel()
        await eventually(lambda: not psutil.pid_exists(started.value))
        assert len(await gather(*await app.compute.map([0.0] * 2))) == 2, "no slot is stuck"
        children = psutil.Process(worker.pid).children(recursive=True)
        worker.signal(signal.SIGTERM)
        assert await worker.wait() == 0
        await eventually(lambda: not any(child.is_running() for child in children))


@pytest.mark.slow
async def test_a_worker_that_reloads_runs_what_its_sources_say_now(
    node: LocalNode, tmp_path: Path
) -> None:
    def write(word: str) -> None:
        task = f"@agent.task()\ndef say() -> str:\n    return {word}\n"
        (tmp_path / "words.py").write_text(f"from agentnode import Agent\nagent = Agent()\n{task}")

    async def said(client: Client) -> bytes:
        (task,) = await client.tasks.wait(
            [(await client.tasks.submit("default", type="say")).task_id], timeout_ms=60_000
        )
        return task.result

    write("'one'")
    run = ("run", "words.py", "--endpoints", node.address, "--reload")
    async with Client(node.address) as client, agent(tmp_path, *run) as worker:
        assert await said(client) == b'"one"'
        write("'two'")
        await eventually(lambda: worker.log.count("worker started") == 2)
        assert await said(client) == b'"two"'
        write("'two")
        await eventually(lambda: "waiting for source changes" in worker.log)
        assert "unterminated string literal" in worker.log
        write("'six'")
        assert await said(client) == b'"six"'
        worker.signal(signal.SIGTERM)
        assert await worker.wait() == 0


@pytest.mark.slow
async def test_the_hello_example_works_when_pasted(node: LocalNode, tmp_path: Path) -> None:
    (tmp_path / "tasks.py").write_text(HELLO.read_text("utf-8"))
    env = {**os.environ, "COORD_ENDPOINTS": node.address}
    async with agent(tmp_path, "run", "tasks.py", "--slots", "8", env=env):
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "tasks.py"), env=env, cwd=tmp_path, stdout=asyncio.subprocess.PIPE
        )
        out, _ = await process.communicate()
    assert out.decode() == "['Hello, Ada!', 'Hello, Grace!'] {'total': 10}\n"


@pytest.mark.slow
async def test_the_cluster_comes_from_the_environment_or_from_a_client(
    node: LocalNode, app: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with Client(node.address) as client:
        async with app.agent.connect(client) as used:
            assert used is client
            keyed = app.read.options(idempotency_key="k")
            first, second = await keyed.submit("a"), await keyed.submit("a")
            assert (first.task_id, first.existed, second.existed) == (second.task_id, False, True)
        assert len(await client.tasks.list()) == 1, "it is still open"
    program = "import asyncio, app_of_tasks as app; print(asyncio.run(app.read.submit('b')))"
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-c", program),
        env={**os.environ, "COORD_ENDPOINTS": node.address},
        cwd=Path(app.__file__).parent,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    said, _ = await process.communicate()
    assert re.fullmatch(r"Handle\('t\d+'\)\n", said.decode())
    async with Client(node.address) as client:
        clients = [one for one in await client.sessions.list() if one.kind == "client"]
    assert len(clients) <= 1, "the session of the program ended with it"
