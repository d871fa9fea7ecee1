"""What people are told of tasks that wait for workers or limits, and of workers without tasks."""

from __future__ import annotations

from coord.core.explain.blockers import MAX_WORKERS_SEEN
from coord.core.explain.queues import list_queues
from coord.core.explain.task import Explanation, explain_task
from coord.core.explain.worker import WorkerExplanation, explain_worker
from coord.core.scheduling.commands import DrainWorker, PauseLimit, SetLimit, SetWorker
from coord.core.scheduling.needs import Needs
from coord.core.tasks.commands.queues import PauseQueue
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks
from tests.support.scheduling_world import SchedulingWorld, needs


def explained(world: SchedulingWorld, task_id: str) -> Explanation:
    found = explain_task(world.machine.state, task_id, world.now_ms)
    assert isinstance(found, Explanation)
    return found


def why(world: SchedulingWorld, wanted: Needs | None = None) -> tuple[list[tuple[str, str]], str]:
    """What holds a new task, by kind and name; and the summary without the id."""
    task_id = world.submit(wanted)
    found = explained(world, task_id)
    held = [(one.kind, one.name) for one in found.blocked_by]
    return held, found.summary.removeprefix(f"Task {task_id}: ")


def test_a_label_that_no_worker_has_is_named() -> None:
    world = SchedulingWorld()
    world.worker(labels={"zone": "us"})
    world.worker(resources={"gpu": 2})
    held, said = why(world, needs({"zone": "eu"}))
    assert held == [("placement", "zone")]
    assert said == "no worker for queue 'q' has label zone=eu; 2 workers are connected."


def test_a_resource_is_too_small_or_taken() -> None:
    world = SchedulingWorld()
    worker = world.worker(resources={"gpu": 2})
    held, said = why(world, needs(resources={"gpu": 3}))
    assert held == [("placement", "gpu")]
    assert "has 3 gpu; 1 worker is connected" in said
    assert world.claim(worker) == []
    world.submit(needs(resources={"gpu": 2}))
    assert len(world.claim(worker)) == 1
    assert "has 1 gpu free;" in why(world, needs(resources={"gpu": 1}))[1]


def test_each_part_is_there_but_not_at_one_worker() -> None:
    world = SchedulingWorld()
    world.worker(labels={"zone": "eu"})
    world.worker(resources={"gpu": 1})
    held, said = why(world, needs({"zone": "eu"}, {"gpu": 1}))
    assert held == [("placement", "q")]
    assert "meets all of the task's requirements" in said


def test_a_full_limit_is_named_with_those_who_hold_it() -> None:
    world = SchedulingWorld()
    world.apply(SetLimit("api", slots=1))
    elsewhere = world.worker("other")
    holder = world.submit(needs(limits={"api": 1}), queue="other")
    assert world.claim(elsewhere, queue="other") == [holder]
    world.worker()
    held, said = why(world, needs(limits={"api": 1}))
    assert held == [("limit", "api")]
    assert said == f"1 of 1 slots of limit 'api' are in use by {holder}."


def test_a_limit_that_is_too_small_for_ever_is_said_to_be_so() -> None:
    world = SchedulingWorld()
    world.worker()
    world.apply(SetLimit("api", slots=2))
    world.apply(SetLimit("usd", budget=5))
    assert (
        "needs 3 slots from limit 'api', which exceeds the limit's capacity"
        in why(world, needs(limits={"api": 3}))[1]
    )
    assert "needs 6 units of budget from limit 'usd'" in why(world, needs(limits={"usd": 6}))[1]


def test_rates_and_pauses_say_when_they_end() -> None:
    world = SchedulingWorld()
    worker = world.worker()
    world.apply(SetLimit("r", has_rate=True, rate=1, period_ms=1_000))
    waiting = [world.submit(needs(limits={"r": 1})) for _ in range(2)]
    assert world.claim(worker, 2) == waiting[:1]
    world.now_ms += 300
    (blocker,) = explained(world, waiting[1]).blocked_by
    assert (blocker.kind, blocker.unblocks_when) == ("rate", "the rate limit refills in 700 ms")
    assert blocker.since_ms == 1_000
    world.apply(PauseLimit("r", 2_000))
    paused, rate = explained(world, waiting[1]).blocked_by
    assert (paused.kind, rate.kind) == ("pause", "rate")
    assert paused.unblocks_when == "it is resumed, or the pause ends in 2 s"


