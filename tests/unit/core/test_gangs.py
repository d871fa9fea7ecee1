"""Gangs: tasks that begin at the same moment, on as many free slots, or not at all."""

from __future__ import annotations

from dataclasses import replace

import pytest

from coord.core.base.refusal import Reason, Rejected
from coord.core.domains import validate
from coord.core.explain.task import Explanation, explain_task
from coord.core.explain.worker import WorkerExplanation, explain_worker
from coord.core.scheduling.commands import DrainWorker, PauseLimit, SetLimit
from coord.core.scheduling.needs import Needs
from coord.core.tasks.commands.reports import FailItem, FailTasks
from coord.core.tasks.commands.submit import CancelTask, SubmitTasks
from coord.core.tasks.records import serial_of
from coord.core.tasks.spec import TaskSpec
from tests.support.scheduling_world import SchedulingWorld, needs


@pytest.fixture
def world() -> SchedulingWorld:
    return SchedulingWorld()


def test_a_gang_begins_at_several_workers_at_once(world: SchedulingWorld) -> None:
    a, b = world.worker(slots=2), world.worker(slots=2)
    gang = world.gang(3)
    assert world.match(a, free=2) == [[]], "two slots are not enough"
    assert world.match(a, b, free=2) == [gang[:2], gang[2:]]


def test_a_single_claim_takes_no_task_of_a_gang(world: SchedulingWorld) -> None:
    a = world.worker(slots=8)
    world.gang(2)
    assert world.claim(a, 8) == []


def test_a_gang_tries_out_a_breaker_that_has_opened(world: SchedulingWorld) -> None:
    wanted = needs(limits={"api": 1})
    world.apply(
        SetLimit(
            "api",
            has_breaker=True,
            failures_permille=500,
            min_calls=1,
            open_ms=1_000,
            window_ms=10_000,
        )
    )
    a = world.worker(slots=8)
    single = world.submit(wanted)
    assert world.claim(a, 1) == [single]
    token = world.machine.state.tasks[serial_of(single)].token
    world.apply(FailTasks([FailItem(single, token, "", True, 60_000, fault=True)]))
    gang = world.gang(3, wanted)
    assert world.match(a, free=8) == [[]], "the breaker is open"
    world.now_ms += 1_000
    assert world.match(a, free=8) == [gang]
    others = [world.submit(wanted), world.submit(wanted)]
    assert world.claim(a, 2) == [], "the breaker is being tried"
    for task_id in gang[:0:-1]:
        world.complete(task_id)
    assert world.claim(a, 2) == [], "the first task decides"
    world.complete(gang[0])
    assert world.claim(a, 2) == others


def test_a_gang_holds_slots_back_from_what_comes_after_it(world: SchedulingWorld) -> None:
    a, b = world.worker(slots=1), world.worker(slots=1)
    before = world.submit()
    gang = world.gang(2)
    after = world.submit()
    assert world.claim(a) == [before]
    assert world.claim(b) == [], "it waits for the other one"
    world.complete(before)
    assert world.match(a, b) == [[gang[0]], [gang[1]]]
    world.complete(*gang)
    assert world.claim(b) == [after]


def test_a_held_worker_takes_nothing_from_later_queues(world: SchedulingWorld) -> None:
    a, _ = world.worker(slots=1), world.worker(slots=1)
    other = world.submit(queue="r")
    gang = world.gang(2)
    assert world.claim_from(a, "q", "r") == []
    assert world.claim_from(a, "r", "q") == [other], "it prefers this one"
    assert gang


def test_a_gang_that_is_too_large_for_all_workers_holds_nobody(world: SchedulingWorld) -> None:
    a, b = world.worker(slots=1), world.worker(slots=1)
    gang = world.gang(3)
    after = world.submit()
    assert world.claim(a) == [after]
    world.worker(slots=1)
    later = world.submit()
    assert world.claim(b) == [], "now there are enough"
    world.apply(CancelTask(gang[0]))
    world.apply(CancelTask(gang[1]))
    world.apply(CancelTask(gang[2]))
    assert world.claim(b) == [later]


def test_only_workers_that_suit_the_gang_wait_for_it(world: SchedulingWorld) -> None:
    plain = world.worker(slots=4)
    gpu = world.worker(slots=4, resources={"gpu": 4})
    gang = world.gang(4, needs(resources={"gpu": 1}))
    after = world.submit()
    assert world.claim(gpu) == []
    assert world.claim(plain) == [after]
    assert world.match(plain, gpu, free=4) == [[], gang]


def test_resources_bound_how_many_a_worker_takes(world: SchedulingWorld) -> None:
    a = world.worker(slots=4, resources={"gpu": 2})
    b = world.worker(slots=4, resources={"gpu": 1})
    gang = world.gang(3, needs(resources={"gpu": 1}))
    assert world.match(a, b, free=4) == [gang[:2], gang[2:]]


def test_a_gang_waits_for_its_limits_and_holds_nobody_meanwhile(world: SchedulingWorld) -> None:
    world.apply(SetLimit("l", slots=3))
    a = world.worker(slots=9)
    world.apply(PauseLimit("l", 60_000))
    gang = world.gang(2, needs(limits={"l": 1}))
    after = world.submit()
    assert world.match(a, free=9) == [[after]]
    world.apply(PauseLimit("l", 0))
    assert world.match(a, free=9) == [gang]


def test_a_drained_worker_is_no_hope_for_a_gang(world: SchedulingWorld) -> None:
    a, b = world.worker(slots=1), world.worker(slots=1)
    world.gang(2)
    after = world.submit()
    assert world.claim(a) == []
    world.apply(DrainWorker(b, True))
    assert world.claim(a) == [after]


