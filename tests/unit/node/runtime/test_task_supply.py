"""What the claim queue is told of the tasks that there are."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from coord.core.base.names import in_default
from coord.core.scheduling.commands import SetLimit
from coord.node.runtime.claim_queue import Survey
from coord.node.runtime.task_supply import TaskSupply
from tests.support.scheduling_world import SchedulingWorld, needs

QUEUE = in_default("q")


def supply(world: SchedulingWorld) -> TaskSupply:
    host: Any = SimpleNamespace(state=world.machine.state, on_restored=lambda _: None)
    clock: Any = SimpleNamespace(now_ms=lambda: world.now_ms)
    return TaskSupply(host, clock)


def test_kinds_are_counted_each() -> None:
    world = SchedulingWorld()
    assert supply(world).survey(QUEUE) == Survey(())
    for kind in ("a", "b", "a"):
        world.submit(type=kind)
    assert dict(supply(world).survey(QUEUE).open) == {("a", None): 2, ("b", None): 1}


@pytest.mark.slow
@pytest.mark.parametrize("count", [20, 200])
def test_a_worker_suits_exactly_what_it_can_take(count: int) -> None:
    """Also when there are too many types to be counted each."""
    world = SchedulingWorld()
    workers = {
        "all": world.worker(),
        "some": world.worker(types=("t3",)),
        "others": world.worker(types=("x",)),
    }
    world.submit(needs(where={"zone": "eu"}), type="t3")
    for number in range(count):
        world.submit(type=f"t{number}")
    known = supply(world)
    kinds = [kind for kind, _ in known.survey(QUEUE).open]
    assert len(kinds) == (21 if count == 20 else 2)
    for name, worker in workers.items():
        suited = any(known.suits(worker, QUEUE, kind) for kind in kinds)
        assert suited == (name != "others")
        assert suited == (world.copy().claim(worker) != [])
    world.claim(workers["some"], 5)
    assert not any(known.suits(workers["some"], QUEUE, kind) for kind in kinds)


def test_many_kinds_behind_a_reservation_are_neither_offered_nor_timed() -> None:
    world = SchedulingWorld()
    world.apply(SetLimit("l", has_rate=True, rate=1_000, period_ms=1_000, burst=100))
    worker = world.worker(slots=2)
    world.submit(needs(limits={"l": 90}))
    world.claim(worker)
    for cost in (100, *range(1, 40)):
        world.submit(needs(limits={"l": cost}))
    known = supply(world)
    assert known.survey(QUEUE) == Survey((), (in_default("l"),), 0.09)
    assert known.withheld


def test_a_gang_waits_for_a_limit_that_has_room_for_a_part_of_it() -> None:
    world = SchedulingWorld()
    world.apply(SetLimit("l", slots=1))
    world.gang(2, needs(limits={"l": 1}))
    found = supply(world).survey(QUEUE)
    assert (found.gangs, found.held_by) == ((), ((QUEUE[0], "l"),))
    assert found.opens_in_s is not None
    world.apply(SetLimit("l", slots=2))
    found = supply(world).survey(QUEUE)
    assert ([one.size for one in found.gangs], found.held_by) == ([2], ())
