"""An application that runs a shell script inside a lock, in each way of starting one.

The script keeps a ledger in its folder. The first copy runs until the file `go` exists. Its whole
process tree holds a kernel lock, so a later copy writes "overlap" if any part of it is alive."""

import asyncio
import contextlib
import os
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from agentnode import Agent, Context, TaskContext

agent = Agent()
pool = ThreadPoolExecutor(20)

SCRIPT = """cd {folder}; exec 9>> flock; flock -n 9 || echo overlap >> ledger
if mkdir first 2> /dev/null; then
  timeout 120 sh -c 'trap "" TERM; echo start >> ledger; until [ -e go ]; do sleep 0.2; done'
  seq 200000; echo end >> ledger
else echo next >> ledger; fi"""


def blocking(line: str, new_session: bool = False) -> None:
    subprocess.run(line, shell=True, check=True, capture_output=True, start_new_session=new_session)


async def nested(line: str) -> None:
    await asyncio.to_thread(blocking, line)


async def pooled(line: str) -> None:
    await asyncio.get_running_loop().run_in_executor(pool, blocking, line)


async def shell(line: str) -> None:
    process = await asyncio.create_subprocess_shell(line, stdout=subprocess.PIPE)
    await process.communicate()


async def fed(line: str) -> None:
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    process = await asyncio.create_subprocess_shell(f"{line}; wc -c", **pipes)
    await process.communicate(bytes(10**6))


async def killed(line: str) -> None:
    process = await asyncio.create_subprocess_shell(f"({line}); true", stdout=subprocess.PIPE)
    try:
        await process.communicate()
    except asyncio.CancelledError:
        process.kill()  # only the outer shell
        raise


async def impatient(line: str) -> None:
    process = await asyncio.create_subprocess_shell(line, stdout=subprocess.PIPE)
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(process.communicate(), 1)


WAYS = {
    "fed": lambda ctx, line: ctx.step(fed, line),
    "killed": lambda ctx, line: ctx.step(killed, line),
    "impatient": lambda ctx, line: ctx.step(impatient, line),
    "thread": lambda ctx, line: ctx.step(asyncio.to_thread, blocking, line),
    "session": lambda ctx, line: ctx.step(asyncio.to_thread, blocking, line, True),
    "nested": lambda ctx, line: ctx.step(nested, line),
    "pooled": lambda ctx, line: ctx.step(pooled, line),
    "shell": lambda ctx, line: ctx.step(shell, line),
    "effect": lambda ctx, line: ctx.once(nested, line, key="deploy", repeatable=True),
    "exec": lambda ctx, line: ctx.exec(line),
}


async def has_started(folder: str, fails: bool = False) -> None:
    while not os.path.exists(f"{folder}/ledger"):  # noqa: ASYNC110, ASYNC240
        await asyncio.sleep(0.05)
    if fails:
        raise ValueError("a sibling fails")


@agent.task()
async def deploy(ctx: Context, folder: str, way: str, event: str = "") -> None:
    with contextlib.suppress(*[ValueError] * (event == "caught")):
        async with ctx.lock(folder):
            work = WAYS[way](ctx, SCRIPT.format(folder=folder))
            if event in ("caught", "fails") and not await ctx.step(os.path.exists, f"{folder}/go"):
                await asyncio.gather(work, ctx.step(has_started, folder, True))
            elif event in ("race", "waits"):
                running = asyncio.ensure_future(work)
                await ctx.step(has_started, folder)
                running.cancel()
                await asyncio.wait([running])
                if event == "waits":
                    await ctx.wait("never")
            else:
                await work


@agent.task()
async def child(ctx: Context, folder: str, way: str) -> None:
    await WAYS[way](ctx, SCRIPT.format(folder=folder))


@agent.task()
async def parent(ctx: Context, folder: str, way: str, event: str = "") -> None:
    async with ctx.lock(folder):
        await ctx.call(child, folder, way)


@agent.task(process=True)
async def apart(ctx: Context, folder: str, way: str, event: str = "") -> None:
    async with ctx.lock(folder):
        await WAYS[way](ctx, SCRIPT.format(folder=folder))


