"""Real debuggers stop real workers for longer than everything that they hold would last."""

import asyncio
import contextlib
import json
import os
import signal
import subprocess
import sys

import pytest

from coord.client import Client, TaskState
from tests.support.rpc import local_node
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.timeout(240)]

# Longer than a blocked loop is tolerated, plus a lease.
LONG_PAUSE_S = 50
APP = """
import asyncio, os, sys, time
from agentnode import Agent, Context, PermanentError, Retry, TaskContext

agent, bystander_ran = Agent(), asyncio.Event()
TTL_MS = int(os.environ["TTL_MS"])
STRICT = {"attempt_timeout_ms": TTL_MS, "progress_timeout_ms": TTL_MS, "retry": Retry(1)}

@agent.task(**STRICT)
async def bystander() -> int:
    bystander_ran.set()
    return 1

@agent.task(**STRICT)
async def coroutine(ctx: Context) -> str:
    async def step_when_locked(number: int) -> int:
        await locked.wait()
        return await ctx.step(abs, number)

    locked = asyncio.Event()
    in_flight = asyncio.gather(*map(step_when_locked, range(5)))  # outside the locks' blocks
    async with ctx.client.locks.lock("a") as a, ctx.client.locks.lock("b", ttl_ms=TTL_MS) as b:
        locked.set()
        for _ in range(4):
            await asyncio.sleep(0)
        breakpoint()
        ctx.check_cancelled()
        await in_flight
        if "--debug" not in sys.argv:  # the process must not exit before it has run the bystander
            await bystander_ran.wait()
        await ctx.client.kv.put("fenced", "x", fence=b.fence)
        return "lost" if a.lost.is_set() or b.lost.is_set() else "kept"

@agent.task(**STRICT, process="--debug" in sys.argv)
def plain(ctx: TaskContext) -> str:
    breakpoint()
    return ctx.step(str.lower, "KEPT")

@agent.task()
async def hang() -> None:
    import pdb  # a loaded debugger is not a breakpoint
    print("hanging", flush=True)
    time.sleep(600)

@agent.task()
async def fail() -> None:
    raise PermanentError("no such order")

@agent.workflow()
def failing_flow():
    return fail.node()

async def serve(task):
    async with agent.serve():
        return await (await task.submit()).result()

if __name__ == "__main__":
    if "debugpy" in sys.argv:
        import debugpy
        print("port", debugpy.listen(("127.0.0.1", 0))[1], "is open", flush=True)
        debugpy.wait_for_client()
    task = globals()[sys.argv[2]]
    print("result:", agent.run(task) if sys.argv[1] == "run" else asyncio.run(serve(task)))
"""
DEBUG_WORKER = ("-m", "agentnode", "run", "app.py", "--debug")


class App:
    def __init__(self, process, log, client):
        self.process, self.log, self.client = process, log, client

    async def printed(self, text):
        await eventually(lambda: text in self.log.read_text(), 90, text)

    async def pause_in_pdb(self, seconds):
        await self.printed("(Pdb)")
        await self.pause(seconds)
        self.process.stdin.write(b"continue\n")

    async def pause(self, seconds):
        await self.client.tasks.submit("default", b"", type="bystander")
        await asyncio.sleep(seconds)

    async def check_nothing_was_lost(self):
        ids = [one.task_id for one in await self.client.tasks.list()]
        tasks = await self.client.tasks.wait(ids, timeout_ms=60_000)
        assert {(one.attempt, one.lost_leases, one.last_error) for one in tasks} == {(1, 0, "")}
        assert tasks[0].result == b'"kept"'
        assert "Traceback" not in self.log.read_text()


@contextlib.asynccontextmanager
async def running(folder, *arguments, ttl_ms=10_000):
    folder.mkdir(exist_ok=True)
    (folder / "app.py").write_text(APP)
    async with local_node() as node, Client(node.address) as client:
        env = {"COORD_ENDPOINTS": node.address, "TTL_MS": str(ttl_ms), "PYTHONBREAKPOINT": ""}
        with (folder / "log").open("wb") as log:
            process = await asyncio.create_subprocess_exec(
                *(sys.executable, "-u", *arguments),
                cwd=folder,
                env=os.environ | env,
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
            )
        try:
            yield App(process, folder / "log", client)
        finally:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.communicate()
            sys.stderr.write(f"{arguments}\n{(folder / 'log').read_text()}\n")


