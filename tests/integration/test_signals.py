"""Signals to real workers and their subprocesses: a fork does not stop the worker, and no outcome
that a shutdown has caused is recorded. The handlers keep a ledger in files."""

import asyncio
import json
import os
import runpy
import signal
import subprocess
import sys
from contextlib import asynccontextmanager, suppress

import psutil
import pytest

from coord.client import Client, TaskState
from tests.support.rpc import local_node
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.slow]

TOOL = "echo first; echo tool >> ledger; until [ -e go ]; do sleep 0.02; done; echo second"
APP = f"""
import asyncio, multiprocessing, os, signal, subprocess, sys, time
from concurrent.futures import ProcessPoolExecutor
from agentnode import Agent, Context, Retry, TaskContext
from agentnode.errors import SideEffectNotDoneError, UnfinishedSideEffectError

agent = Agent(queue="q")
task = agent.task(retry=Retry(1))
TOOL = ["sh", "-c", {TOOL!r}]

def tool(check: bool = False) -> str:
    return subprocess.run(TOOL, capture_output=True, text=True, check=check).stdout

async def async_tool() -> str:
    child = await asyncio.create_subprocess_exec(*TOOL, stdout=subprocess.PIPE)
    return (await child.communicate())[0].decode()

@task
def value(ctx: TaskContext) -> str:
    return ctx.step(tool)

@task
async def async_value(ctx: Context) -> str:
    return await ctx.step(async_tool)

@task
def fallback(ctx: TaskContext) -> str:
    try:
        return ctx.step(tool, True)
    except Exception:
        return "unreadable"

@task
def result() -> str:
    return tool()

@task
def failure() -> str:
    return tool(True)

@task
def checkpoint(ctx: TaskContext) -> str:
    text = ctx.checkpoint_json(default=None) or tool()
    ctx.save_checkpoint(text)
    return text

def send() -> str:
    try:
        return tool(True)
    except subprocess.CalledProcessError as error:
        raise SideEffectNotDoneError("the tool has refused") from error

@task
def effect(ctx: TaskContext) -> str:
    try:
        return ctx.once(send, key="send")
    except UnfinishedSideEffectError:
        return "unknown"

@agent.task(retry=Retry(1), process=True)
def apart(ctx: TaskContext) -> str:
    return ctx.step(tool)

def think() -> str:
    print("think", file=open("ledger", "a"), flush=True)
    while not os.path.exists("go"):
        time.sleep(0.02)
    return "first second"

@task
def no_subprocess(ctx: TaskContext) -> str:
    return ctx.step(think)

def fork_and_terminate() -> list[int]:
    fork, codes = multiprocessing.get_context("fork"), []
    with fork.Pool(2) as pool:
        assert pool.map(abs, [-1]) == [1]
    with ProcessPoolExecutor(1, fork) as executor:
        assert executor.submit(abs, -1).result() == 1
    for _ in range(5):
        if not (pid := os.fork()):
            time.sleep(10)
            os._exit(0)
        os.kill(pid, signal.SIGTERM)  # before the child has run
        codes.append(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
    return codes

@task
def forks() -> list[int]:
    return fork_and_terminate()

@task
async def async_forks() -> list[int]:
    return fork_and_terminate()

@agent.task(retry=Retry(1), process=True)
def forks_apart() -> list[int]:
    return fork_and_terminate()

async def serve():
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    async with agent.serve():
        await stop.wait()

@task
async def forever() -> None:
    await asyncio.Event().wait()

if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.default_int_handler)
    asyncio.run(serve()) if sys.argv[1] == "serve" else agent.run(forever, id="script")
"""
HOSTS = {
    "run": ["-m", "agentnode", "run", "app.py", "--slots", "10"],
    "serve": ["app.py", "serve"],
    "script": ["app.py", "script"],
    "exec": [
        *("-m", "agentnode", "exec", "--queues", "q", "--", "sh", "-c"),
        f"""trap 'echo 0; exit 0' TERM; printf '"%s"' "$( ({TOOL}) | xargs)" """,
    ],
}
IN_THE_GROUP = ["value", "async_value", "fallback", "result", "failure", "checkpoint", "effect"]


class Site:
    def __init__(self, folder, client):
        self.folder, self.client = folder, client
        (folder / "app.py").write_text(APP)
        (folder / "ledger").touch()

    @asynccontextmanager
    async def worker(self, host, *options):
        environment = {**os.environ, "COORD_ENDPOINTS": self.client.endpoints[0]}
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, *HOSTS[host], *options),
            cwd=self.folder,
            env=environment,
            stdin=subprocess.DEVNULL,
            start_new_session=True,
        )
        try:
            yield process
        finally:
            (self.folder / "go").touch()
            if process.returncode is None:
                process.kill()
            await process.wait()

    async def submit(self, types):
        submit = self.client.tasks.submit
        return [(await submit("q", type=one, max_attempts=1)).task_id for one in types]

    def ledger(self):
        return (self.folder / "ledger").read_text().split()

    async def start(self, types):
        ids = await self.submit(types)
        await eventually(lambda: len(self.ledger()) == len(types), 60)
        return ids

    async def results(self, ids):
        tasks = await self.client.tasks.wait(ids, timeout_ms=60_000)
        assert [(one.state, one.last_error) for one in tasks] == [(TaskState.COMPLETED, "")] * len(
            ids
        )
        return [json.loads(one.result) for one in tasks]


