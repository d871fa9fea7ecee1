"""A process that runs the `tuning` scenario: a worker, its submitter, and a simulated service.

Each line of standard input describes one run, and each line of standard output has its figures."""

from __future__ import annotations

import asyncio
import json
import logging
import random
import sys
from collections.abc import Collection
from dataclasses import dataclass

import structlog
import uvloop

from agentnode import (
    Agent,
    Overloaded,
    RegistryRunner,
    Retry,
    ServiceFault,
    Worker,
    WorkerConfig,
    gather,
)
from coord.client import Breaker, Client, Rate

CALLS_PER_SECOND = 100
BURST = 20
CALL_S = 0.05
FLAKY_SHARE = 0.05
OUTAGE_S = (1.0, 2.5)  # after the first call
ASKED_EACH = 3  # times, on average
SLOTS = 32
RETRY = Retry(5, backoff_initial_ms=100, backoff_max_ms=1_000)
RATE = Rate(CALLS_PER_SECOND * 95 // 100, burst=BURST // 2)
BREAKER = Breaker(500, 10, open_ms=300, window_ms=500)


@dataclass(slots=True)
class Service:
    """A service with a token bucket, random failures and one outage."""

    chance: random.Random
    calls: int = 0
    errors: int = 0
    _tokens: float = BURST
    _first_s: float | None = None
    _last_s: float = 0.0

    async def ask(self, question: int) -> int:
        now_s = asyncio.get_running_loop().time()
        if self._first_s is None:
            self._first_s = self._last_s = now_s
        self.calls += 1
        self._tokens = min(BURST, self._tokens + (now_s - self._last_s) * CALLS_PER_SECOND)
        self._last_s = now_s
        if self._tokens < 1:
            self.errors += 1
            raise Overloaded("429 Too Many Requests", retry_after_ms=500)
        self._tokens -= 1
        await asyncio.sleep(CALL_S)
        is_down = OUTAGE_S[0] <= now_s - self._first_s < OUTAGE_S[1]
        if is_down or self.chance.random() < FLAKY_SHARE:
            self.errors += 1
            raise ServiceFault("503 Service Unavailable")
        return question * question


async def measure(
    client: Client, queue: str, requests: int, switches: Collection[str]
) -> dict[str, float]:
    """Submit all requests at once, and return the figures when the last one has ended. `switches`
    may contain "cache", "limit" and "breaker"."""
    agent = Agent(queue=queue)
    service, chance = Service(random.Random(1)), random.Random(2)
    rate = RATE if "limit" in switches else None
    breaker = BREAKER if "breaker" in switches else None
    if rate or breaker:
        await client.limits.set(queue, rate=rate, breaker=breaker)

    @agent.task(
        retry=RETRY,
        cache_ms=60_000 if "cache" in switches else 0,
        limits={queue: 1} if rate or breaker else {},
    )
    async def ask(question: int) -> int:
        return await service.ask(question)

    questions = [chance.randrange(max(1, requests // ASKED_EACH)) for _ in range(requests)]
    worker = Worker(client, RegistryRunner(agent.registry), WorkerConfig((queue,), SLOTS))
    loop = asyncio.get_running_loop()
    async with agent.connect(client), asyncio.TaskGroup() as group:
        group.create_task(worker.run())
        began_s = loop.time()
        answers = await gather(*await ask.map(questions), return_exceptions=True)
        seconds = loop.time() - began_s
        worker.stop()
    answered = [pair for pair in zip(questions, answers, strict=True) if isinstance(pair[1], int)]
    if any(answer != question * question for question, answer in answered):
        raise AssertionError("a request got the answer to another question")
    return {
        "per_second": len(answered) / seconds,
        "seconds": seconds,
        "failed_tasks": requests - len(answered),
        "service_calls": service.calls,
        "service_errors": service.errors,
    }


async def serve() -> None:
    loop = asyncio.get_running_loop()
    while line := await loop.run_in_executor(None, sys.stdin.readline):
        run = json.loads(line)
        async with Client(run.pop("endpoints"), kind="worker") as client:
            await client.open_session()
            figures = await measure(client, **run)
        sys.stdout.write(json.dumps({"figures": figures}) + "\n")
        sys.stdout.flush()


if __name__ == "__main__":
    structlog.configure(
        wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL),
        logger_factory=structlog.PrintLoggerFactory(sys.stderr),
    )
    uvloop.run(serve())
