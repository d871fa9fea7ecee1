"""What is said of a waiting task agrees with what claims do, in random states.

The claims are made on a copy of the state in which no other task stands in the way."""

from __future__ import annotations

from functools import cache
from random import Random

import pytest

from coord.core.base.request import Labels
from coord.core.explain.task import Explanation, explain_task
from coord.core.explain.worker import WorkerExplanation, explain_worker
from coord.core.scheduling.commands import DrainWorker, PauseLimit, SetLimit
from coord.core.scheduling.needs import Needs
from coord.core.tasks.commands.queues import PauseQueue
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks, FailItem, FailTasks
from coord.core.tasks.commands.submit import CancelTask
from coord.core.tasks.records import Task
from coord.core.tasks.states import TaskState
from tests.support.effort import seeds
from tests.support.scheduling_world import SchedulingWorld, needs

ZONES = ("eu", "us")
pytestmark = pytest.mark.slow

SEEDS = range(25)


def random_needs(rng: Random) -> Needs | None:
    if rng.random() < 0.2:
        return None
    return needs(
        {"zone": rng.choice(ZONES)} if rng.random() < 0.2 else None,
        {"gpu": rng.randint(1, 3)} if rng.random() < 0.2 else None,
        {name: rng.randint(1, 2) for name in "abcdd" if rng.random() < 0.2},
        rng.choice(("", "", "k", "l")),
        rng.randint(1, 2),
        rng.choice(("", "", "t", "u")),
    )


def set_limits(world: SchedulingWorld, rng: Random) -> None:
    by = [rng.choice(("", "user")) for _ in "abcd"]
    world.apply(SetLimit("a", slots=rng.randint(1, 4), by=by[0]))
    world.apply(SetLimit("b", has_rate=True, rate=rng.randint(1, 5), period_ms=1_000, by=by[1]))
    period_ms = rng.choice((0, 5_000))
    world.apply(SetLimit("c", budget=rng.randint(1, 8), budget_period_ms=period_ms, by=by[2]))
    breaker = {"failures_permille": 500, "min_calls": 1, "open_ms": 4_000, "window_ms": 5_000}
    world.apply(SetLimit("d", has_breaker=True, **breaker, by=by[3]))


@cache
def random_world(seed: int) -> tuple[SchedulingWorld, list[int]]:
    """Some workers and tasks after some time of work. Tests share it, and change only copies."""
    rng, world = Random(seed), SchedulingWorld()
    set_limits(world, rng)
    workers = []
    for _ in range(rng.randint(0, 3)):
        labels = {"zone": rng.choice(ZONES)} if rng.random() < 0.6 else {}
        offer = {"resources": {"gpu": rng.randint(0, 4)}} if rng.random() < 0.6 else {}
        types = {"types": ("x",)} if offer and rng.random() < 0.3 else {}
        workers.append(world.worker(labels=labels, **offer, **types))
    for _ in range(40):
        world.now_ms += rng.choice((0, 0, 50, 400))
        step(world, workers, rng)
    return world, workers


def step(world: SchedulingWorld, workers: list[int], rng: Random) -> None:
    held = [task for task in world.machine.state.tasks.values() if task.lease is not None]
    what = rng.random()
    if what < 0.45 or not workers:
        labels = rng.choice(({}, {"user": "1"}, {"user": "2"}))
        fields = {"type": rng.choice("xy"), "priority": rng.choice((0, 0, 1)), "labels": labels}
        world.submit(random_needs(rng), **fields)
    elif what < 0.75:
        world.claim(rng.choice(workers), rng.randint(1, 3))
    elif what < 0.8:
        world.apply(DrainWorker(rng.choice(workers), rng.random() < 0.4))
    elif what < 0.83:
        world.apply(PauseLimit(rng.choice("abcd"), rng.choice((0, 300)), rng.choice((None, "1"))))
    elif what < 0.85:
        world.apply(PauseQueue("q", rng.random() < 0.3))
    elif held:
        task = rng.choice(held)
        if rng.random() < 0.5:
            world.apply(CompleteTasks([CompleteItem(task.task_id, task.token, b"")]))
        else:
            world.apply(FailTasks([FailItem(task.task_id, task.token, "", False, fault=True)]))


def lane_of(task: Task) -> tuple[str, Needs | None, Labels]:
    return task.type, task.needs, task.labels


def is_taken(world: SchedulingWorld, workers: list[int], task: Task) -> bool:
    """Whether one of these workers is handed a task like this one, if there are no others."""
    alone = world.copy()
    for other in list(alone.machine.state.tasks.values()):
        if other.state is TaskState.READY and lane_of(other) != lane_of(task):
            alone.apply(CancelTask(other.task_id))
    return any(alone.claim(worker) for worker in workers)


@pytest.mark.parametrize("seed", seeds(0, 10, len(SEEDS)))
def test_a_task_is_held_exactly_if_no_worker_can_take_it(seed: int) -> None:
    world, workers = random_world(seed)
    state = world.machine.state
    ready = [task for task in state.tasks.values() if task.state is TaskState.READY]
    for task in {lane_of(task): task for task in ready}.values():
        found = explain_task(state, task.task_id, world.now_ms)
        assert isinstance(found, Explanation)
        held = {one.kind for one in found.blocked_by} - {"order"}
        assert (not held) == is_taken(world, workers, task), found
        assert all(one.since_ms == task.since_ms for one in found.blocked_by)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_worker_has_something_to_take_exactly_if_a_claim_gives_it_a_task(seed: int) -> None:
    world, workers = random_world(seed)
    for worker in workers:
        found = explain_worker(world.machine.state, worker, world.now_ms)
        assert isinstance(found, WorkerExplanation)
        (queue,) = found.queues
        assert (queue.takeable > 0) == bool(world.copy().claim(worker)), found
        if queue.ready and not queue.takeable:
            assert queue.blocked_by


def test_in_the_random_states_each_kind_of_obstacle_is_the_only_one_of_a_task() -> None:
    kinds = set()
    for seed in SEEDS:
        state = random_world(seed)[0].machine.state
        for task in state.tasks.values():
            found = explain_task(state, task.task_id)
            assert isinstance(found, Explanation)
            kinds.add(frozenset(one.kind for one in found.blocked_by))
    wanted = ("placement", "limit", "rate", "budget", "breaker", "pause", "concurrency", "order")
    assert kinds >= {frozenset({kind}) for kind in wanted}
