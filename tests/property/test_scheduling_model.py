"""Whatever is submitted, offered, limited and lost: claims hand out the very tasks that a plain
model does, in its order, and nothing only if it finds nothing either.

A twin is restored from a snapshot now and then, from a view that is read while the machine goes on.
It must hand out the same tasks as the machine that never stopped, and have its digest."""

from __future__ import annotations

from contextlib import nullcontext
from fractions import Fraction
from typing import Any
from unittest.mock import patch

import pytest
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import Limits
from coord.core.base.refusal import Reason, Rejected
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Command, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.invariants import check_delta, check_state, mark
from coord.core.machine import Machine
from coord.core.scheduling import lanes
from coord.core.scheduling.commands import (
    DeleteLimit,
    DrainWorker,
    PauseLimit,
    SetLimit,
    SetWorker,
    limit_in,
)
from coord.core.scheduling.limits import breakers
from coord.core.scheduling.limits.limits import are_alike
from coord.core.scheduling.needs import Demands, Needs, Op, Strategy, Term
from coord.core.sessions.commands import CloseSession, OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.limits import ReturnLimit, TakeLimit
from coord.core.tasks.commands.queues import DeleteQueue, SetQueue
from coord.core.tasks.commands.reports import (
    CompleteItem,
    CompleteTasks,
    FailItem,
    FailTasks,
    ReleaseItem,
    ReleaseTasks,
)
from coord.core.tasks.commands.submit import CancelTask, SubmitTasks
from coord.core.tasks.records import Task, serial_of, task_id_of
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.states import TaskState
from tests.support.core_rows import read_view
from tests.support.effort import examples
from tests.support.scheduling_model import (
    ModelBudget,
    ModelLimit,
    ModelRate,
    ModelTask,
    ModelWorker,
    SlowScheduler,
)

QUEUES = st.sampled_from(["q", "q", "r"])
LIMITS = st.sampled_from(["l", "m"])
TYPES = st.sampled_from(["", "t"])
LABELS = st.dictionaries(st.sampled_from(["zone", "cuda"]), st.sampled_from(["1", "2"]))
TERMS = (
    Term("zone", Op.EQUAL, ("1",)),
    Term("zone", Op.NOT_EQUAL, ("1",)),
    Term("zone", Op.IN, ("1", "2")),
    Term("cuda", Op.AT_LEAST, ("2",)),
    Term("cuda", Op.EXISTS, ()),
)
STEPS_MS = st.sampled_from([0, 0, 0, 0, 1, 40, 100, 600])
PICKS = st.integers(0, 99)  # chooses among what is there
COUNTS = st.integers(1, 3)
MAYBE = st.none() | COUNTS


# `st.builds` would make up values for the other fields of the class, which clients cannot set.
DEMANDS = st.tuples(
    st.sampled_from([(), (), *[(term,) for term in TERMS]]),
    st.sampled_from([(), (), (("gpu", 1),), (("gpu", 2),)]),
    st.sampled_from([(), (), (("l", 1),), (("l", 2),), (("m", 1),), (("l", 1), ("m", 1))]),
).map(lambda fields: Demands(*fields))
NEEDS = st.builds(
    lambda demands, key, tenant, strategy: Needs(
        demands if any(demands) else None, *key, tenant, int(strategy) if key[0] else 0
    ),
    st.just(Demands()) | DEMANDS,
    st.sampled_from([("", 0), ("", 0), ("k", 1), ("k", 2), ("j", 1)]),
    st.sampled_from(["", "", "x", "y"]),
    st.sampled_from([Strategy.QUEUE, *Strategy]),
)
SPECS = st.builds(
    lambda queue, kind, priority, delay_ms, needs, labels: TaskSpec(
        queue,
        b"",
        priority,
        type=kind,
        delay_ms=delay_ms,
        max_attempts=3,
        needs=needs if any(needs) else None,
        labels=labels,
    ),
    QUEUES,
    TYPES,
    st.sampled_from([0, 0, 0, 1, -1]),
    st.sampled_from([0, 0, 0, 50]),
    NEEDS,
    st.dictionaries(st.sampled_from(["user", "team"]), st.sampled_from(["1", "2"])),
)
RATES = st.none() | st.tuples(COUNTS, st.sampled_from([7, 100]), st.integers(0, 3))
BUDGETS = st.none() | st.tuples(st.integers(1, 9), st.sampled_from([0, 500]))


