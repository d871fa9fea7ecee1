"""The choice between workers that wait, by the policy of their queue."""

from __future__ import annotations

from collections import Counter
from typing import Final

import pytest

from coord.core.scheduling.policies import (
    FIRST_COME,
    Placement,
    PlacementPolicy,
    Seat,
    Turns,
    choose,
    takes_turns,
)
from coord.core.tasks.commands.queues import DeleteQueue, SetQueue
from tests.support.scheduling_world import SchedulingWorld

Q: Final = ("", "q")


def world_of(
    policy: PlacementPolicy, *weights: int, slots: int = 0, seed: int = 0
) -> tuple[SchedulingWorld, list[int]]:
    """A world whose queue has this policy, and its workers, which have these weights."""
    world = SchedulingWorld()
    world.apply(SetQueue("q", placement=int(policy), placement_seed=seed))
    return world, [world.worker(labels={"weight": str(one)}, slots=slots) for one in weights]


def sequence(world: SchedulingWorld, workers: list[int], length: int) -> str:
    """Who gets one task after the other while all of them wait, as letters."""
    found = ""
    for _ in range(length):
        task_id = world.submit()
        given = world.match(*workers)
        found += "abcdefgh"[given.index([task_id])]
        world.complete(task_id)
    return found


@pytest.mark.parametrize(
    ("policy", "weights", "expected"),
    [
        (PlacementPolicy.FIRST_COME, (1, 1, 1), "aaaaaa"),
        (PlacementPolicy.ROUND_ROBIN, (1, 1, 1), "abcabcabc"),
        (PlacementPolicy.ROUND_ROBIN, (5, 1, 1), "abcabcabc"),
        (PlacementPolicy.WEIGHTED, (5, 1, 1), "aaabcaa" * 2),
        (PlacementPolicy.WEIGHTED, (4, 3, 2), "abcabacba" * 2),
        (PlacementPolicy.LEAST_LOADED, (1, 1, 1), "aaaaaa"),
        (PlacementPolicy.RANDOM, (1, 1, 1), "caaacccb"),
    ],
)
def test_the_sequence_of_a_policy(
    policy: PlacementPolicy, weights: tuple[int, ...], expected: str
) -> None:
    """These are part of the replicated state: another build must choose alike."""
    world, workers = world_of(policy, *weights)
    assert sequence(world, workers, len(expected)) == expected


def test_a_restored_node_goes_on_with_the_same_worker() -> None:
    world, workers = world_of(PlacementPolicy.WEIGHTED, 4, 3, 2)
    sequence(world, workers, 5)
    assert sequence(world.copy(), workers, 20) == sequence(world, workers, 20)


def test_whoever_was_busy_does_not_catch_up() -> None:
    world, (a, b, c) = world_of(PlacementPolicy.ROUND_ROBIN, 1, 1, 1)
    assert sequence(world, [a, b], 20) == "ab" * 10
    assert sequence(world, [a, b, c], 6) == "cabcab"


def test_a_worker_that_left_leaves_no_account() -> None:
    world, workers = world_of(PlacementPolicy.ROUND_ROBIN, 1)
    for _ in range(50):
        world.submit()
        newcomer = world.worker()
        world.match(newcomer)
        world.close(newcomer)
    turns = world.machine.state.parts["scheduling"].turns[Q]
    sequence(world, workers, 2)
    assert len(turns.passed) <= 1


def test_the_least_loaded_worker_is_the_one_with_the_smallest_share_of_its_slots_in_use() -> None:
    world = SchedulingWorld()
    world.apply(SetQueue("q", placement=int(PlacementPolicy.LEAST_LOADED)))
    large, small = world.worker(slots=8), world.worker(slots=2)
    for _ in range(10):
        world.submit()
    given = world.match(large, small, free=8)
    assert [len(one) for one in given] == [8, 2]
    in_order = sorted([*given[0], *given[1]], key=_serial)
    running = [large if one in given[0] else small for one in in_order]
    assert running[:5] == [large, small, large, large, large]


def test_tasks_of_one_match_are_spread_as_if_they_came_one_by_one() -> None:
    world, workers = world_of(PlacementPolicy.ROUND_ROBIN, 1, 1, 1)
    tasks = [world.submit() for _ in range(7)]
    assert world.match(*workers, free=5) == [tasks[0::3], tasks[1::3], tasks[2::3]]


def test_the_seed_decides_which_random_worker_it_is() -> None:
    worlds = [world_of(PlacementPolicy.RANDOM, 1, 1, 1, seed=seed) for seed in (7, 7, 8)]
    first, same, other = [sequence(world, workers, 30) for world, workers in worlds]
    assert first == same != other
    assert min(Counter(first).values()) >= 4


def test_a_worker_that_cannot_take_the_task_is_not_chosen() -> None:
    world = SchedulingWorld()
    world.apply(SetQueue("q", placement=int(PlacementPolicy.ROUND_ROBIN)))
    a, b = world.worker(types=("x",)), world.worker(types=("y",))
    tasks = [world.submit(type=kind) for kind in "xxyx"]
    assert world.match(a, b, free=9) == [[tasks[0], tasks[1], tasks[3]], [tasks[2]]]


def test_another_policy_starts_level() -> None:
    world, workers = world_of(PlacementPolicy.ROUND_ROBIN, 1, 1, 1)
    sequence(world, workers, 2)
    turns = world.machine.state.parts["scheduling"].turns
    world.apply(SetQueue("q", placement=int(PlacementPolicy.WEIGHTED)))
    assert Q not in turns
    assert sequence(world, workers, 3) == "abc"
    world.apply(DeleteQueue("q", force=True, limit=500))
    assert Q not in turns


def test_a_lone_worker_needs_no_choice() -> None:
    seat = Seat(0, 9, free=1, busy=0, slots=1, weight=1)
    assert choose(FIRST_COME, None, [seat], 1) is seat
    turns = Turns(Q)
    assert choose(Placement(int(PlacementPolicy.ROUND_ROBIN)), turns, [seat], 1) is seat
    assert turns.passed, "its turn counts all the same"
    assert not takes_turns(FIRST_COME)


def _serial(task_id: str) -> int:
    return int(task_id[1:])
