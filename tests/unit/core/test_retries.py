"""Time-outs, retries and their budget, as far as one scenario does not show them; see also
tests/scenario/core/retries.txt."""

from __future__ import annotations

from dataclasses import fields, replace
from typing import Any

import pytest

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Reply, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.scheduling.commands import SetLimit
from coord.core.scheduling.needs import Demands, Needs
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.attempts.retrying import MAX_OVERLOADS
from coord.core.tasks.commands.claim import Claimed, ClaimTasks
from coord.core.tasks.commands.queues import RedriveQueue, SetQueue
from coord.core.tasks.commands.reports import ErrorClass, FailItem, FailTasks
from coord.core.tasks.commands.submit import SUBMIT, SubmitTasks
from coord.core.tasks.legacy import spec_digest
from coord.core.tasks.queries import get_task
from coord.core.tasks.records import encode_task
from coord.core.tasks.spec import OnExhausted, TaskSpec
from coord.core.tasks.states import TaskState

MINUTE_MS = 60_000
TOO_LONG_MS = LIMITS.max_duration_ms + 1
LIMIT = "api"
EVERY_SETTING = TaskSpec(
    "q",
    b"payload",
    priority=3,
    idempotency_key="once",
    type="kind",
    delay_ms=1,
    not_before_unix_ms=2,
    max_attempts=1,
    backoff_initial_ms=5,
    backoff_max_ms=6,
    backoff_multiplier_permille=2_007,
    attempt_timeout_ms=800,
    progress_timeout_ms=900,
    total_timeout_ms=100_000,
    retention_ms=110_000,
    labels={"a": "1"},
    max_lost_leases=12,
    needs=Needs(Demands((), (), ((LIMIT, 2),)), "key", 4, "tenant"),
    schedule_to_start_timeout_ms=1_300,
    retry_jitter_permille=14,
    on_exhausted=OnExhausted.PAUSE,
    deadline_ms=1_500,
    weight=16,
    size=17,
    payload_form=2,
    clean_up_after_ms=5,
    cache_ms=18,
)


class World:
    """A state machine at a level, with one worker."""

    def __init__(self, level: int = HIGHEST_LEVEL) -> None:
        self.machine = Machine()
        self.now_ms = 10
        self.session_id = 0
        self.apply(RaiseLevel(level))
        opened: Any = self.apply(OpenSession(86_400_000, b"n" * 8))
        self.session_id = opened.session_id

    def apply(self, command: Any) -> Reply:
        identity = RequestId(self.session_id, 0, 0) if self.session_id else None
        batch = Batch(self.now_ms, self.now_ms, [Request(command, identity)])
        (reply,) = self.machine.apply(batch).replies
        check_state(self.machine.state)
        return reply

    def claim(self, count: int = 1) -> list[tuple[str, int]]:
        reply = self.apply(ClaimTasks(("q",), count, 1_000))
        assert isinstance(reply, Claimed)
        return [(task_id, token) for task_id, token, _, _ in reply.tasks]

    def fail(self, held: list[tuple[str, int]], **more: Any) -> None:
        self.apply(FailTasks([FailItem(*one, "boom", True, **more) for one in held]))

    def info(self, task_id: str) -> Any:
        return get_task(self.machine.state, task_id)


def test_a_redriven_task_has_every_setting_that_it_had() -> None:
    """Users of other systems complain that a redrive loses some of them."""
    unset = {one.name for one in fields(TaskSpec) if not getattr(EVERY_SETTING, one.name)}
    assert unset == {"debounce_ms", "debounce_max_wait_ms"}  # they exclude a delay
    world = World()
    world.apply(SetLimit(LIMIT, slots=5))
    world.apply(SubmitTasks([EVERY_SETTING]))
    world.now_ms += 1
    (held,) = world.claim()
    serial = int(held[0][1:])
    kept = {name: getattr(world.machine.state.tasks[serial], name) for name in ("options", "needs")}
    shown = world.info(held[0]).spec
    world.fail([held], error_class=ErrorClass.PERMANENT)
    assert world.info(held[0]).state is TaskState.DEAD
    world.apply(RedriveQueue("q", 10))
    assert {name: getattr(world.machine.state.tasks[serial], name) for name in kept} == kept
    assert world.info(held[0]).spec == shown
    assert replace(shown, needs=EVERY_SETTING.needs) == EVERY_SETTING
    assert world.claim() != []