class SchedulingAgainstTheModel:
    """Both machines and the model. `KINDS` names the methods that are steps."""

    def __init__(self, expiries: int) -> None:
        self.limits = Limits(max_expiries_per_batch=expiries)
        self.machine, self.twin = Machine(limits=self.limits), Machine(limits=self.limits)
        self.now_ms, self.ahead_ms = 1_000, 10_000
        self.restart_next = False
        self.opened = 0
        self.model = SlowScheduler(self.breaker_room)

    @property
    def state(self) -> Any:
        return self.machine.state

    def breaker_room(self, name: str, value: str | None) -> int:
        """Breakers have no model: scenarios hold what opens and closes them."""
        tables = self.state.parts["scheduling"]
        limit = tables.limits.get(("", name))
        if value is not None:
            key = tables.limit_keys.get((("", name), limit.by, value))
            limit = key and key.limit
        if limit is None or limit.breaker is None:
            return breakers.UNBOUNDED
        return breakers.room(limit.breaker, self.now_ms)

    # ---- both machines

    def apply(self, command: Command | None = None, session_id: int = 0) -> Any:
        """Apply one batch to both machines; return the reply to its command."""
        self.model.now_ms, self.model.wall_ms = self.now_ms, self.now_ms + self.ahead_ms
        identity = RequestId(session_id, 0, 0) if session_id else None
        requests = [] if command is None else [Request(command, identity)]
        batch = Batch(self.now_ms, self.model.wall_ms, requests)
        self.model.turn_budgets_over()
        view = None
        if self.restart_next:
            self.check_twin()
            view = self.machine.freeze()
        before = mark(self.state)
        applied = self.machine.apply(batch)
        if view is not None:
            self.twin = Machine.from_rows(read_view(view), self.limits)
            self.restart_next = False
            check_state(self.twin.state)
        assert self.twin.apply(batch) == applied
        check_state(self.state)
        check_delta(before, self.state)
        return applied.replies[0] if applied.replies else None

    def check_twin(self) -> None:
        """Compare the states, which takes too long to do it after every step."""
        check_state(self.twin.state)
        assert self.twin.digest() == self.machine.digest()

    def do(
        self,
        command: Command | None = None,
        charges: dict[str, int] | None = None,
        returned: bool = False,
    ) -> Any:
        """Apply a command that hands out nothing, and whatever is due."""
        reply = self.follow(command, charges, returned)
        while self.state.ctx.behind or self.machine.has_chores:
            self.follow()
        return reply

    def follow(
        self,
        command: Command | None = None,
        charges: dict[str, int] | None = None,
        returned: bool = False,
    ) -> Any:
        """Apply one batch, and tell the model what became of tasks."""
        reply = self.apply(command)
        tasks = self.state.tasks
        for serial in [one for one in self.model.ready if not in_state(tasks, one, "READY")]:
            self.model.withdraw(serial)
        for serial, (_, session_id) in list(self.model.running.items()):
            task = tasks.get(serial)
            if task is None or task.lease is None or task.lease.session_id != session_id:
                self.model.end(serial, charges, returned)
        for serial, task in tasks.items():
            if task.state is TaskState.READY and serial not in self.model.ready:
                self.model.arrive(model_task(task))
        self.model.later = {
            serial: model_task(task)
            for serial, task in tasks.items()
            if task.state is TaskState.SCHEDULED
        }
        self.model.line_up([model_task(one) for one in tasks.values() if uses_its_key(one)])
        return reply

    # ---- time, sessions, offers

    def begin(self) -> None:
        self.do(RaiseLevel(HIGHEST_LEVEL))
        self.open_session({})
        self.open_session({"zone": "1"})
        self.set_worker(0, [], {}, {"gpu": 3}, False)
        self.set_limit("l", 3, None, None, False, "")
        self.set_limit("m", 1, None, None, False, "user")

    def pass_time(self, step_ms: int, wall_step_ms: int) -> None:
        self.now_ms += step_ms
        self.ahead_ms += wall_step_ms
        self.do()
        for session_id in self.model.workers.keys() - set(self.state.sessions):
            del self.model.workers[session_id]

    def restart_the_twin(self) -> None:
        self.restart_next = True

    def open_session(self, labels: dict[str, str]) -> None:
        if len(self.model.workers) < 3:
            self.opened += 1
            opened = self.do(OpenSession(1_000_000, b"%d" % self.opened, labels=labels))
            self.model.workers[opened.session_id] = ModelWorker(labels)

    def session(self, pick: int) -> int:
        known = sorted(self.model.workers)
        return known[pick % len(known)]

    def close_session(self, pick: int) -> None:
        if len(self.model.workers) > 1:
            session_id = self.session(pick)
            self.do(CloseSession(session_id))
            del self.model.workers[session_id]

    def set_worker(
        self,
        pick: int,
        types: list[str],
        labels: dict[str, str],
        resources: dict[str, int],
        drains: bool,
    ) -> None:
        session_id = self.session(pick)
        self.apply(SetWorker(tuple(types), labels, resources), session_id)
        self.do(DrainWorker(session_id, drains))
        self.model.workers[session_id] = ModelWorker(labels, tuple(types), resources, drains)

    # ---- limits and weights

    def set_limit(
        self,
        name: str,
        slots: int | None,
        rate: tuple[int, int, int] | None,
        budget: tuple[int, int] | None,
        breaks: bool,
        by: str,
    ) -> None:
        command = SetLimit(name, by=by)
        if breaks:
            command.has_breaker, command.failures_permille, command.min_calls = True, 500, 1
            command.open_ms, command.window_ms = 150, 1_000
        if budget is not None:
            command.budget, command.budget_period_ms = budget
            slots = rate = None
        command.slots = slots
        if rate is not None:
            command.has_rate, (command.rate, command.period_ms, command.burst) = True, rate
        limit = self.model.limits.setdefault(name, ModelLimit())
        same = by != "" and by == limit.by and self.is_same(name, command)
        if by != limit.by:  # what was used does not count for the new keys
            paused_until_ms = limit.paused_until_ms
            limit = ModelLimit(paused_until_ms=paused_until_ms, by=by)
            self.model.limits[name] = limit
        for one in (limit, *limit.keys.values()):
            if not same:
                self.change(one, slots, rate, budget)
        self.do(command)

    def is_same(self, name: str, command: SetLimit) -> bool:
        """Whether a limit has these numbers already."""
        known = self.state.parts["scheduling"].limits.get(("", name))
        return known is not None and are_alike(known, limit_in(("", name), command))

    def change(
        self,
        limit: ModelLimit,
        slots: int | None,
        rate: tuple[int, int, int] | None,
        budget: tuple[int, int] | None,
    ) -> None:
        limit.slots = slots
        limit.rate = self.model_rate(limit.rate, rate)
        known = limit.budget
        limit.budget = None if budget is None else ModelBudget(*budget)
        if limit.budget and known and known.period_ms == limit.budget.period_ms:
            limit.budget.spent = known.spent

    def model_rate(
        self, known: ModelRate | None, numbers: tuple[int, int, int] | None
    ) -> ModelRate | None:
        """What is owed to the known rate, in whole tasks, is owed to the new one."""
        if numbers is None:
            return None
        count, period_ms, burst = numbers
        burst = burst or max(1, count * 100 // period_ms)
        owed = 0
        if known is not None:
            owed = max(0, int((known.arrival_ms - self.now_ms) / known.interval_ms))
        interval_ms = Fraction(period_ms, count)
        return ModelRate(interval_ms, burst, self.now_ms + min(owed, burst) * interval_ms)

    def pause_limit(self, name: str, for_ms: int, key: str | None) -> None:
        limit = self.model.limits.get(name)
        refused = isinstance(self.do(PauseLimit(name, for_ms, key)), Rejected)
        assert refused == (limit is None or (key is not None and not limit.by))
        if limit is not None and not refused:
            limit.of(key, self.now_ms).paused_until_ms = self.now_ms + for_ms

    def delete_limit(self, name: str) -> None:
        self.do(DeleteLimit(name))
        self.model.limits.pop(name, None)

    def set_weight(self, queue: str, tenant: str, weight: int) -> None:
        self.do(SetQueue(queue, weights={tenant: weight}))
        turns, waits = self.model.turns_of(queue), self.model.default_waits(queue)
        turns.weigh(tenant, weight, waits)

    # ---- tasks

    def submit(self, specs: list[TaskSpec]) -> None:
        named = {name for one in specs for name, _ in demands_of(one.needs).limits}
        self.do()  # nothing becomes ready in the batch of the submit
        before = self.cancelled()
        reply = self.apply(SubmitTasks(specs))
        if not named <= self.model.limits.keys():
            assert reply.reason is Reason.LIMIT_NOT_FOUND
            return
        expected = before.copy()
        for (task_id, *_), spec in zip(reply.tasks, specs, strict=True):
            task = model_task(self.state.tasks[serial_of(task_id)])
            expected.update(self.model.submit(task, later=spec.delay_ms > 0))
        assert self.cancelled() == expected

    def cancelled(self) -> set[int]:
        tasks = self.state.tasks
        return {serial for serial in tasks if in_state(tasks, serial, "CANCELLED")}

    def claim(self, pick: int, queues: list[str], most: int, ttl_ms: int) -> None:
        session_id = self.session(pick)
        self.do()  # nothing becomes ready in the batch of the claim
        expected = self.model.claim(session_id, queues, most)
        reply = self.apply(ClaimTasks(tuple(queues), most, ttl_ms), session_id)
        assert [serial_of(task_id) for task_id, *_ in reply.tasks] == expected
        self.check_bounds(session_id, expected)

    def check_bounds(self, session_id: int, granted: list[int]) -> None:
        """What was handed out now fits into everything that it takes of."""
        model, worker = self.model, self.model.workers[session_id]
        for serial in granted:
            task, _ = model.running[serial]
            for name, _ in task.demands.resources:
                assert model.of_worker(session_id, name) <= worker.resources[name]
            for name, _ in task.demands.limits:
                limit = model.limit_of(task, name) or ModelLimit()
                used = model.of_limit(name, model.value_of(task, name))
                assert limit.slots is None or used <= limit.slots
                if limit.budget is not None:
                    assert used <= limit.budget.left(model.wall_ms)

    def end(self, pick: int, how: str, charges: dict[str, int] | None) -> None:
        if not self.model.running:
            return
        serial = sorted(self.model.running)[pick % len(self.model.running)]
        held = (task_id_of(serial), self.state.tasks[serial].token)
        if how == "complete":
            self.do(CompleteTasks([CompleteItem(*held, b"", charges)]), charges)
        elif how == "release":
            self.do(ReleaseTasks([ReleaseItem(*held)]), returned=True)
        else:
            item = FailItem(*held, "", True, 0, charges, how == "fault")
            self.do(FailTasks([item]), charges)

    def take(self, pick: int, name: str, number: int, cost: int) -> None:
        self.do()  # no lease ends in the batch of the take
        if not self.model.running:
            return
        serial = sorted(self.model.running)[pick % len(self.model.running)]
        expected = self.model.take(serial, name, number, cost)
        task = self.state.tasks[serial]
        reply = self.apply(TakeLimit(task.task_id, task.token, name, number, cost))
        assert expected == (None if isinstance(reply, Rejected) else reply.taken)

    def give_back(self, pick: int) -> None:
        self.do()
        if self.model.uses:
            serial, name, number = sorted(self.model.uses)[pick % len(self.model.uses)]
            task = self.state.tasks[serial]
            self.apply(ReturnLimit(task.task_id, task.token, name, number))
            self.model.give_back(serial, name, number)

    def cancel(self, pick: int) -> None:
        unfinished = sorted([*self.model.ready, *self.model.running])
        if unfinished:
            self.do(CancelTask(task_id_of(unfinished[pick % len(unfinished)])))

    def delete_queue(self, queue: str, sure: bool) -> None:
        if sure:
            self.do(DeleteQueue(queue, force=True, limit=1_000))
            self.model.turns.pop(queue, None)


def in_state(tasks: Any, serial: int, name: str) -> bool:
    task = tasks.get(serial)
    return task is not None and task.state is TaskState[name]


def uses_its_key(task: Task) -> bool:
    blocks = task.needs and task.needs.concurrency_strategy == Strategy.ORDERED_BLOCKING
    return not task.finished or bool(blocks and task.state is TaskState.DEAD)


def demands_of(needs: Needs | None) -> Demands:
    return (needs and needs.demands) or Demands()


def model_task(task: Task) -> ModelTask:
    who = (task.serial, task.queue[1], task.type, task.priority)
    return ModelTask(*who, task.needs or Needs(), dict(task.labels))


KINDS: dict[str, tuple[int, dict[str, st.SearchStrategy[Any]]]] = {
    "submit": (4, {"specs": st.lists(SPECS, min_size=2, max_size=6)}),
    "claim": (
        7,
        {
            "pick": PICKS,
            "queues": st.sampled_from([["q"], ["q", "r"], ["r", "q"]]),
            "most": st.sampled_from([1, 1, 2, 10]),
            "ttl_ms": st.sampled_from([100, 5_000]),
        },
    ),
    "end": (
        6,
        {
            "pick": PICKS,
            "how": st.sampled_from(["complete", "complete", "fail", "fault", "release"]),
            "charges": st.none() | st.dictionaries(LIMITS, st.integers(0, 4), min_size=1),
        },
    ),
    "take": (2, {"pick": PICKS, "name": LIMITS, "number": COUNTS, "cost": COUNTS}),
    "give_back": (1, {"pick": PICKS}),
    "cancel": (1, {"pick": PICKS}),
    "pass_time": (
        2,
        {"step_ms": STEPS_MS, "wall_step_ms": st.sampled_from([0, 0, 0, -300, 700])},
    ),
    "restart_the_twin": (2, {}),
    "open_session": (1, {"labels": LABELS}),
    "close_session": (1, {"pick": PICKS}),
    "set_worker": (
        1,
        {
            "pick": PICKS,
            "types": st.sampled_from([[], [], ["t"], [""]]),
            "labels": LABELS,
            "resources": st.sampled_from([{}, {"gpu": 1}, {"gpu": 3}, {"gpu": 4}]),
            "drains": st.sampled_from([False, False, False, True]),
        },
    ),
    "set_limit": (
        2,
        {
            "name": LIMITS,
            "slots": MAYBE,
            "rate": RATES,
            "budget": BUDGETS,
            "breaks": st.sampled_from([False, False, True]),
            "by": st.sampled_from(["", "user", "user", "team"]),
        },
    ),
    "pause_limit": (
        1,
        {
            "name": LIMITS,
            "for_ms": st.sampled_from([0, 40, 300]),
            "key": st.sampled_from([None, "1", "2", ""]),
        },
    ),
    "delete_limit": (1, {"name": LIMITS}),
    "set_weight": (
        1,
        {"queue": QUEUES, "tenant": st.sampled_from(["", "x", "y"]), "weight": COUNTS},
    ),
    "delete_queue": (1, {"queue": QUEUES, "sure": st.sampled_from([False, False, True])}),
}
"""The steps: how often each comes compared with others, and its arguments."""

WEIGHED = [kind for kind, (weight, _) in KINDS.items() for _ in range(weight)]
STEPS = st.sampled_from(WEIGHED).flatmap(
    lambda kind: st.tuples(st.just(kind), st.fixed_dictionaries(KINDS[kind][1]))
)
RUNS = st.lists(STEPS, min_size=20, max_size=60)
BUDGET = settings(
    max_examples=examples(25),
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large],
)


