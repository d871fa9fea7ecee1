"""Garbage collection in a node: full collections come only when they are quick."""

from __future__ import annotations

import asyncio
import gc
import weakref
from functools import partial

import pytest

from coord.node.runtime.gc import ScheduledGc, building, wait_for_futures


class Cycle:
    def __init__(self) -> None:
        self.me = self


def cycles() -> int:
    return sum(type(one) is Cycle for one in gc.get_objects())


def age(collections: int) -> None:
    """What is there grows old."""
    for _ in range(collections):
        gc.collect(1)


async def test_old_garbage_is_found_while_the_old_generation_is_small() -> None:
    scheduled = ScheduledGc(period_s=3_600)
    scheduled.start()
    cycle = Cycle()
    age(2)
    del cycle
    assert cycles() == 1
    scheduled.look()
    assert cycles() == 0
    scheduled.stop()


@pytest.mark.slow
async def test_what_grows_fast_is_set_apart_unseen() -> None:
    scheduled = ScheduledGc(period_s=3_600)
    scheduled.start()
    state = [[one] for one in range(5_000)]
    cycle = Cycle()
    age(30)
    frozen, full = gc.get_freeze_count(), gc.get_stats()[2]["collections"]
    del cycle
    scheduled.look()
    assert gc.get_freeze_count() >= frozen + len(state)
    assert gc.get_stats()[2]["collections"] == full
    scheduled.stop()


@pytest.mark.slow
async def test_nothing_is_done_when_nothing_grew_old() -> None:
    scheduled = ScheduledGc(period_s=3_600)
    scheduled.start()
    frozen, full = gc.get_freeze_count(), gc.get_stats()[2]["collections"]
    scheduled.look()
    assert gc.get_freeze_count() <= frozen
    assert gc.get_stats()[2]["collections"] == full
    scheduled.stop()


@pytest.mark.slow
async def test_young_garbage_is_not_frozen_and_a_build_is_not_searched() -> None:
    scheduled = ScheduledGc(period_s=3_600)
    scheduled.start()
    age(30)
    gc.disable()
    try:
        cycle = weakref.ref(Cycle())
        scheduled.look()
        assert cycle() is not None
    finally:
        gc.enable()
    scheduled.look()
    assert cycle() is None
    scheduled.stop()


async def test_stopping_puts_the_thresholds_back(request: pytest.FixtureRequest) -> None:
    # Nodes of earlier tests may have stopped in another order than they started in.
    request.addfinalizer(partial(gc.set_threshold, *gc.get_threshold()))
    before = (701, 11, 12)
    gc.set_threshold(*before)
    scheduled = ScheduledGc()
    scheduled.start()
    assert gc.get_threshold() != before
    scheduled.stop()
    scheduled.stop()
    assert gc.get_threshold() == before


def test_nothing_is_collected_while_building() -> None:
    with building():
        assert not gc.isenabled()
        frozen = gc.get_freeze_count()
        with building():
            pass
        assert gc.get_freeze_count() <= frozen
        assert not gc.isenabled()
    assert gc.isenabled()


def test_a_failed_build_freezes_nothing() -> None:
    frozen = gc.get_freeze_count()
    with pytest.raises(ValueError, match="bad"), building():
        raise ValueError("bad")
    assert gc.isenabled()
    assert gc.get_freeze_count() <= frozen  # frozen objects can still be freed


async def test_a_task_that_is_cancelled_in_a_wait_is_freed_without_the_collector() -> None:
    task = asyncio.create_task(wait_for_futures([asyncio.Future[None]()]))
    await asyncio.sleep(0)
    task.cancel()
    await asyncio.sleep(0)
    assert task.cancelled()
    reference = weakref.ref(task)
    del task
    assert reference() is None
