"""The soak's verdict, with planted faults."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable

import pytest

from bench.soak.load import held_locks
from bench.soak.verdict import Sample, problems
from coord.testing import LocalCluster

MB = 1_000_000
PERIODS_S = {"queues": 1.0}


def hour(node_mb: Callable[[int], float], rounds: Callable[[int], int] = int) -> list[Sample]:
    """Return the samples of a run, given the node's size and the rounds done at each second."""
    return [
        Sample(at, {"n1": int(node_mb(at) * MB), "web": MB}, {"queues": rounds(at)}, {}, "n1", 0)
        for at in range(60, 3_601, 5)
    ]


@pytest.mark.parametrize(
    "node_mb",
    [
        pytest.param(lambda at: 100 + min(at, 1_200) / 20, id="caches fill in the first half"),
        pytest.param(lambda at: 100 + at % 70 / 5, id="sawtooth"),
        pytest.param(lambda at: 150 if at > 3_550 else 100, id="peak at the end"),
        pytest.param(lambda at: 100 + at / 1_000, id="growth of 1.8 %"),
    ],
)
def test_memory_that_levels_off_passes(node_mb: Callable[[int], float]) -> None:
    assert problems(hour(node_mb), PERIODS_S, [], []) == []


@pytest.mark.parametrize(
    "node_mb",
    [
        pytest.param(lambda at: 100 + at / 800, id="growth of 2.2 %"),
        pytest.param(lambda at: 100 + at % 70 / 5 + at / 500, id="under a sawtooth"),
        pytest.param(lambda at: 103 if at > 1_810 else 100, id="step just after the middle"),
    ],
)
def test_growth_fails(node_mb: Callable[[int], float]) -> None:
    [problem] = problems(hour(node_mb), PERIODS_S, [], [])
    assert problem.startswith("the memory of n1 grew by")


def test_a_process_that_ends_fails() -> None:
    samples = hour(lambda _: 100)
    samples[-1] = dataclasses.replace(samples[-1], memory_bytes={"n1": 100 * MB})
    assert problems(samples, PERIODS_S, [], []) == ["web did not run for the whole second half"]


def test_work_that_stops_fails() -> None:
    samples = hour(lambda _: 100, rounds=lambda at: min(at, 2_000))
    assert problems(samples, PERIODS_S | {"locks": 4}, [], []) == [
        "queues finished 200 of 1800 rounds in the second half",
        "locks finished 0 of 450 rounds in the second half",
    ]


def test_a_wrong_result_fails() -> None:
    assert problems(hour(lambda _: 100), PERIODS_S, [], ["runs-7: wrong"]) == ["runs-7: wrong"]


async def test_a_lock_of_any_kind_that_stays_held_fails() -> None:
    async with LocalCluster() as cluster:
        client = cluster.client
        assert await held_locks(client) == []
        await client.locks.acquire("a")
        await client.semaphores.acquire("b", 2)
        await client.elections.campaign("c")
        await client.groups.join("d")
        held = await held_locks(client)
    assert problems(hour(lambda _: 100), PERIODS_S, held, []) == [
        f"{name} is still held" for name in ("lock a", "semaphore b", "election c", "group d")
    ]