def run(steps: list[tuple[str, dict[str, Any]]], expiries: int) -> None:
    """Carry out steps, with two workers and two limits to begin with. Where a batch carries out
    little, two lanes are a crowd."""
    crowd = {"_CROWD": 1, "_FEW": 0, "_MANY": 1} if expiries < 10 else {}
    with patch.multiple(lanes, **crowd) if crowd else nullcontext():
        world = SchedulingAgainstTheModel(expiries)
        world.begin()
        for name, arguments in steps:
            getattr(world, name)(**arguments)
        world.check_twin()


# The number of expiries that one batch carries out.
EXPIRIES = pytest.mark.parametrize("expiries", [pytest.param(500, marks=pytest.mark.slow), 2])


def test_a_delayed_task_keeps_its_turn_in_an_ordered_key() -> None:
    needs = Needs(None, "k", 1, "", int(Strategy.ORDERED))
    specs = [TaskSpec("q", b"", delay_ms=50, needs=needs), TaskSpec("q", b"", needs=needs)]
    claim = "claim", {"pick": 0, "queues": ["q"], "most": 10, "ttl_ms": 5_000}
    later = "pass_time", {"step_ms": 100, "wall_step_ms": 0}
    run([("submit", {"specs": specs}), claim, later, claim], 500)