@pytest.fixture
async def site(tmp_path):
    async with local_node() as node, Client(node.address) as client:
        yield Site(tmp_path, client)


def signal_the_service(process):
    """Send SIGTERM to the worker and all its descendants, oldest first, as systemd does."""
    worker = psutil.Process(process.pid)
    for one in [worker, *sorted(worker.children(recursive=True), key=psutil.Process.create_time)]:
        with suppress(psutil.NoSuchProcess):
            one.terminate()


def words(results):
    return [" ".join(one.split()) for one in results]


@pytest.mark.parametrize(
    ("host", "number"),
    [("run", signal.SIGINT), ("serve", signal.SIGTERM), ("script", signal.SIGINT)],
)
async def test_a_signal_to_the_group_records_no_half_outcome(site, host, number, monkeypatch):
    options = ["--no-pin-releases"] if host == "run" else []  # `serve` continues the runs
    async with site.worker(host, *options) as first:
        ids = await site.start(IN_THE_GROUP)
        os.killpg(first.pid, number)
        await asyncio.wait_for(first.wait(), 30)
    monkeypatch.chdir(site.folder)
    agent = runpy.run_path("app.py", run_name="app")["agent"]
    async with agent.connect(site.client.endpoints[0]), agent.serve():
        assert words(await site.results(ids)) == ["first second"] * 6 + ["unknown"]
    assert len(site.ledger()) == 2 * 6 + 1, "the effect was not repeated"


SIGNALLED_AT_ONCE = """
import os, signal, subprocess
from agentnode.runners import sentinels

sentinels._PROGRAM = "import time; time.sleep(0.5)\\n" + sentinels._PROGRAM  # a busy machine
signal.signal(signal.SIGTERM, lambda *_: None)
with sentinels.sentinels():
    unsignalled = sentinels.watch()
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE):
        os.killpg(0, signal.SIGTERM)
    print(unsignalled.is_broken())
"""


ASKED_WHILE_STARTING = """
import os, signal, subprocess
from agentnode.runners import sentinels

sentinels._PROGRAM = "import time; time.sleep(0.5)\\n" + sentinels._PROGRAM
signal.signal(signal.SIGTERM, lambda *_: None)
sentinels._ECHO_TIMEOUT_S = 0.1
with sentinels.sentinels(), subprocess.Popen(["cat"], stdin=subprocess.PIPE):
    unsignalled = sentinels.watch()
    sentinels._ECHO_TIMEOUT_S = 30
    sentinels._sentinels._inner.wait_until_ready()
    os.killpg(0, signal.SIGTERM)
    print(unsignalled.is_broken())
"""


@pytest.mark.parametrize("program", [SIGNALLED_AT_ONCE, ASKED_WHILE_STARTING], ids=["slow", "late"])
def test_a_signal_right_after_the_start_is_noticed(program):
    command = [sys.executable, "-c", program]
    assert subprocess.check_output(command, start_new_session=True, text=True) == "True\n"


WITHOUT_SENTINELS = """
import shutil, signal, sys
from agentnode.runners import sentinels

{}
signal.signal(signal.SIGPIPE, signal.SIG_DFL)
with sentinels.sentinels():
    print(sentinels.watch().is_broken())
"""


@pytest.mark.parametrize("cause", ["sys.frozen = True", "sys.executable = shutil.which('false')"])
def test_a_missing_sentinel_raises_no_sigpipe(cause):
    command = [sys.executable, "-c", WITHOUT_SENTINELS.format(cause)]
    assert subprocess.check_output(command) == b"False\n"


@pytest.mark.parametrize(("host", "types"), [("run", ["apart", "value"]), ("exec", [""])])
async def test_a_signal_to_the_service_costs_no_attempt(site, host, types):
    async with site.worker(host) as first:
        ids = await site.start(types)
        signal_the_service(first)
        await asyncio.wait_for(first.wait(), 30)
    async with site.worker(host):
        assert words(await site.results(ids)) == ["first second"] * len(types)


@pytest.mark.parametrize(
    ("send", "types"), [(os.kill, IN_THE_GROUP), (os.killpg, ["no_subprocess", "apart"])]
)
async def test_a_signal_that_reaches_no_subprocess_drains(site, send, types):
    async with site.worker("run") as worker:
        ids = await site.start(types)
        send(worker.pid, signal.SIGTERM)
        (site.folder / "go").touch()
        assert await asyncio.wait_for(worker.wait(), 30) == 0
    assert words(await site.results(ids)) == ["first second"] * len(types)
    assert len(site.ledger()) == len(types)


@pytest.mark.parametrize(
    ("host", "names"),
    [
        ("run", ["forks", "async_forks", "forks_apart"]),
        ("serve", ["forks", "async_forks"]),
        ("script", ["forks", "async_forks"]),
        pytest.param("serve", ["forks_apart"], marks=pytest.mark.long),
        pytest.param("script", ["forks_apart"], marks=pytest.mark.long),
    ],
)
async def test_a_forked_child_ends_without_its_worker(site, host, names):
    async with site.worker(host) as worker:
        for name in names:
            assert await site.results(await site.submit([name])) == [[-signal.SIGTERM] * 5]
        assert worker.returncode is None
