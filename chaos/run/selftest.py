"""A test of the checkers on stores in memory: a correct one and broken ones."""

from __future__ import annotations

import asyncio

from chaos.checkers import CHECKERS
from chaos.checkers.result import CheckBounds, CheckResult
from chaos.handlers.memory import AGENTS
from chaos.histories.recorder import Recorder
from chaos.stores.memory import MemoryStore
from chaos.workloads import WORKLOADS
from chaos.workloads.base import Surroundings, WorkloadOptions

CLIENTS, RATE = 6, 600.0
TURN_S = 0.01
STUCK_AFTER_S = 5.0
_RATE_FACTORS = {"journal": 10 / 3}  # its tasks call no children here, so more fit


async def _turns(seconds: float) -> None:
    """Wait for this time, or longer on a busy machine.

    A broken store misbehaves once in so many calls, and a busy machine makes fewer calls in the
    same time.
    """
    for _ in range(round(seconds / TURN_S)):
        await asyncio.sleep(TURN_S)


async def try_store(
    store: MemoryStore,
    workload_name: str,
    seconds: float,
    seed: int = 0,
    rate: float = RATE,
    stuck_after_s: float = STUCK_AFTER_S,
) -> CheckResult:
    """Run a workload on the store for a while, and return the result of its checker."""
    rate *= _RATE_FACTORS.get(workload_name, 1)
    options = WorkloadOptions(clients=CLIENTS, rate=rate, stuck_after_s=stuck_after_s)
    workload = WORKLOADS[workload_name](options, seed)
    loop = asyncio.get_running_loop()
    recorder = Recorder(clock_ns=lambda: round(loop.time() * 1e9))
    around = Surroundings(store.connect, recorder, asyncio.Event())
    await workload.prepare(around)
    running = asyncio.ensure_future(workload.run(around))
    agents = [asyncio.ensure_future(AGENTS[workload.name](store)) for _ in range(workload.agents)]
    turns = asyncio.ensure_future(_turns(seconds))
    await asyncio.wait({running, turns}, return_when=asyncio.FIRST_COMPLETED)
    turns.cancel()
    around.stopping.set()
    await running
    await workload.finish(Surroundings(store.connect, around.recorder, asyncio.Event()))
    for agent in agents:
        agent.cancel()
    await asyncio.gather(*agents, return_exceptions=True)
    return CHECKERS[workload.checker](around.recorder.events, CheckBounds())