def _rival(queue: str, priority: int, costs: tuple[int, int, int], user: str, tenant: str) -> Any:
    limits = tuple([(name, cost) for name, cost in zip("lm", costs, strict=False) if cost])
    demands = Demands((), (("gpu", costs[2]),) if costs[2] else (), limits)
    needs = Needs(demands if any(demands) else None, "", 0, tenant)
    return TaskSpec(
        queue, b"", priority, needs=needs if any(needs) else None, labels={"user": user}
    )


COSTS = st.sampled_from([0, 0, 1, 1, 1, 2, 3, 4])
RIVALS = st.builds(
    _rival,
    QUEUES,
    st.sampled_from([0, 0, 1]),
    st.tuples(COSTS, COSTS, COSTS),
    st.sampled_from("123"),
    st.sampled_from(["", "", "x"]),
)
CONTESTED = {
    **{kind: KINDS[kind][1] for kind in ("end", "take", "give_back", "pass_time")},
    "restart_the_twin": {},
    "submit": {"specs": st.lists(RIVALS, min_size=3, max_size=8)},
    "claim": {**KINDS["claim"][1], "pick": st.sampled_from([0, 0, 0, 1])},
}
CONTESTS = st.lists(
    st.sampled_from([*CONTESTED, "claim", "claim", "end"]).flatmap(
        lambda kind: st.tuples(st.just(kind), st.fixed_dictionaries(CONTESTED[kind]))
    ),
    min_size=25,
    max_size=50,
)


