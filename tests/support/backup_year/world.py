"""What all parts of a simulated year share: the time, the random numbers and the findings."""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from collections.abc import Callable
from concurrent.futures import Executor
from contextvars import ContextVar
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

from coord.testing.virtual_time import VirtualTime

T = TypeVar("T")

MINUTE_MS = 60_000
HOUR_MS = 60 * MINUTE_MS
DAY_MS = 24 * HOUR_MS
# The jobs look for work several times a second. Here they slow down to this while nothing happens.
POLL_MS = 12 * HOUR_MS
DESTINATION = "s3://backups/prod"
_START_UNIX_MS = 1_800_000_000_000


class BrokenRuleError(AssertionError):
    """A broken promise. `rule` names it."""

    def __init__(self, rule: str, text: str) -> None:
        super().__init__(f"{rule}: {text}")
        self.rule = rule


@dataclass(frozen=True)
class Settings:
    """What stays the same for a whole year."""

    is_continuous: bool
    interval_ms: int
    keep: int
    starts_below_level_14: bool = False
    has_conditional_writes: bool = True
    checks_request_time: bool = False

    @classmethod
    def of(cls, seed: int) -> Settings:
        """Any four consecutive seeds have every value of each switch."""
        draw = random.Random(f"settings {seed}")
        return cls(
            is_continuous=seed % 3 != 2,
            interval_ms=draw.choice([2, 3, 4]) * DAY_MS,
            keep=(2, 1, 3, 4)[(seed + seed // 4) % 4],
            starts_below_level_14=seed % 4 == 1,
            has_conditional_writes=seed % 4 < 2,
            checks_request_time=seed % 2 == 1,
        )


class Thread(Executor):
    """Stands for a thread: see `World.run_in_executor`."""

    def __init__(self) -> None:
        self.busy_until_s = 0.0


current_node: ContextVar[Any] = ContextVar("current_node", default=None)
"""The node whose code runs, or None for the operator's commands."""
current_random: ContextVar[random.Random] = ContextVar("current_random")
"""Each kind of event has its own numbers, and the nodes draw from `World.noise`. So a seed keeps
its events when the product makes one more request."""


class World:
    def __init__(self, seed: int, settings: Settings, time: VirtualTime, folder: Path) -> None:
        self.seed = seed
        self.noise = random.Random(f"noise {seed}")
        self._decks: dict[tuple[Any, ...], list[Any]] = {}
        self.settings = settings
        self.folder = folder
        self.reached: Counter[str] = Counter()
        self.diary: list[str] = []
        self.violations: list[BrokenRuleError] = []
        self.slowest_job_ms = 50
        self._time = time
        self._start_ms = time.now_ms

    @property
    def random(self) -> random.Random:
        return current_random.get(self.noise)

    def deal(self, *choices: T) -> T:
        """Draw without replacement, so that every choice comes up soon."""
        deck = self._decks.setdefault(choices, [])
        if not deck:
            deck += self.random.sample(choices, len(choices))
        return deck.pop()

    @property
    def age_ms(self) -> int:
        return self._time.now_ms - self._start_ms

    @property
    def now_ms(self) -> int:
        """The true Unix time."""
        return _START_UNIX_MS + self.age_ms

    def unix_s(self) -> float:
        return self.now_ms / 1000

    async def sleep(self, duration_ms: int) -> None:
        await self._time.sleep_until(self._time.now_ms + duration_ms)

    def between(self, low_ms: int, high_ms: int) -> int:
        """Draw a duration. Each order of magnitude is equally likely."""
        return round(low_ms * (high_ms / low_ms) ** self.random.random())

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def note(self, text: str) -> None:
        self.diary.append(f"day {self.age_ms / DAY_MS:10.6f}  {text}")

    def reach(self, situation: str, detail: object = "") -> None:
        self.reached[situation] += 1
        self.note(f"* {situation} {detail}")

    def report(self, rule: str, text: str) -> None:
        """Record a violation within the product's code, which would swallow an exception."""
        self.note(f"! {rule}: {text}")
        self.violations.append(BrokenRuleError(rule, text))

    def run_in_executor(
        self, thread: Executor | None, job: Callable[..., Any], *args: Any
    ) -> asyncio.Future[Any]:
        """Run a job on the event loop, so that a seed always has the same history. A node's job
        runs after a delay, and even if its caller was cancelled meanwhile, as in a thread."""
        loop = asyncio.get_running_loop()
        outcome = loop.create_future()

        def run() -> None:
            try:
                finish, result = outcome.set_result, job(*args)
            except Exception as error:
                finish, result = outcome.set_exception, error
            if not outcome.done():
                finish(result)

        if isinstance(thread, Thread):
            delay_s = self.between(1, self.slowest_job_ms) / 1000
            thread.busy_until_s = max(thread.busy_until_s, loop.time()) + delay_s
            loop.call_at(thread.busy_until_s, run)
        else:
            run()
        return outcome