def test_a_concurrency_key_names_the_tasks_that_have_it() -> None:
    world = SchedulingWorld()
    worker = world.worker()
    first = world.submit(needs(key="user"))
    assert world.claim(worker) == [first]
    held, said = why(world, needs(key="user"))
    assert held == [("concurrency", "user")]
    assert said == f"concurrency key 'user' allows 1 task at a time (running: {first})."


def test_a_free_task_waits_for_its_turn_or_for_a_slot() -> None:
    world = SchedulingWorld()
    worker = world.worker(slots=1)
    assert why(world) == ([], "it is next in its queue.")
    assert why(world)[0] == [("order", "q")]
    assert len(world.claim(worker)) == 1
    (waiting,) = [one.task_id for one in world.machine.state.tasks.values() if not one.lease]
    found = explained(world, waiting)
    assert (found.reasons, found.ahead) == (("NO_FREE_SLOT",), 0)
    assert [one.kind for one in found.blocked_by] == ["order"]


def test_the_work_is_bounded_with_very_many_workers() -> None:
    world = SchedulingWorld()
    world.crowd(MAX_WORKERS_SEEN + 1)
    assert explained(world, world.submit()).workers == MAX_WORKERS_SEEN


# ---- workers


def explained_worker(world: SchedulingWorld, worker: int) -> WorkerExplanation:
    found = explain_worker(world.machine.state, worker, world.now_ms)
    assert isinstance(found, WorkerExplanation)
    return found


def test_a_worker_is_told_why_it_gets_nothing() -> None:
    world = SchedulingWorld()
    worker = world.worker(labels={"zone": "us"}, types=("x",))
    assert explained_worker(world, worker).summary == "Worker w1: its queues have no ready tasks."
    world.submit(needs({"zone": "eu"}), type="x")
    found = explained_worker(world, worker)
    assert found.summary.endswith("0 of 1 ready tasks: it does not have label zone=eu.")
    world.submit(type="y")
    (queue,) = explained_worker(world, worker).queues
    assert (queue.ready, queue.takeable) == (2, 0)
    assert [one.unblocks_when for one in queue.blocked_by] == [
        "the worker has label zone=eu",
        "the worker handles type 'y'",
    ]
    world.apply(SetWorker(types=("y",)), worker)
    assert (
        explained_worker(world, worker).summary == "Worker w1: it can claim 1 of 2 ready tasks now."
    )
    world.apply(DrainWorker(worker, draining=True))
    assert "is draining" in explained_worker(world, worker).summary


def test_a_paused_queue_holds_its_tasks_from_a_worker() -> None:
    world = SchedulingWorld()
    worker = world.worker()
    world.submit()
    world.apply(PauseQueue("q", paused=True))
    (queue,) = explained_worker(world, worker).queues
    assert [(one.kind, one.name) for one in queue.blocked_by] == [("pause", "q")]


# ---- queues


def blocked_tasks(world: SchedulingWorld) -> int | None:
    queues = list_queues(world.machine.state, "q", world.now_ms)
    assert isinstance(queues, tuple)
    return queues[0].blocked


def test_a_queue_counts_the_tasks_that_keys_and_limits_hold() -> None:
    world = SchedulingWorld()
    worker = world.worker()
    world.apply(SetLimit("api", slots=2))
    for _ in range(3):
        world.submit()
    assert blocked_tasks(world) == 0
    for _ in range(5):
        world.submit(needs(limits={"api": 1}))
        world.submit(needs(key="user", most=2))
    assert blocked_tasks(world) == 3 + 3
    running = world.claim(worker, 99)
    assert len(running) == 3 + 2 + 2
    assert blocked_tasks(world) == 3 + 3
    tasks = [world.machine.state.tasks[int(one[1:])] for one in running]
    world.apply(CompleteTasks([CompleteItem(one.task_id, one.token, b"") for one in tasks]))
    assert blocked_tasks(world) == 1 + 1


def test_too_many_kinds_of_tasks_are_not_counted() -> None:
    world = SchedulingWorld()
    for number in range(65):
        world.submit(needs(key="k"), type=f"t{number}")
    assert blocked_tasks(world) is None


def test_a_worker_that_names_its_types_takes_no_task_without_one() -> None:
    world = SchedulingWorld()
    world.worker(types=("x",))
    assert "no worker for queue 'q' handles tasks without a type;" in why(world)[1]
