"""A worker process that runs one part of the `workspace` scenario through `ctx.workspace`.

Standard input has one line that describes the part, and standard output gets its figures."""

from __future__ import annotations

import asyncio
import json
import logging
import os
import random
import resource
import shutil
import statistics
import subprocess
import sys
import sysconfig
import tempfile
import threading
import time
from pathlib import Path
from typing import Any

import structlog
import uvloop

from agentnode import Agent, Context
from coord.client import Client

FILE_BYTES = 10_000  # on average
IDLE_STEPS = 30
RESTORES = 5
INSTALLS = 3
_MB = 1_000_000

Rows = dict[str, dict[str, float]]


def _name(number: int) -> str:
    return f"package{number // 500}/module{number // 20}/file{number}.py"


def make_sources(root: Path, files: int) -> None:
    """Write distinct files, twenty to a folder, with excerpts of Python's standard library."""
    modules = sorted(Path(sysconfig.get_path("stdlib")).glob("*.py"))
    text, rng = b"".join(module.read_bytes() for module in modules), random.Random(1)
    for number in range(files):
        start = rng.randrange(len(text) - 2 * FILE_BYTES)
        (path := root / _name(number)).parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(b"# %d\n" % number + text[start : start + rng.randrange(2 * FILE_BYTES)])


def _walk(folder: str) -> None:
    with os.scandir(folder) as entries:
        for entry in entries:
            entry.stat(follow_symlinks=False)
            if entry.is_dir(follow_symlinks=False):
                _walk(entry.path)


def _tar_s(*arguments: object) -> float:
    began_s = time.perf_counter()
    subprocess.run(["tar", "--zstd", *map(str, arguments)], check=True)
    return time.perf_counter() - began_s


def _npm(folder: Path, *arguments: str) -> bytes:
    quiet = ["--no-audit", "--no-fund", "--no-update-notifier", "--ignore-scripts"]
    return subprocess.check_output(["npm", *arguments, *quiet], cwd=folder)


def npm_ci(root: Path, cache: str) -> tuple[float, float]:
    """Return when the installation began and ended."""
    began_s = time.perf_counter()
    _npm(root, "ci", "--cache", cache)
    return began_s, time.perf_counter()


def copy(source: str, root: Path) -> None:
    shutil.copytree(source, root, dirs_exist_ok=True)


def edit(root: Path, name: str) -> None:
    with (root / name).open("a", encoding="utf-8") as file:
        file.write("# edited\n")


def write_large(root: Path, megabytes: int) -> None:
    with (root / "large").open("wb") as file:
        for _ in range(megabytes):
            file.write(os.urandom(_MB))


async def read_clock(number: int) -> float:
    return time.perf_counter()


async def fill(ctx: Context, name: str, source: str) -> None:
    async with ctx.workspace(name) as root:
        await ctx.step(asyncio.to_thread, copy, source, root)


async def edits(ctx: Context, name: str, files: int, steps: int) -> None:
    rng = random.Random(steps)
    async with ctx.workspace(name) as root:
        for _ in range(steps):
            await ctx.step(edit, root, _name(rng.randrange(files)))


async def idle(ctx: Context, name: str, source: str) -> list[tuple[float, float]]:
    """Return the times of steps that change nothing, each with that of a walk of an equal tree."""
    times = []
    async with ctx.workspace(name):
        for number in range(1 + IDLE_STEPS):
            began_s = time.perf_counter()
            await ctx.step(read_clock, number)
            between_s = time.perf_counter()
            _walk(source)
            times.append((between_s - began_s, time.perf_counter() - between_s))
    return times[1:]


async def restore(ctx: Context, name: str) -> float:
    """Return the time until the first step starts. Every run begins with an empty directory."""
    began_s = time.perf_counter()  # agentnode: ignore
    async with ctx.workspace(name):
        return await ctx.step(read_clock, 0) - began_s


async def install(ctx: Context, name: str, source: str, cache: str) -> tuple[float, float]:
    """Return the time that it takes to store the dependencies, and to install them."""
    async with ctx.workspace(name, ignore=[]) as root:
        await ctx.step(copy, source, root)
        began_s, ended_s = await ctx.step(asyncio.to_thread, npm_ci, root, cache)
        return time.perf_counter() - ended_s, ended_s - began_s


async def large(ctx: Context, name: str, megabytes: int) -> None:
    async with ctx.workspace(name) as root:
        await ctx.step(asyncio.to_thread, write_large, root, megabytes)


