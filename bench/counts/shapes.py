"""The calls of one round of each long run, for its caller, worker and node together.

These runs wait, so they cannot use the stopped clocks of `bench.counts.measure`. They run on the
in-memory cluster instead, whose virtual time makes them repeatable."""

from __future__ import annotations

import asyncio
import cProfile
import io
import socket
from collections import Counter
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from typing import Final

from bench.apps import shapes
from bench.apps.coord_agent import agent, shaped_run
from coord.testing import LocalCluster

ROLE: Final = "all"
SHAPES: Final = {  # by the name of the work
    "child": shapes.CHILD,
    "slow-child": shapes.SLOW_CHILD,
    "sleep": shapes.SLEEP,
    "fan-out": shapes.FAN_OUT,
    "chat": shapes.CHAT,
}
_ROUNDS: Final = 100
_WARM_UP_ROUNDS: Final = 20


def count_shape(work: str) -> dict[str, float]:
    """Return the calls of each Python function in one round."""
    with redirect_stdout(log := io.StringIO()), redirect_stderr(log):
        return asyncio.run(_count(SHAPES[work]))


async def _count(shape: str) -> dict[str, float]:
    async with LocalCluster(seed=0, keep_alive=True) as cluster, cluster.work(agent, slots=64):
        await _run(shape, _WARM_UP_ROUNDS)
        with cProfile.Profile(builtins=False, subcalls=False) as profile:
            await _run(shape, _ROUNDS)
    calls = Counter[str]()
    for entry in profile.getstats():
        if not isinstance(code := entry.code, str):
            calls[f"{Path(code.co_filename).stem}:{code.co_qualname}"] += entry.callcount
    return {name: count / _ROUNDS for name, count in calls.items()}


async def _run(shape: str, rounds: int) -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as user:
        user.bind(("127.0.0.1", 0))
        handle = await shaped_run.submit(f"run-{rounds}", shape, rounds, user.getsockname()[1])
        for _ in range(rounds if shape == shapes.CHAT else 0):
            await asyncio.sleep(shapes.REPLY_DELAY_MS / 1_000)
            await handle.signal("message", "And then?")
        if await handle.result() != rounds:
            raise RuntimeError(f"the run of shape {shape!r} did not finish {rounds} rounds")
