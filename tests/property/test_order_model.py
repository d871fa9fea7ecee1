"""Whatever is done to a queue, its tasks come in the order that a plain sort gives them, and a
machine that is restored from snapshots again and again, also while the queue is being sorted anew,
does the same as one that never stops."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from coord.core.scheduling.policies import OrderPolicy
from coord.core.tasks.commands.reports import FailItem, FailTasks, ReleaseItem, ReleaseTasks
from coord.core.tasks.commands.submit import CancelTask
from coord.core.tasks.states import TaskState
from tests.support.ordered_queue import FEW, OrderedQueue

STEPS = 120
SPEEDS = (1, 3, 7)
TENANTS = ("", "", "a", "b")
KEYS = ("", "", "k", "l")


class Pair:
    """Two machines that are told the same; the second is restored now and then."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.steady, self.restored = OrderedQueue(FEW), OrderedQueue(FEW)
        self.fair = bool(seed % 2)  # else the whole order can be told in advance
        self.workers = {speed: self.both("worker", speed) for speed in SPEEDS}
        self.held: list[tuple[str, int]] = []
        self.done: set[str] = set()

    def both(self, method: str, *args: Any, **options: Any) -> Any:
        one, other = (getattr(q, method)(*args, **options) for q in (self.steady, self.restored))
        assert one == other, method
        return one

    def step(self) -> None:
        """Do one thing, and let time pass."""
        passed_ms = self.random.choice((0, 0, 1, 40))
        for q in (self.steady, self.restored):
            q.now_ms += passed_ms
        does = [self.submit, self.submit, self.claim, self.claim, self.end, self.change]
        self.random.choice(does)()
        if self.random.random() < 0.2:
            self.restored.reload()
        assert self.steady.machine.digest() == self.restored.machine.digest()

    def submit(self) -> None:
        pick = self.random.randrange
        self.both(
            "submit",
            count=1 + pick(12),
            priority=self.random.choice((0, 0, 0, 1, -2)),
            deadline_ms=pick(300),
            weight=pick(5),
            size=pick(30),
            type=self.random.choice(("", "x")),
            tenant=self.random.choice(TENANTS) if self.fair else "",
            key=self.random.choice(KEYS) if self.fair else "",
        )

    def claim(self) -> None:
        speed = self.random.choice(SPEEDS)
        q = self.steady
        known = bool(q.state.queues) and q.queue.reorder is None and not self.fair
        expected = q.expected(speed)[:3] if known else []
        got = self.both("claim", self.workers[speed], 3)
        ids = [task_id for task_id, _ in got]
        assert not self.done & set(ids), "handed out again after its end"
        assert not {task_id for task_id, _ in self.held} & set(ids), "handed out twice"
        assert not known or ids == expected
        self.held += got

    def end(self) -> None:
        if not self.held:
            return
        task_id, token = self.held.pop(self.random.randrange(len(self.held)))
        how = self.random.randrange(4)
        if how == 0:
            self.both("do", ReleaseTasks([ReleaseItem(task_id, token)]))
        elif how == 1:
            self.both("do", FailTasks([FailItem(task_id, token, "", True, 20)]))
        elif how == 2:
            self.both("do", CancelTask(task_id))
        else:
            self.both("complete", [(task_id, token)], self.random.randrange(5_000))
        if self.steady.state.tasks[int(task_id[1:])].finished:
            self.done.add(task_id)

    def change(self) -> None:
        pick = self.random.choice
        self.both(
            "set",
            order=pick(list(OrderPolicy)),
            ageing_ms=pick((None, 0, 30)),
            speeds=pick(((), (1,), (1, 7), (3, 5, 6))),
            fairness_charge=pick((0, 0, 1, 2, 3)),
        )


# Seeds 0 and 3 catch the mutants that name this test.
@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [0, 3, *[pytest.param(seed, marks=pytest.mark.long) for seed in (1, 2, 4, 5)]]
)
def test_every_order_is_that_of_a_plain_sort(seed: int) -> None:
    pair = Pair(seed)
    for _ in range(STEPS):
        pair.step()
    pair.both("idle")
    pair.both("complete", pair.held)
    while got := pair.both("claim", pair.workers[1], 1_000):
        pair.both("complete", got)
    states = [task.state for task in pair.steady.state.tasks.values()]
    assert TaskState.READY not in states, "nothing is lost"
