"""How long a run takes to wake up on an earlier release whose process is not running.

    python -m bench.profiling.release_wake [ROUNDS]

It compares the time from a signal to the run's result with the time in which a new interpreter
imports the application. The target is at most one second more.

    python -m bench.profiling.release_wake --active [ROUNDS]

This replaces a worker while it has 200 runs of 20 steps, each of which waits half a second, like a
model call. It measures from the first submit to the last result, with and without pinning.
The target is at most 10% more, plus one import."""

from __future__ import annotations

import asyncio
import os
import secrets
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from coord.client import Client, TaskSpec
from coord.localcluster.playground import playground

ROUNDS: Final = 7
TARGET_S: Final = 1.0
ACTIVE_RUNS: Final = 200
TARGET_FACTOR: Final = 1.1
_APP: Final = """
import asyncio

from agentnode import Agent, Context

agent = Agent()


@agent.task()
async def reply(ctx: Context) -> str:
    text = await ctx.step(str.upper, "prompt {number}")
    await ctx.wait("go")
    return text


@agent.task()
async def work(ctx: Context) -> int:
    for turn in range(20):
        await ctx.step(asyncio.sleep, 0.5, turn)
    return {number}
"""


@contextmanager
def _deployed(number: int, *options: str) -> Iterator[str]:
    """Run a worker from a new directory, and yield that."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "app.py").write_text(_APP.format(number=number), encoding="utf-8")
        command = [sys.executable, "-m", "agentnode", "run", "app.py", *options]
        with subprocess.Popen([*command, "--log-level", "error"], cwd=folder) as worker:
            try:
                yield folder
            finally:
                worker.terminate()


async def _waiting_run(client: Client) -> str:
    task_id = (await client.tasks.submit("default", b"", type="reply")).task_id
    async with asyncio.timeout(60):
        while not (await client.tasks.get(task_id)).waits_for:  # noqa: ASYNC110
            await asyncio.sleep(0.05)
    return task_id


def _import_s(folder: str) -> float:
    """Time the import alone, with the interpreter's start but without its exit."""
    began_s = time.monotonic()
    subprocess.run([sys.executable, "-c", "import app, os; os._exit(0)"], cwd=folder, check=True)
    return time.monotonic() - began_s


async def measure(rounds: int) -> list[tuple[float, float]]:
    """Return the seconds of an import and of a wake-up, for each round."""
    found, task_id = [], ""
    async with Client() as client:
        for number in range(rounds + 1):
            with _deployed(number, "--pin-releases") as folder:
                earlier, task_id = task_id, await _waiting_run(client)
                if earlier:
                    await asyncio.sleep(2)  # the worker's helper processes are still starting
                    import_s, began_s = _import_s(folder), time.monotonic()
                    await client.tasks.signal(earlier, "go")
                    [task] = await client.tasks.wait([earlier], timeout_ms=60_000)
                    found.append((import_s, time.monotonic() - began_s))
                    if task.result != f'"PROMPT {number - 1}"'.encode():
                        raise RuntimeError(f"the run did not finish on its release: {task}")
    return found


async def _active_s(*, pins: bool) -> tuple[float, float]:
    """Return the seconds that the active runs take, and those of an import."""
    options = [
        f"--slots={ACTIVE_RUNS}",
        "--drain-timeout-ms=1",
        *["--no-pin-releases"] * (not pins),
    ]
    async with Client() as client:
        with _deployed(0, *options) as folder:
            await _waiting_run(client)
            import_s, began_s = _import_s(folder), time.monotonic()
            runs = await client.tasks.submit_many(
                [TaskSpec("default", b"", type="work")] * ACTIVE_RUNS
            )
            await asyncio.sleep(3)
        with _deployed(1, *options):
            results = {await client.tasks.result(one.task_id, timeout_ms=120_000) for one in runs}
            if results != {b"0" if pins else b"1"}:
                raise RuntimeError(f"runs have finished on the wrong release: {results}")
            return time.monotonic() - began_s, import_s


def _compare_active(rounds: int) -> int:
    found = [
        (asyncio.run(_active_s(pins=False))[0], *asyncio.run(_active_s(pins=True)))
        for _ in range(rounds)
    ]
    plain_s, pinned_s, import_s = map(statistics.median, zip(*found, strict=True))
    target_s = plain_s * TARGET_FACTOR + import_s
    sys.stdout.write(
        f"medians: {plain_s:.2f} s without pinning, {pinned_s:.2f} s with it, and {import_s:.2f} s"
        f" for an import; the target is {target_s:.2f} s\n"
    )
    return int(pinned_s > target_s)


def main() -> int:
    os.environ["COORD_RELEASE_KEY"] = secrets.token_hex()
    rounds = next((int(one) for one in sys.argv[1:] if one != "--active"), ROUNDS)
    with playground("", agents=0, say=lambda _: None):
        if "--active" in sys.argv:
            return _compare_active(rounds)
        found = asyncio.run(measure(rounds))
    imports, wakes = (statistics.median(one) for one in zip(*found, strict=True))
    extra = [wake_s - import_s for import_s, wake_s in found]
    sys.stdout.write(
        f"median import {imports:.2f} s, median wake-up {wakes:.2f} s; the wake-up takes"
        f" {statistics.median(extra):.2f} s longer, at most {max(extra):.2f} s\n"
    )
    return int(statistics.median(extra) > TARGET_S)


if __name__ == "__main__":
    sys.exit(main())
