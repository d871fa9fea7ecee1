"""Signals for whoever starts and stops workers."""

from __future__ import annotations

from random import Random

from coord.core.explain.queues import QueueStats, queue_stats
from coord.core.scheduling.commands import SetLimit
from coord.core.tasks.commands.queues import PauseQueue
from coord.core.tasks.queues.indexes import SLICE_MS, WINDOW_MS, StartTimes, quantile_ms
from tests.support.scheduling_world import SchedulingWorld, needs


def stats(world: SchedulingWorld) -> QueueStats:
    found = queue_stats(world.machine.state, "q", world.now_ms)
    assert isinstance(found, QueueStats)
    return found


def test_quantiles_are_at_most_a_quarter_too_large() -> None:
    rng, starts = Random(1), StartTimes()
    waits = sorted(rng.randrange(1 << rng.randrange(1, 30)) for _ in range(2_000))
    for wait in waits:
        starts.note(5, wait)
    for permille in (1, 500, 990, 1_000):
        exact = waits[-(-len(waits) * permille // 1_000) - 1]
        assert exact <= quantile_ms(starts.recent(5), permille) <= exact * 5 // 4


def test_old_minutes_are_forgotten() -> None:
    starts = StartTimes()
    for minute in range(20):
        starts.note(minute * SLICE_MS, minute)
    assert sum(starts.recent(19 * SLICE_MS).values()) == WINDOW_MS // SLICE_MS
    assert starts.recent(19 * SLICE_MS + WINDOW_MS) == {}
    assert quantile_ms({}, 500) == 0


def test_a_queue_says_how_long_tasks_wait_and_how_many_workers_it_wants() -> None:
    world = SchedulingWorld()
    workers = [world.worker(slots=4), world.worker(slots=2)]
    world.apply(SetLimit("api", slots=1))
    for _ in range(10):
        world.submit()
    for _ in range(3):
        world.submit(needs(limits={"api": 1}))
    world.now_ms += 6
    assert len(world.claim(workers[0], 2)) == 2
    world.now_ms += 100
    found = stats(world)
    assert (found.ready, found.running, found.backlog_age_ms) == (11, 2, 106)
    assert (found.started, found.start_p50_ms, found.start_p99_ms) == (2, 6, 6)
    assert (found.workers, found.slots) == (2, 6)
    assert found.wanted_slots == 11  # two tasks wait for the limit
    assert found.wanted_workers == 4
    world.apply(PauseQueue("q", paused=True))
    assert (stats(world).wanted_slots, stats(world).wanted_workers) == (2, 1)


def test_a_restored_node_counts_anew() -> None:
    world = SchedulingWorld()
    worker = world.worker()
    world.submit()
    world.claim(worker)
    assert stats(world).started == 1
    assert stats(world.copy()).started == 0
    assert world.copy().machine.digest() == world.machine.digest()
