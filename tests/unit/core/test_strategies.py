"""What the strategies of concurrency keys may cost; the scenarios hold what they do."""

from __future__ import annotations

from typing import Any

import pytest

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.refusal import Reason, Rejected
from coord.core.batch import Batch, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.domains import cost_us
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.scheduling.needs import Needs, Strategy
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.lifecycle.creation import MAX_REPLACED
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.states import TaskState

MOST_IN_ONE_SUBMIT = 250


def submit(count: int, strategy: int = Strategy.QUEUE) -> SubmitTasks:
    needs = Needs(concurrency_key="k", concurrency_limit=1, concurrency_strategy=int(strategy))
    return SubmitTasks([TaskSpec("q", b"", needs=needs) for _ in range(count)])


class World:
    def __init__(self, waiting: int) -> None:
        self.machine = Machine()
        self.do(RaiseLevel(HIGHEST_LEVEL))
        for _ in range(waiting // 100):
            self.do(submit(100))

    def do(self, command: Any) -> Any:
        return self.machine.apply(Batch(1, 1, [Request(command)])).replies[0]

    def waiting(self) -> list[int]:
        tasks = self.machine.state.tasks.values()
        return [task.serial for task in tasks if task.state is TaskState.READY]


def test_one_request_replaces_so_many_tasks_and_the_next_one_goes_on() -> None:
    world = World(waiting=MAX_REPLACED + 200)
    before = world.waiting()
    world.do(submit(1, Strategy.REPLACE))
    assert world.waiting()[:-1] == before[MAX_REPLACED:]
    world.do(submit(1, Strategy.REPLACE))
    assert len(world.waiting()) == 1
    check_state(world.machine.state)


def test_the_tasks_of_a_request_share_what_they_replace() -> None:
    world = World(waiting=1_000)
    world.do(submit(MOST_IN_ONE_SUBMIT, Strategy.REPLACE))
    assert len(world.waiting()) == 1_000 + MOST_IN_ONE_SUBMIT - MAX_REPLACED


def test_a_submit_has_a_bound_of_strategies() -> None:
    refused = World(0).do(submit(MOST_IN_ONE_SUBMIT + 1, Strategy.CANCEL_OLDEST))
    assert isinstance(refused, Rejected)
    assert refused.reason is Reason.TOO_LARGE


@pytest.mark.parametrize("strategy", [Strategy.CANCEL_NEWEST, Strategy.REPLACE])
def test_estimates_know_of_strategies(strategy: Strategy) -> None:
    state = World(waiting=100).machine.state
    assert cost_us(state, submit(1, strategy), 0) > cost_us(state, submit(1), 0)


def test_a_strategy_that_nobody_knows_is_refused() -> None:
    refused = World(0).do(submit(1, 6))
    assert isinstance(refused, Rejected)
    assert dict(refused.metadata)["field"] == "tasks[0].concurrency_strategy"