def test_a_member_that_is_tried_again_begins_by_itself(world: SchedulingWorld) -> None:
    a, b = world.worker(slots=1), world.worker(slots=1)
    first, second = world.gang(2)
    world.match(a, b)
    token = world.machine.state.tasks[serial_of(first)].token
    world.apply(FailTasks([FailItem(first, token, "oh", True, retry_after_ms=0)]))
    assert world.match(a) == [[first]]
    assert world.machine.state.tasks[serial_of(second)].lease is not None


def test_a_delayed_gang_is_whole_when_its_time_has_come(world: SchedulingWorld) -> None:
    a = world.worker(slots=128)
    gang = world.gang(128, delay_ms=1_000)
    assert world.match(a, free=128) == [[]]
    world.now_ms += 1_000
    assert world.match(a, free=128) == [gang]


def test_a_restored_node_knows_its_gangs(world: SchedulingWorld) -> None:
    a, b = world.worker(slots=1), world.worker(slots=1)
    gang = world.gang(2)
    after = world.submit()
    copy = world.copy()
    assert copy.claim(a) == []
    assert copy.match(a, b) == [[gang[0]], [gang[1]]]
    assert copy.machine.digest() != world.machine.digest()
    assert world.match(a, b) == [[gang[0]], [gang[1]]]
    assert copy.machine.digest() == world.machine.digest()
    assert after


@pytest.mark.parametrize(
    ("spec", "why"),
    [
        (TaskSpec("r", b""), "tasks[1].queue"),
        (TaskSpec("q", b"", priority=1), "tasks[1].priority"),
        (TaskSpec("q", b"", needs=Needs(fairness_key="a")), "tasks[1].needs"),
    ],
)
def test_tasks_of_a_gang_need_the_same(spec: TaskSpec, why: str) -> None:
    refused = validate(SubmitTasks([TaskSpec("q", b""), spec], gang=True))
    assert refused is not None
    assert dict(refused.metadata)["field"] == why


def test_a_gang_may_differ_in_what_does_not_place_it() -> None:
    first = TaskSpec("q", b"1", labels={"a": "1"}, idempotency_key="1")
    assert validate(SubmitTasks([first, TaskSpec("q", b"2")], gang=True)) is None


def test_a_gang_with_one_key_must_fit_under_it() -> None:
    spec = TaskSpec("q", b"", needs=needs(key="k", most=2))
    assert validate(SubmitTasks([spec] * 2, gang=True)) is None
    assert validate(SubmitTasks([spec] * 3, gang=True)) is not None


def test_a_gang_is_known_as_a_whole(world: SchedulingWorld) -> None:
    specs = [TaskSpec("q", b"", idempotency_key=str(number)) for number in range(3)]
    first = world.apply(SubmitTasks(specs, gang=True))
    again = world.apply(SubmitTasks(specs, gang=True))
    assert [one[0] for one in again.tasks] == [one[0] for one in first.tasks]
    other = replace(specs[0], idempotency_key="9")
    refused = world.apply(SubmitTasks([*specs, other], gang=True))
    assert isinstance(refused, Rejected)
    assert refused.reason is Reason.IDEMPOTENCY_CONFLICT


def test_a_gang_that_could_never_begin_is_refused_if_that_is_asked_for(
    world: SchedulingWorld,
) -> None:
    world.worker(slots=3)
    world.apply(SetLimit("l", slots=2))
    plain = TaskSpec("q", b"")
    limited = replace(plain, needs=needs(limits={"l": 1}))
    for spec, size, refused in ((plain, 3, False), (plain, 4, True), (limited, 3, True)):
        reply = world.apply(SubmitTasks([spec] * size, refuse_infeasible=True, gang=True))
        assert isinstance(reply, Rejected) is refused, (spec, size)


def test_a_gang_says_what_it_waits_for(world: SchedulingWorld) -> None:
    first, after = world.gang(3)[0], world.submit()
    worker = world.worker(slots=2)
    state = world.machine.state

    def held(task_id: str) -> list[tuple[str, str]]:
        found = explain_task(state, task_id)
        assert isinstance(found, Explanation)
        return [(one.kind, one.unblocks_when) for one in found.blocked_by]

    assert held(first) == [("placement", "the workers have capacity for 3 tasks")]
    assert held(after) == []
    world.worker(slots=1)
    assert held(first) == [("placement", "3 slots are free at the same time")]
    assert held(after) == [("order", "the gang starts")]
    why = explain_worker(state, worker)
    assert isinstance(why, WorkerExplanation)
    assert why.queues[0].takeable == 0
    assert {one.kind for one in why.queues[0].blocked_by} == {"order", "placement"}


@pytest.mark.parametrize(
    ("limit", "labels"),
    [
        (SetLimit("l", slots=2), {}),
        (SetLimit("l", has_rate=True, rate=100, period_ms=60_000, burst=1), {}),
        (SetLimit("l", slots=2, by="user"), {"user": "u"}),
    ],
)
def test_a_gang_names_the_limit_that_never_lets_all_of_it_begin(
    world: SchedulingWorld, limit: SetLimit, labels: dict[str, str]
) -> None:
    worker = world.worker(slots=4)
    world.apply(limit)
    first, *_ = world.gang(3, needs(limits={"l": 1}), labels=labels)
    found = explain_task(world.machine.state, first, world.now_ms)
    assert isinstance(found, Explanation)
    assert [(one.kind, one.name) for one in found.blocked_by] == [("limit", "l")]
    assert (
        "its gang of 3 tasks must start together,"
        " but limit 'l' does not have capacity for all of them" in found.summary
    )
    seen = explain_worker(world.machine.state, worker, world.now_ms)
    assert isinstance(seen, WorkerExplanation)
    assert [one.kind for one in seen.queues[0].blocked_by] == ["limit"]
