"""The long-lived clients of `chaos run` and their checks, on an in-memory cluster."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest

from chaos.checkers.holders import Ledger, Resource, check_rejections
from chaos.histories.recorder import Recorder
from chaos.run.services import CLEANUP_WITHIN_S, Services
from chaos.workloads.base import Surroundings
from coord.client import Client, UnavailableError
from coord.client.locks import Locks
from coord.client.transport.errors import from_reason
from coord.testing import LocalCluster

STANDING = "service/standing"


def connect(name: str, **options: Any) -> Client:
    return Client(name=name, **options)


@asynccontextmanager
async def after_load(
    outages: int = 0, seed: int = 0
) -> AsyncIterator[tuple[LocalCluster, Services]]:
    async with LocalCluster(seed=seed) as cluster:
        loop = asyncio.get_running_loop()
        recorder = Recorder(clock_ns=lambda: round(loop.time() * 1e9))
        around = Surroundings(connect, recorder, asyncio.Event())
        services = Services(connect, around, 60, seed)
        async with services.connected():
            running = asyncio.create_task(services.run())
            for _ in range(outages):
                await cluster.advance(1.5)
                await cluster.lose_leader(2)
            await cluster.advance(0.7)
            around.stopping.set()
            await running
            yield cluster, services


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, 1])
async def test_the_client_leaves_nothing_behind_in_outages(seed: int) -> None:
    async with after_load(outages=2, seed=seed) as (_, services):
        result = await services.compare()
    assert result.anomalies == ()
    assert (result.valid, result.facts) == (True, {"held": 4, "waiting": 4, "differences": 0})
    assert check_rejections(services.ledger).anomalies == ()
    failures = " ".join(line for lines in services.ledger.failures.values() for line in lines)
    for path in "release failed", "wait failed", "block was cancelled", "acquire was cancelled":
        assert path in failures


@pytest.mark.slow
async def test_a_release_that_is_never_repeated_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    async def release(*_: object, **__: object) -> None:
        raise UnavailableError("connection refused", "UNREACHABLE", retryable=True)

    monkeypatch.setattr(Locks, "release", release)
    async with after_load() as (_, services):
        result = await services.compare()
    assert result.valid is False
    for line in result.anomalies:
        assert line.startswith("lock service/")
        assert "whose code does not hold it" in line
        assert "release failed with UNREACHABLE" in line


@pytest.mark.slow
async def test_leftovers_and_losses_of_every_kind_are_caught() -> None:
    async with after_load() as (cluster, services):
        client, token = cluster.client, services.ledger.tokens[Resource("group", STANDING)]
        await client.locks.release_by_token(STANDING, token)
        await client.semaphores.acquire("service/a", 1, holder="ghost")
        await client.elections.campaign("service/b", holder="ghost")
        await client.locks.acquire("of-a-workload")
        waits = [
            asyncio.create_task(client.locks.acquire(STANDING, wait_ms=600_000)),
            asyncio.create_task(client.barriers.wait("service/c", 2, wait_ms=600_000)),
        ]
        await cluster.settle()
        result = await services.compare()
        for wait in waits:
            wait.cancel()
    assert result.valid is False
    assert [line.partition(" (")[0] for line in result.anomalies] == [
        "barrier service/c: the store has 1 waiter, but the clients have 0",
        "election service/b: the store has a grant for ghost, whose code does not hold it",
        f"group {STANDING}: a client holds token {token}, but the store has no such grant",
        f"lock {STANDING}: the store has 2 waiters, but the clients have 1",
        "semaphore service/a: the store has a grant for ghost, whose code does not hold it",
    ]


@pytest.mark.slow
async def test_a_slow_cleanup_is_no_leak() -> None:
    async with after_load() as (cluster, services):
        await cluster.client.locks.acquire("service/a", ttl_ms=int(CLEANUP_WITHIN_S - 1) * 1_000)
        assert (await services.compare()).valid is True


async def test_an_unreachable_store_yields_no_verdict() -> None:
    async with after_load() as (cluster, services):
        result, _ = await asyncio.gather(services.compare(), cluster.lose_leader(30))
    assert result.valid == "unknown"


@pytest.mark.parametrize(
    ("reason", "valid"),
    [
        *((one, True) for one in ("NO_LEADER", "SHUTTING_DOWN", "INTERNAL", "QUOTA_EXCEEDED")),
        *((one, False) for one in ("LEVEL_TOO_LOW", "SESSION_NOT_FOUND", "STALE_FENCING_TOKEN")),
    ],
)
def test_only_a_final_rejection_is_an_anomaly(reason: str, valid: bool) -> None:
    ledger = Ledger()
    ledger.note_error(Resource("group", "g"), "acquire", 3.25, from_reason(reason, "why"))
    result = check_rejections(ledger)
    line = f"group g: acquire failed with {reason} at 3.2 s: why"
    assert (result.valid, result.anomalies) == (valid, () if valid else (line,))
