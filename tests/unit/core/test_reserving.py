"""Capacity is reserved for the task that is next in line, and only if that helps it."""

from __future__ import annotations

from typing import Any

import pytest

from coord.core.base.levels import RESERVING_LEVEL
from coord.core.cluster.commands import RaiseLevel
from coord.core.explain.blockers import blockers_of, workers_of
from coord.core.machine import Machine
from coord.core.scheduling.commands import PauseLimit, SetLimit
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.limits import ReturnLimit, TakeLimit
from coord.core.tasks.commands.queues import PauseQueue
from coord.core.tasks.records import serial_of
from tests.support.scheduling_world import SchedulingWorld, needs


def rate(name: str, per_second: int, burst: int, **more: Any) -> SetLimit:
    return SetLimit(name, has_rate=True, rate=per_second, period_ms=1_000, burst=burst, **more)


def costing(world: SchedulingWorld, cost: int, **fields: Any) -> str:
    return world.submit(needs(limits={"l": cost}), **fields)


def claim(world: SchedulingWorld, worker: int, most: int = 10, queue: str = "q") -> list[str]:
    """Claim, and check that a restored node gives the same answer."""
    restored = world.copy().claim(worker, most, queue)
    assert world.claim(worker, most, queue) == restored
    return restored


def take(world: SchedulingWorld, task_id: str, use: int, cost: int) -> bool:
    token = world.machine.state.tasks[serial_of(task_id)].token
    reply: Any = world.apply(TakeLimit(task_id, token, "l", use, cost))
    return bool(reply.taken)


def busy(world: SchedulingWorld | None = None, **limit: Any) -> tuple[SchedulingWorld, int, str]:
    """A limit of four slots, a worker, and a task that holds one slot."""
    world = world or SchedulingWorld()
    world.apply(SetLimit("l", slots=4, **limit))
    worker, holder = world.worker(slots=10), costing(world, 1)
    assert world.claim(worker) == [holder]
    return world, worker, holder


@pytest.mark.parametrize("by", ["", "user"])
def test_slots_are_kept_for_the_first_in_line(by: str) -> None:
    world, worker, holder = busy(by=by)
    small, large, free = costing(world, 1), costing(world, 4, priority=1), world.submit()
    assert claim(world, worker) == [free]
    state = world.machine.state
    task = state.tasks[serial_of(small)]
    workers = workers_of(state, task.queue)
    (blocker,) = blockers_of(state, state.queues[task.queue], task, workers, world.now_ms, 0)
    assert (blocker.reason, blocker.why) == (
        "RESERVED",
        f"the free capacity of limit 'l' is reserved for {large}, which is next in line",
    )
    world.complete(holder)
    assert claim(world, worker) == [large]


def test_a_match_keeps_them_too() -> None:
    world, worker, _ = busy()
    costing(world, 4)
    costing(world, 1)
    assert world.match(worker, world.worker()) == [[], []]


def test_below_its_level_nothing_is_reserved() -> None:
    world = SchedulingWorld(Machine())
    world.apply(RaiseLevel(RESERVING_LEVEL - 1))
    world, worker, _ = busy(world)
    _, small = costing(world, 4), costing(world, 1)
    assert claim(world, worker) == [small]


def test_an_earlier_task_is_not_held_back() -> None:
    world, worker, _ = busy()
    small, _ = costing(world, 1), costing(world, 4)
    assert claim(world, worker) == [small]


@pytest.mark.parametrize(
    "large",
    [
        needs(limits={"l": 5}),
        needs(limits={"l": 4}, where={"zone": "moon"}),
        needs(limits={"l": 4}, resources={"gpu": 1}),
        needs(limits={"l": 4, "paused": 1}),
        needs(limits={"l": 4, "budget": 2}),
        needs(limits={"l": 4, "one": 1}),
        needs(limits={"l": 4}, key="taken"),
    ],
    ids=["too large", "label", "resource", "pause", "budget", "own key", "concurrency key"],
)
def test_a_task_that_lacks_more_than_shared_capacity_blocks_nobody(large: Any) -> None:
    world, worker, _ = busy()
    for command in (SetLimit("paused", slots=1), PauseLimit("paused", 9_000)):
        world.apply(command)
    world.apply(SetLimit("budget", budget=1))
    world.apply(SetLimit("one", slots=1, by="user"))
    world.submit(needs(key="taken", limits={"one": 1}))
    world.claim(worker)
    world.submit(large)
    small = costing(world, 1)
    assert claim(world, worker) == [small]


def test_a_reservation_at_one_key_leaves_the_other_keys_open() -> None:
    world = SchedulingWorld()
    world.apply(SetLimit("l", slots=2, by="user"))
    worker, users = world.worker(), [{"user": str(number)} for number in range(5)]
    for labels in users:
        costing(world, 1, labels=labels)
    world.claim(worker, 5)
    for labels in users[:3]:
        costing(world, 2, labels=labels)
    small = [costing(world, 1, labels=labels) for labels in users]
    assert claim(world, worker) == small[3:]


