"""The base of all workloads: clients that make calls, and a checker that judges their history.

To add a workload, write a module with a subclass of `Workload` and add a line in `chaos.workloads`.
"""

from __future__ import annotations

import asyncio
import random
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass
from typing import ClassVar

from chaos.histories.recorder import Process, Recorder
from chaos.stores.ports import StoreClient

Connect = Callable[..., StoreClient]


@dataclass(frozen=True, slots=True)
class WorkloadOptions:
    """The options of a workload. `rate` is the number of calls per second of all its clients
    together, if nothing is slow. After `stuck_after_s` without progress at the end, what has not
    ended counts as stuck."""

    clients: int = 6
    rate: float = 60.0
    timeout_ms: int = 4_000
    session_ttl_ms: int = 4_000
    stuck_after_s: float = 30.0
    prefix: str = ""  # for every key, queue and lock, so that two runs can share a cluster


@dataclass(slots=True)
class Surroundings:
    """The environment of a workload's clients. `connect(name, **options)` returns a client of the
    store, to be entered with `async with`. `timeout_ms` is the deadline of that client's calls, if
    it is not the workload's."""

    connect: Connect
    recorder: Recorder
    stopping: asyncio.Event
    timeout_ms: int | None = None

    async def rest(self, seconds: float) -> None:
        """Sleep, but not beyond the end of the run."""
        if seconds > 0:
            try:
                async with asyncio.timeout(seconds):
                    await self.stopping.wait()
            except TimeoutError:
                return


class Workload(ABC):
    """One workload. `name` identifies it in options and histories. `checker` is the name of its
    checker in chaos.checkers. `agents` is the number of agent processes that it needs."""

    name: ClassVar[str]
    checker: ClassVar[str]
    agents: ClassVar[int] = 0

    def __init__(self, options: WorkloadOptions, seed: int) -> None:
        self.options = options
        self.rng = random.Random(f"{seed}/{self.name}")

    async def prepare(self, around: Surroundings) -> None:  # noqa: B027 - few need it
        """Set up the workload before any fault."""

    @abstractmethod
    async def run_client(self, number: int, rng: random.Random, around: Surroundings) -> None:
        """Run one client until `around.stopping` is set."""

    async def finish(self, around: Surroundings) -> None:  # noqa: B027 - few need it
        """Make the reads that the checker needs, after everything was healed."""

    async def run(self, around: Surroundings) -> None:
        """Run all clients until `around.stopping` is set."""
        generators = [random.Random(self.rng.random()) for _ in range(self.options.clients)]
        async with asyncio.TaskGroup() as group:
            for number, rng in enumerate(generators):
                group.create_task(self.run_client(number, rng, around))

    def process(self, around: Surroundings) -> Process:
        return Process(around.recorder, self.name, around.timeout_ms or self.options.timeout_ms)

    def pause_s(self, rng: random.Random) -> float:
        """Draw the pause of one client between calls, so that all clients together keep to the
        rate."""
        return rng.uniform(0, 2 * self.options.clients / self.options.rate)