@pytest.mark.slow
@settings(BUDGET, max_examples=examples(15), phases=[Phase.explicit, Phase.reuse, Phase.generate])
@given(steps=CONTESTS, rates=st.tuples(RATES, RATES), expiries=st.sampled_from([2, 500]))
def test_reservations_are_those_of_the_model(
    steps: list[tuple[str, dict[str, Any]]], rates: tuple[Any, Any], expiries: int
) -> None:
    """Most tasks here compete for the same capacity, with different costs."""
    same = {"slots": 3, "budget": None, "breaks": False}
    limits = [
        ("set_limit", {"name": name, "rate": rate, "by": by, **same})
        for name, by, rate in zip("lm", ("", "user"), rates, strict=True)
    ]
    run([*limits, *steps], expiries)


# Without shrinking, which would take longer than a test may; the long form shrinks.
@pytest.mark.slow
@EXPIRIES
@settings(BUDGET, phases=[Phase.explicit, Phase.reuse, Phase.generate])
@given(steps=RUNS)
def test_claims_are_those_of_the_model(
    expiries: int, steps: list[tuple[str, dict[str, Any]]]
) -> None:
    run(steps, expiries)


@pytest.mark.long
@pytest.mark.timeout(900)
@EXPIRIES
@settings(BUDGET, max_examples=3_000)
@given(steps=RUNS)
def test_for_long(expiries: int, steps: list[tuple[str, dict[str, Any]]]) -> None:
    run(steps, expiries)