def test_another_queue_reserves_while_it_has_a_free_worker_and_is_not_paused() -> None:
    world, worker, _ = busy()
    costing(world, 4, queue="r")
    small = costing(world, 1)
    assert world.copy().claim(worker) == [small]
    other = world.worker("r", slots=1)
    assert claim(world, worker) == []
    paused = world.copy()
    paused.apply(PauseQueue("r", paused=True))
    assert paused.claim(worker) == [small]
    world.submit(queue="r")
    assert len(world.claim(other, queue="r")) == 1
    assert claim(world, worker) == [small]


def test_queues_of_equal_priority_take_turns() -> None:
    """A backlog of large tasks must not starve the newer tasks of another queue either."""
    world = SchedulingWorld()
    world.apply(SetLimit("l", slots=4))
    workers = {queue: world.worker(queue, slots=1) for queue in "qr"}
    for queue, cost in (("r", 4), ("q", 1)):
        for _ in range(3):
            costing(world, cost, queue=queue)
    order = ""
    for _ in range(6):
        queue, started = next((q, got) for q in "qr" if (got := claim(world, workers[q], 1, q)))
        world.complete(*started)
        order += queue
    assert order == "rqrqrq"


def test_a_rate_is_kept_only_as_far_as_the_first_in_line_needs_it() -> None:
    world = SchedulingWorld()
    world.apply(rate("l", 10, 1))
    world.apply(SetLimit("slow", has_rate=True, rate=1, period_ms=5_000))
    worker, both = world.worker(), needs(limits={"l": 1, "slow": 1})
    first, second = world.submit(both), world.submit(both)
    assert claim(world, worker) == [first]
    small = [costing(world, 1) for _ in range(2)]
    world.now_ms += 4_850
    assert claim(world, worker) == small[:1]
    world.now_ms += 100
    assert claim(world, worker) == []
    world.now_ms += 50
    assert claim(world, worker) == [second]


def test_slots_are_not_kept_during_a_long_wait_for_a_rate() -> None:
    world, worker, _ = busy()
    world.apply(SetLimit("slow", has_rate=True, rate=1, period_ms=50_000))
    world.submit(needs(limits={"slow": 1}))
    world.claim(worker)
    world.submit(needs(limits={"l": 4, "slow": 1}))
    small = costing(world, 1)
    assert claim(world, worker) == [small]


def test_a_rate_is_not_kept_during_a_wait_for_slots() -> None:
    world, worker, _ = busy()
    world.apply(rate("api", 10, 1))
    world.submit(needs(limits={"l": 4, "api": 1}))
    small = world.submit(needs(limits={"api": 1}))
    assert claim(world, worker) == [small]


def test_resources_are_kept_on_the_worker_that_lacks_the_least() -> None:
    world = SchedulingWorld()
    near, far = (world.worker(slots=9, resources={"gpu": 4}) for _ in range(2))
    small = [world.submit(needs(resources={"gpu": 1})) for _ in range(9)]
    assert world.claim(near, 1) + world.claim(far, 2) == small[:3]
    large = world.submit(needs(resources={"gpu": 4}), priority=1)
    assert claim(world, near) == []
    assert claim(world, far) == small[3:5]
    world.complete(small[0])
    assert claim(world, near) == [large]


def test_a_gang_reserves_for_all_its_members() -> None:
    world, worker, holder = busy()
    gang = world.gang(4, needs(limits={"l": 1}))
    costing(world, 1)
    assert claim(world, worker) == []
    world.complete(holder)
    assert world.match(worker, free=10) == [gang]


def test_blocks_and_queued_tasks_alternate() -> None:
    world, worker, holder = busy()
    handler = world.submit()
    world.claim(worker)
    large, small = costing(world, 4, priority=-1), costing(world, 1)
    assert not take(world, handler, 1, 4)
    assert claim(world, worker) == []
    world.complete(holder)
    assert take(world, handler, 1, 4)
    world.apply(ReturnLimit(handler, world.machine.state.tasks[serial_of(handler)].token, "l", 1))
    assert not take(world, handler, 2, 4)
    assert claim(world, worker) == [small]
    world.complete(small)
    assert take(world, handler, 2, 1)
    assert take(world, handler, 3, 1), f"{large} may be waiting for this very handler"


def test_the_place_of_a_block_lapses() -> None:
    world, worker, _ = busy()
    handler = world.submit()
    world.claim(worker)
    small = costing(world, 1)
    assert not take(world, handler, 1, 4)
    world.now_ms += 3_000
    assert claim(world, worker) == [small]
    world.now_ms += 60_000
    world.submit()
    assert not len(world.machine.state.task_tables.scheduling.limit_turns)


def test_a_long_reservation_is_lifted_for_a_while() -> None:
    """The holder may be waiting for the small task."""
    world = SchedulingWorld()
    world.apply(SetLimit("l", slots=4))
    opened: Any = world.apply(OpenSession(3_600_000, b"w"))
    costing(world, 1)
    world.apply(ClaimTasks(("q",), 1, 3_600_000), opened.session_id)
    _, small = costing(world, 4), costing(world, 1)
    lifted = []
    for minute in range(34):
        if world.copy().claim(opened.session_id) == [small]:
            lifted.append(minute)
        world.now_ms += 60_000
    assert lifted == [14, 15, 28, 29, 30, 31]
