"""Faults of agents: real worker processes that crash or drain while they hold tasks, or that wake
up after their leases have expired and continue as if nothing had happened.

These faults hit the user's workers if the run has any, and otherwise need a workload with agents.
"""

from __future__ import annotations

import asyncio
import time
from typing import ClassVar

from chaos.nemeses.base import Nemesis, names
from chaos.testbed.agents import Agents
from chaos.testbed.cluster import to_the_end
from chaos.testbed.network import WORKER_LINKS
from chaos.testbed.workers import Workers
from coord.localcluster.processes import ProcessState

AGENTS = "agents"
WORKERS = "--worker"
EXIT_WITHIN_S = 40.0  # longer than a worker's default drain timeout


class _Agents(Nemesis):
    variants: ClassVar[tuple[str, ...]] = ("one", "all")
    often: ClassVar[tuple[str, ...]] = ("one", "one", "all")
    needs: ClassVar[frozenset[str]] = frozenset({AGENTS})

    @property
    def fleet(self) -> Agents | Workers:
        return self.cluster.workers if self.cluster.workers.names else self.cluster.agents

    def pick(self) -> list[str]:
        every = self.fleet.names
        chosen = self.rng.choice(every)
        self.victims = []  # no node is a victim
        return [chosen] if self.variant == "one" else every

    async def end(self) -> None:
        self.fleet.heal()


class AgentKill(_Agents):
    """Kill agents with SIGKILL while they hold tasks, and start them again when the fault is
    over."""

    name: ClassVar[str] = "agent-kill"
    hold_s: ClassVar[tuple[float, float]] = (0.5, 3.0)

    async def begin(self) -> str:
        agents = self.pick()
        await to_the_end(self.fleet.kill(*agents))  # or `end` would not find them down
        return f"SIGKILL to {names(agents)}"


class AgentDrain(_Agents):
    """Send agents SIGTERM, as a deploy does, and start them again once they have exited. Those
    that take too long are killed."""

    name: ClassVar[str] = "agent-drain"
    hold_s: ClassVar[tuple[float, float]] = AgentKill.hold_s
    _draining: tuple[str, ...] = ()

    async def begin(self) -> str:
        self._draining = tuple(self.pick())
        self.fleet.terminate(*self._draining)
        return f"SIGTERM to {names(self._draining)}"

    async def end(self) -> None:
        deadline = time.monotonic() + EXIT_WITHIN_S
        while any(self.fleet.state(name) is not ProcessState.DOWN for name in self._draining):
            if time.monotonic() > deadline:
                await self.fleet.kill(*self._draining)
                break
            await asyncio.sleep(0.05)
        await super().end()


class AgentZombie(_Agents):
    """Stop agents with SIGSTOP for longer than their leases last. When they wake up, they try to
    commit tasks that others have claimed in the meantime."""

    name: ClassVar[str] = "agent-zombie"
    hold_s: ClassVar[tuple[float, float]] = (2.5, 4.0)

    async def begin(self) -> str:
        agents = self.pick()
        if isinstance(self.fleet, Workers):  # the length of their leases is unknown
            await self.fleet.pause(*agents)
            return f"SIGSTOP to {names(agents)}"
        self.fleet.pause(*agents)
        return f"SIGSTOP to {names(agents)}, for longer than their leases"


class AgentPartition(_Agents):
    """Cut the user's workers off from all nodes. Their handlers keep running, and still reach
    everything else."""

    name: ClassVar[str] = "agent-partition"
    needs: ClassVar[frozenset[str]] = frozenset({AGENTS, WORKERS, WORKER_LINKS})
    hold_s: ClassVar[tuple[float, float]] = AgentZombie.hold_s

    async def begin(self) -> str:
        workers = self.pick()
        self.cluster.workers.cut(*workers)
        return f"{names(workers)} | all nodes"