def test_overloads_count_as_attempts_once_there_were_very_many() -> None:
    world = World()
    world.apply(SubmitTasks([TaskSpec("q", b"", max_attempts=2)]))
    met = 0
    while held := world.claim():
        world.fail(held, retry_after_ms=0, error_class=ErrorClass.OVERLOAD)
        met += 1
    assert met == MAX_OVERLOADS + 2
    info = world.info("t2")
    assert (info.state, info.overloads) == (TaskState.DEAD, MAX_OVERLOADS)
    world.apply(RedriveQueue("q", 1))
    assert world.info("t2").overloads == 0


def test_a_budget_bounds_the_retries_of_every_minute() -> None:
    world = World()
    world.apply(SetQueue("q", retries_per_minute=60))
    world.apply(SubmitTasks([TaskSpec("q", b"", max_attempts=1_000) for _ in range(200)]))
    world.claim(200)
    tasks = list(world.machine.state.tasks.values())
    world.fail([(task.task_id, task.token) for task in tasks], retry_after_ms=0)
    start_ms = world.now_ms
    back = sorted(task.ready_at_ms - start_ms for task in tasks)
    assert all(
        sum(at <= one < at + MINUTE_MS for one in back) <= 66 for at in range(0, 200_000, 5_000)
    )
    assert back[-1] == 194_000  # six came at once, and one each second after them


def test_below_level_3_waits_are_as_they_were() -> None:
    """Nor does anything new stand in the rows, which older builds read."""
    world = World(level=2)
    new = replace(EVERY_SETTING, not_before_unix_ms=0, delay_ms=0, max_attempts=3)
    world.apply(SubmitTasks([new, TaskSpec("q", b"")]))
    world.apply(SetQueue("q", retries_per_minute=1))
    world.fail(world.claim(2), error_class=ErrorClass.OVERLOAD)
    first, second = world.machine.state.tasks.values()
    assert (first.ready_at_ms, second.ready_at_ms) == (world.now_ms + 5, world.now_ms + 1_000)
    assert [len(encode_task(0, task)[7]) for task in (first, second)] == [11, 10]
    assert not len(world.machine.state.task_tables.retries)


@pytest.mark.parametrize(
    "change",
    [{"schedule_to_start_timeout_ms": 1}, {"retry_jitter_permille": 1}, {"on_exhausted": 1}],
)
def test_new_options_are_a_part_of_what_was_asked_for(change: dict[str, int]) -> None:
    plain, other = TaskSpec("q", b""), TaskSpec("q", b"", **change)  # type: ignore[arg-type]
    assert spec_digest(plain) != spec_digest(other)
    command = SubmitTasks([plain, other])
    for trim in SUBMIT.trims:
        trim.take_out(command)
    assert command.tasks[0] == command.tasks[1]


@pytest.mark.parametrize(
    ("command", "field"),
    [
        (
            SubmitTasks([TaskSpec("q", b"", schedule_to_start_timeout_ms=TOO_LONG_MS)]),
            "schedule_to_start_timeout_ms",
        ),
        (SubmitTasks([TaskSpec("q", b"", retry_jitter_permille=1_001)]), "retry_jitter_permille"),
        (SubmitTasks([TaskSpec("q", b"", on_exhausted=3)]), "on_exhausted"),
        (FailTasks([FailItem("t1", 1, "", True, error_class=4)]), "error_class"),
        (SetQueue("q", retries_per_minute=1_000_001), "retries_per_minute"),
    ],
)
def test_what_is_out_of_bounds_is_refused(command: Any, field: str) -> None:
    refused = World().apply(command)
    assert isinstance(refused, Rejected)
    assert dict(refused.metadata)["field"].endswith(field)