class _Runs:
    """Runs the handlers, and keeps track of the blobs that they store."""

    def __init__(self, client: Client, queue: str) -> None:
        self.agent = Agent(queue=queue)
        handlers: list[Any] = [fill, edits, idle, restore, install, large]
        self._tasks = {handler: self.agent.task()(handler) for handler in handlers}
        self._client = client
        self._seen: set[str] = set()

    async def run(self, handler: Any, *arguments: object) -> Any:
        result = await (await self._tasks[handler].submit(*arguments)).result()
        # The run's directory is removed in the background, which would slow the next measurement.
        for thread in threading.enumerate():
            if thread.name == "workspace-cleanup":
                await asyncio.to_thread(thread.join)
        return result

    async def new_blob_sizes(self) -> list[int]:
        blobs = {blob.name: blob.size for blob in await self._client.blobs.list(owned=True)}
        sizes = [size for name, size in blobs.items() if name not in self._seen]
        self._seen.update(blobs)
        return sizes


async def _sources(runs: _Runs, name: str, directory: Path, files: int, steps: int) -> Rows:
    source, archive = directory / "source", directory / "source.tar.zst"
    make_sources(source, files)
    _tar_s("-C", source, "-cf", archive, ".")
    once, often = f"{name}-once", f"{name}-often"
    for workspace in (once, often):
        await runs.run(fill, workspace, str(source))
    await runs.run(edits, once, files, 1)
    await runs.new_blob_sizes()
    idle_s = await runs.run(idle, once, str(source))
    idle_bytes = sum(await runs.new_blob_sizes())
    await runs.run(edits, often, files, steps)
    sizes = await runs.new_blob_sizes()

    tar_s, once_s, often_s = [], [], []
    for _ in range(RESTORES):
        (unpacked := directory / "unpacked").mkdir()
        tar_s.append(_tar_s("-C", unpacked, "-xf", archive))
        shutil.rmtree(unpacked)
        once_s.append(await runs.run(restore, once))
        often_s.append(await runs.run(restore, often))
    shutil.rmtree(source)
    return {
        "idle": _compared(idle_s) | {"stored_bytes": idle_bytes},
        "edit": {
            "of_baseline": sum(sizes) / steps / FILE_BYTES,
            "stored_bytes": sum(sizes) / steps,
            "median_bytes": statistics.median(sizes),
        },
        "restore": _compared([*zip(once_s, tar_s, strict=True)]),
        "later_restore": _compared([*zip(often_s, once_s, strict=True)]),
    }


async def _dependencies(runs: _Runs, name: str, directory: Path, package: str) -> Rows:
    """Compare with `npm ci` on a new worker, whose cache is empty."""
    (source := directory / "source").mkdir()
    manifest = _npm(source, "view", package, "dependencies", "devDependencies", "--json")
    (source / "package.json").write_bytes(manifest)
    await asyncio.to_thread(_npm, source, "install", "--package-lock-only")
    stores_s, restores_s = [], []
    for number in range(INSTALLS):
        with tempfile.TemporaryDirectory(dir=directory) as cache:
            store_s, npm_s = await runs.run(install, f"{name}-{number}", str(source), cache)
        stores_s.append((store_s, npm_s))
        restores_s.append((await runs.run(restore, f"{name}-{number}"), npm_s))
    return {"store": _compared(stores_s), "restore": _compared(restores_s)}


def _compared(pairs_s: list[tuple[float, float]]) -> dict[str, float]:
    """Return medians over pairs of times that were taken in turns, and so under similar load."""
    return {
        "of_baseline": statistics.median(ours / baseline for ours, baseline in pairs_s),
        "time_ms": statistics.median(ours for ours, _ in pairs_s) * 1_000,
        "baseline_ms": statistics.median(baseline for _, baseline in pairs_s) * 1_000,
    }


async def _memory(runs: _Runs, name: str, megabytes: int) -> Rows:
    await runs.run(large, name, megabytes)
    await runs.run(restore, name)
    unit = 1 if sys.platform == "darwin" else 1_024
    return {
        "memory": {"worker_mb": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * unit / _MB}
    }


async def measure(client: Client, name: str, part: dict[str, Any]) -> Rows:
    """Measure a file of `megabytes`, the dependencies of a `package`, or `steps` edits of a tree of
    `files` in `directory`."""
    runs = _Runs(client, name)
    async with runs.agent.connect(client), runs.agent.serve(slots=1):
        if "megabytes" in part:
            return await _memory(runs, name, part["megabytes"])
        if "package" in part:
            return await _dependencies(runs, name, Path(part["directory"]), part["package"])
        return await _sources(runs, name, Path(part["directory"]), part["files"], part["steps"])


async def serve(job: dict[str, Any]) -> None:
    async with Client(job["endpoints"], kind="worker") as client:
        rows = await measure(client, job["name"], job["part"])
    sys.stdout.write(json.dumps({"rows": rows}) + "\n")


if __name__ == "__main__":
    structlog.configure(
        wrapper_class=structlog.make_filtering_bound_logger(logging.WARNING),
        logger_factory=structlog.PrintLoggerFactory(sys.stderr),
    )
    uvloop.run(serve(json.loads(sys.stdin.readline())))
