"""Random programs that change files, through failures, waits and crashes.

Each step must find the files that an undisturbed run in a plain directory would show it. Run more
seeds with `python -m tests.support.workspace_trials 0:500`."""

import asyncio
import contextlib
import logging
import os
import random
import shutil
import sys
import tempfile
from collections import Counter
from pathlib import Path

import structlog

from agentnode import Agent, Context, Retry
from coord.testing import LocalCluster
from tests.support.workspaces import slow_disk

NAMES = ["a", "b", "d", "d/a", "d/e", "d/e/a", "new\nline", "\udcff"]
OPERATIONS = ["append", "append", "append", "remove", "move", "mkdir", "link", "chmod"]
failures = Counter()
wrong = []


def change(folder: Path, operation: str, name: str, other: str) -> None:
    path = folder / name
    with contextlib.suppress(OSError):  # it fails in the same way in every run
        if operation == "remove":
            shutil.rmtree(path) if path.is_dir() else path.unlink()
        elif operation == "move":
            path.rename(folder / other)
        elif operation == "chmod":
            path.chmod(path.stat().st_mode ^ 0o010)
        elif operation == "mkdir":
            path.mkdir(parents=True)
        else:
            folder.mkdir(exist_ok=True)
            if operation == "link":
                path.symlink_to("missing/target")
            else:
                with path.open("ab") as file:
                    file.write(os.fsencode(other))


def listing(folder: Path) -> str:
    found = {}
    for parent, folders, files in os.walk(folder):
        for path in (Path(parent, one) for one in folders + files):
            content = (
                os.readlink(path) if path.is_symlink() else path.is_file() and path.read_bytes()
            )
            found[str(path.relative_to(folder))] = oct(path.lstat().st_mode), content
    return ascii(sorted(found.items()))


def program(seed: int) -> list[list[dict]]:
    """Return stages of parallel steps. Each step of a stage has a folder of its own."""
    draw, stages = random.Random(seed), []
    with tempfile.TemporaryDirectory() as plain:
        for stage in range(draw.randint(2, 6)):
            stages.append([])
            for folder in draw.sample("xyz", draw.choice([1, 1, 2, 3])):
                step = {
                    "id": f"{stage}{folder}",
                    "folder": folder,
                    "finds": listing(Path(plain, folder)),
                    "kind": draw.choice(
                        ["step", "retried", "retried", "inner", "outer", "effect", "handled"]
                    ),
                    "changes": [
                        [draw.choice(OPERATIONS), *draw.sample(range(len(NAMES)), 2), draw.random()]
                        for _ in range(draw.randint(0, 4))
                    ],
                    "waits": draw.random() < 0.3,
                }
                for operation, name, other, _ in step["changes"]:
                    change(Path(plain, folder), operation, NAMES[name], NAMES[other])
                stages[-1].append(step)
        stages.append([{"finds": listing(Path(plain))}])
    return stages


async def work(root: Path, step: dict) -> None:
    if (found := listing(root / step["folder"])) != step["finds"]:
        wrong.append(f"step {step['id']} found {found} instead of {step['finds']}")
    for operation, name, other, seconds in step["changes"]:
        change(root / step["folder"], operation, NAMES[name], NAMES[other])
        await asyncio.sleep(seconds)
    if step["kind"] == "handled":
        raise ValueError("the handler catches this")
    if failures[step["id"]] > 0:
        failures[step["id"]] -= 1
        raise ConnectionError("try again")


async def pause(name: str) -> None:
    await asyncio.sleep(0.5)


async def make(ctx, root: Path, step: dict) -> None:
    async def outer(step: dict) -> None:
        await ctx.step(work, root, step)
        await asyncio.sleep(0.3)

    async def after_inner(step: dict) -> None:
        await ctx.step(pause, step["id"])
        await work(root, step)

    if step["kind"] == "effect":
        await ctx.once(work, root, step, key=step["id"], repeatable=True)
    elif step["kind"] == "inner":
        await ctx.step(outer, step)
    elif step["kind"] == "outer":
        await ctx.step(after_inner, step)
    else:
        policy = Retry(3 if step["kind"] == "retried" else 1, backoff_initial_ms=1_000)
        with ctx.retrying(policy), contextlib.suppress(ValueError):
            await ctx.step(work, root, step)


async def trial(seed: int) -> list[str]:
    """Return what went wrong."""
    draw, agent = random.Random(f"faults {seed}"), Agent()
    *stages, (final,) = program(seed)
    wrong.clear()
    failures.clear()
    failures.update({one["id"]: draw.choice([0, 1]) for stage in stages for one in stage})

    @agent.task(retry=Retry(60, backoff_max_ms=1_000, max_lost_leases=60))
    async def handler(ctx: Context) -> str:
        async with ctx.workspace("named" if seed % 3 == 0 else None) as root:
            for stage in stages:
                await asyncio.gather(*[make(ctx, root, one) for one in stage])
                if stage[0]["waits"]:
                    await ctx.sleep(3_000)
            return await ctx.step(listing, root)

    async with contextlib.AsyncExitStack() as stack:
        stack.enter_context(slow_disk(lambda: draw.choice([0, 0.01, 0.3])))
        cluster = await stack.enter_async_context(LocalCluster(seed=seed, crash_permille=30))
        workers = cluster.work(agent, workers=2, lease_ttl_ms=2_000)
        handle = await handler.submit()
        for _ in range(3):
            await cluster.advance(draw.random() * 4)
            workers.kill()
        await cluster.advance(200)
        task = await cluster.client.tasks.get(handle.task_id)
        if task.state.name != "COMPLETED":
            return [*wrong, f"{task.state.name}: {task.parked or task.last_error}"]
        found = await handle.result()
    return [*wrong, *[f"the run left {found}"] * (found != final["finds"])]


if __name__ == "__main__":
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    seeds, failed = range(*map(int, sys.argv[1].split(":"))), 0
    for one in seeds:
        if problems := asyncio.run(trial(one)):
            failed += 1
            print(f"seed {one}: {problems[0][:600]}", flush=True)
    print(f"{len(seeds)} programs, {failed} failed")
    sys.exit(bool(failed))
