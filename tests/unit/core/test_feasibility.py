"""Tasks that nobody could ever take: accepted, unless the submit asks to refuse them."""

from __future__ import annotations

import pytest

from coord.core.base.refusal import Reason, Rejected
from coord.core.domains import REGISTRY, text_of
from coord.core.scheduling.commands import DrainWorker, SetLimit
from coord.core.scheduling.feasibility import MAX_STEPS
from coord.core.scheduling.needs import Needs
from coord.core.tasks.commands.queues import SetQueue
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks, FailItem, FailTasks
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.lifecycle.admitting import Submitted
from coord.core.tasks.spec import TaskSpec
from tests.support.scheduling_world import SchedulingWorld, needs


def world_with_workers() -> SchedulingWorld:
    world = SchedulingWorld()
    world.worker(labels={"zone": "us"}, resources={"gpu": 2})
    world.worker(labels={"zone": "eu"})
    world.apply(SetLimit("api", slots=2))
    world.apply(SetLimit("usd", budget=5))
    return world


@pytest.mark.parametrize(
    ("wanted", "said"),
    [
        (needs({"zone": "mars"}), "no worker for queue 'q' has label zone=mars; 2 workers"),
        (needs(resources={"gpu": 3}), "no worker for queue 'q' has 3 gpu"),
        (
            needs({"zone": "eu"}, {"gpu": 1}),
            "no single worker for queue 'q' meets all of its requirements",
        ),
        (needs(limits={"api": 3}), "it needs 3 slots from limit 'api'"),
        (needs(limits={"usd": 6}), "it needs 6 units of budget from limit 'usd'"),
    ],
)
def test_it_is_refused_if_that_is_asked_for(wanted: Needs, said: str) -> None:
    world = world_with_workers()
    fine, other = TaskSpec("q", b""), TaskSpec("q", b"", needs=wanted)
    refused = world.apply(SubmitTasks([fine, other], refuse_infeasible=True))
    assert isinstance(refused, Rejected)
    assert refused.reason is Reason.INFEASIBLE
    assert text_of(refused).startswith(f"tasks[1] could never run: {said}")
    assert not len(world.machine.state.tasks)
    assert isinstance(world.apply(SubmitTasks([fine, other])), Submitted)


def test_what_is_only_taken_now_is_feasible() -> None:
    world = world_with_workers()
    spec = TaskSpec("q", b"", needs=needs({"zone": "us"}, {"gpu": 2}, {"api": 2}))
    for _ in range(2):
        assert isinstance(world.apply(SubmitTasks([spec], refuse_infeasible=True)), Submitted)
        world.claim(min(world.machine.state.sessions))


def test_a_queue_without_workers_could_run_nothing() -> None:
    world = SchedulingWorld()
    submit = SubmitTasks([TaskSpec("q", b"")], refuse_infeasible=True)
    assert "no worker is connected to queue 'q'" in text_of(world.apply(submit))
    worker = world.worker()
    assert isinstance(world.apply(submit), Submitted)
    world.apply(DrainWorker(worker, draining=True))
    assert isinstance(world.apply(submit), Rejected)


def test_with_too_many_workers_to_look_at_it_is_accepted() -> None:
    world = SchedulingWorld()
    spec = TaskSpec("q", b"", needs=needs({"zone": "mars"}))
    world.crowd(MAX_STEPS // 2)
    assert isinstance(world.apply(SubmitTasks([spec], refuse_infeasible=True)), Rejected)
    world.worker()
    assert isinstance(world.apply(SubmitTasks([spec], refuse_infeasible=True)), Submitted)


@pytest.mark.parametrize(
    ("command", "field"),
    [
        (SubmitTasks([TaskSpec("q", b""), TaskSpec("q", b"", needs=needs(key="k"))]), "needs"),
        (SubmitTasks([TaskSpec("q", b"")], refuse_infeasible=True), "refuse_infeasible"),
        (CompleteTasks([CompleteItem("t1", 1, b"", {"usd": 1})]), "charges"),
        (FailTasks([FailItem("t1", 1, "", True, charges={"usd": 1})]), "charges"),
        (FailTasks([FailItem("t1", 1, "", True, fault=True)]), "fault"),
        (SetQueue("q", weights={"a": 2}), "weights"),
    ],
)
def test_fields_of_a_later_level_are_found(command: object, field: str) -> None:
    assert REGISTRY.newer_field(command, 3) is None
    assert REGISTRY.newer_field(command, 2) == (field, 3)
    assert REGISTRY.newer_field(command, 2) is None  # it has lost the field