def deploy_plainly(ctx: TaskContext, folder: str, way: str, event: str = "") -> None:
    line = SCRIPT.format(folder=folder)
    with ctx.lock(folder):
        ctx.exec(line) if way == "exec" else ctx.step(blocking, line, way == "session")


agent.task(name="plain")(deploy_plainly)


@agent.task(process=True)
def plain_apart(ctx: TaskContext, folder: str, way: str, event: str = "") -> None:
    deploy_plainly(ctx, folder, way)


async def sh(root: Path, line: str) -> str:
    process = await asyncio.create_subprocess_shell(line, cwd=root, stdout=subprocess.PIPE)
    return (await process.communicate())[0].decode()


def sh_blocking(root: Path, line: str) -> str:
    return subprocess.check_output(line, shell=True, cwd=root, text=True)


@agent.task()
async def fall_back(ctx: Context, folder: str, way: str, event: str = "") -> str:
    line = f"({SCRIPT.format(folder=folder)}) > /dev/null; echo late > out"
    async with ctx.workspace() as root:
        how = [sh] if way == "shell" else [asyncio.to_thread, sh_blocking]
        running = asyncio.ensure_future(ctx.step(*how, root, line))
        await ctx.step(has_started, folder)
        running.cancel()
        await asyncio.wait([running])
        await ctx.step(sh, root, f"echo fallback > out; {SCRIPT.format(folder=folder)}")
        return await ctx.step(sh, root, "cat out")


@agent.task()
async def servers(ctx: Context) -> list[int]:
    line = 'for how in "" nohup setsid; do $how sleep 120 > /dev/null 2>&1 & echo $!;'
    line += " until grep -qx sleep /proc/$!/comm; do sleep 0.01; done; done"
    async with ctx.lock("servers"), ctx.workspace() as root:
        return [*map(int, (await ctx.step(asyncio.to_thread, sh_blocking, root, line)).split())]


_stop = threading.Event()


def until_stopped(root: Path, folder: str) -> None:
    Path(folder, "ledger").write_text("start")
    (root / "out").write_text(str(_stop.wait(120)))


@agent.task()
async def cooperate(ctx: Context, folder: str, way: str, event: str = "") -> str:
    async with ctx.workspace() as root:
        running = asyncio.ensure_future(ctx.step(asyncio.to_thread, until_stopped, root, folder))
        await ctx.step(has_started, folder)
        running.cancel()
        await asyncio.wait([running])
        _stop.set()
        await ctx.sleep(2_000)
        return await ctx.step(sh, root, "cat out")


@agent.task()
def daemon() -> int:
    return subprocess.Popen(["sleep", "120"], start_new_session=True).pid


_shared = {}


async def start_lazily() -> int:
    if "server" not in _shared:
        _shared["server"] = await asyncio.create_subprocess_exec("sleep", "120")
        raise ConnectionError("not ready")
    return _shared["server"].pid


@agent.task()
async def lazy(ctx: Context) -> int:
    async with ctx.lock("lazy"), ctx.workspace():
        return await ctx.step(start_lazily)


async def use_server(folder: str) -> int:
    if is_first := not _shared:
        _shared["cat"] = await asyncio.create_subprocess_exec("cat", stdin=subprocess.PIPE)
        Path(folder, "ledger").write_text("start")  # noqa: ASYNC240
    await asyncio.sleep(120 * is_first)
    return _shared["cat"].returncode is None


@agent.task()
async def share(ctx: Context, folder: str, way: str, event: str = "") -> int:
    async with ctx.lock(folder):
        return await ctx.step(use_server, folder)


_opened = threading.Event()


def wait_in_thread(folder: str, number: int) -> bool:
    Path(folder, "ledger").write_text("start")
    return _opened.wait(120)


@agent.task()
async def hog(ctx: Context, folder: str, way: str, event: str = "") -> bool:
    steps = [ctx.step(asyncio.to_thread, wait_in_thread, folder, one) for one in range(100)]
    return all(await asyncio.gather(*steps))


@agent.task()
async def unblock(ctx: Context) -> None:
    async with ctx.workspace():
        await ctx.step(asyncio.to_thread, _opened.set)


async def serve() -> None:
    stopped = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopped.set)
    async with agent.serve(drain_timeout_ms=0):
        await stopped.wait()


if __name__ == "__main__":
    asyncio.run(serve())