async def debug_worker(folder, task, pause_s, ttl_ms=10_000):
    async with running(folder, *DEBUG_WORKER, f"--lease-ttl-ms={ttl_ms}", ttl_ms=ttl_ms) as app:
        await app.printed("worker started")
        await app.client.tasks.submit("default", b"", type=task)
        await app.pause_in_pdb(pause_s)
        await app.check_nothing_was_lost()
        return app.log.read_text()


@pytest.mark.slow
async def test_pdb_costs_no_lease_lock_or_attempt(tmp_path):
    await debug_worker(tmp_path, "coroutine", 4, ttl_ms=3_000)


async def process_handler(folder):
    log = await debug_worker(folder, "plain", 15)
    assert log.count("pass --slots 20") == 1


async def hosted(folder, how, task):
    async with running(folder, "app.py", how, task) as app:
        await app.pause_in_pdb(LONG_PAUSE_S)
        await app.printed("result: kept")
        await app.check_nothing_was_lost()


async def all_threads_stopped(folder):
    def send(command, **arguments):
        request = {"seq": next(numbers), "type": "request", "command": command}
        body = json.dumps(request | {"arguments": arguments}).encode()
        writer.write(b"Content-Length: %d\r\n\r\n%b" % (len(body), body))

    async def receive(name):
        while True:
            size = int((await reader.readuntil(b"\r\n\r\n")).split()[1])
            message = json.loads(await reader.readexactly(size))
            if name in (message.get("event"), message.get("command")):
                return message.get("body")

    numbers = iter(range(1, 10))
    async with running(folder, "app.py", "run", "coroutine", "debugpy") as app:
        await app.printed("is open")
        port = int(app.log.read_text().split()[-3])
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        with contextlib.closing(writer):
            send("initialize", adapterID="test")
            await receive("initialize")
            send("attach", justMyCode=False)
            await receive("initialized")
            send("configurationDone")
            stopped = await receive("stopped")
            assert stopped["allThreadsStopped"]
            await app.pause(LONG_PAUSE_S)
            send("continue", threadId=stopped["threadId"])
            await app.printed("result: kept")
            await app.check_nothing_was_lost()


async def loses_its_task(folder, task, text, number):
    async with running(folder, "app.py", "serve", task) as app:
        await app.printed(text)
        app.process.send_signal(number)
        async with asyncio.timeout(120):
            while await app.client.tasks.list(states=[TaskState.CLAIMED]):  # noqa: ASYNC110
                await asyncio.sleep(0.5)


@pytest.mark.long
async def test_only_a_breakpoint_keeps_a_task_indefinitely(tmp_path):
    """The cases share one test because they mostly wait."""
    outcomes = await asyncio.gather(
        hosted(tmp_path / "run", "run", "coroutine"),
        hosted(tmp_path / "serve", "serve", "coroutine"),
        all_threads_stopped(tmp_path / "debugpy"),
        debug_worker(tmp_path / "worker", "coroutine", LONG_PAUSE_S),
        process_handler(tmp_path / "process"),
        loses_its_task(tmp_path / "hung", "hang", "hanging", signal.SIGCONT),
        loses_its_task(tmp_path / "killed", "coroutine", "(Pdb)", signal.SIGKILL),
        return_exceptions=True,
    )
    if errors := [one for one in outcomes if isinstance(one, Exception)]:
        raise ExceptionGroup("some cases failed", errors)


@pytest.mark.long
@pytest.mark.parametrize("function", ["fail", "failing_flow"])
async def test_the_caller_of_run_sees_only_its_own_frames(tmp_path, function):
    async with running(tmp_path, "app.py", "run", function) as app:
        assert await app.process.wait() == 1
        _, printed = app.log.read_text().split("Traceback")
    frames = [line.split()[-1] for line in printed.splitlines() if "  File " in line]
    assert frames == ["<module>", "fail"]
