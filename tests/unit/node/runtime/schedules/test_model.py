"""The state machine and the leader's planning, compared with a reference model.

The model tries every minute, and knows nothing of calendars, revisions or steps. The real side
also gets outdated commands, is reloaded from snapshots, and sees the clock step both ways."""

from __future__ import annotations

import copy
import tracemalloc
from dataclasses import dataclass, field, replace
from random import Random

import pytest

from coord.core.base.refusal import Rejected
from coord.core.batch import Batch, Request
from coord.core.cluster.commands import ResumeCluster
from coord.core.cluster.hold import RESTORED
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.schedules import commands, firing
from coord.core.schedules.commands import (
    BackfillSchedule,
    PauseSchedule,
    PutSchedule,
    ResumeSchedule,
    TriggerSchedule,
)
from coord.core.schedules.records import Overlap, Timing
from coord.core.schedules.state import schedule_tables
from coord.core.tasks.commands.submit import CancelTask
from coord.core.tasks.labels import DUE_LABEL
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.states import CANCELLED
from coord.node.runtime.schedules.planning import plan
from tests.support.core_machine import new_machine

MINUTE = 60_000
START = 1_893_456_000_000  # 2030
TIMINGS = {
    Timing(every_ms=MINUTE): lambda minute: True,
    Timing(every_ms=7 * MINUTE): lambda minute: minute % 7 == 0,
    Timing("*/5 * * * *"): lambda minute: minute % 5 == 0,
    Timing("0,1,45 * * * *", "Asia/Kolkata"): lambda minute: (minute + 330) % 60 in {0, 1, 45},
}


@dataclass
class Model:
    timing: Timing
    overlap: int
    catch_up_ms: int
    now: int = START
    handled: int = START
    paused: bool = False
    backfill: list[int] = field(default_factory=list)
    backfill_held: bool = False
    runs: list[int] = field(default_factory=list)
    open: dict[int, bool] = field(default_factory=dict)  # whether it is a backfill's, by number
    skipped: int = 0
    missed: int = 0
    owed: list[int] = field(default_factory=list)  # due times of earlier timings
    retimed: int = 0

    def retime(self, timing):
        self.owed = sorted({*self.overdue, *[one for one in self.owed if one > self.handled]})
        self.timing, self.retimed = timing, max(self.retimed, self.now)
        if self.paused or not self.owed:
            self.skip_to_now()

    def skip_to_now(self):
        self.handled, self.owed, self.retimed = max(self.handled, self.now), [], 0

    def times(self, after, until):
        minutes = range(after // MINUTE + 1, until // MINUTE + 1)
        return [minute * MINUTE for minute in minutes if TIMINGS[self.timing](minute)]

    @property
    def busy(self):
        return self.overlap != Overlap.ALLOW and bool(self.open)

    def start(self, due, *, backfill=False):
        self.open[len(self.runs)] = backfill
        self.runs.append(due)

    @property
    def overdue(self):
        owed = [one for one in self.owed if self.handled < one <= self.now]
        return [] if self.paused else owed + self.times(max(self.handled, self.retimed), self.now)

    def settle(self):
        overdue = self.overdue
        for due in overdue:
            if self.busy and (self.overlap == Overlap.QUEUE or self.open.get(len(self.runs) - 1)):
                break
            self.handled, is_latest = due, due == overdue[-1]
            if self.now - due > self.catch_up_ms:
                self.missed += 1
            elif (self.overlap == Overlap.SKIP and self.busy) or (
                self.overlap in {Overlap.SKIP, Overlap.CANCEL} and not is_latest
            ):
                self.skipped += 1
            else:
                if self.busy:
                    self.open.clear()
                self.start(due)
        while self.backfill and not self.backfill_held and not self.busy:
            self.start(self.backfill.pop(0), backfill=True)


class Real:
    def __init__(self):
        self.machine, self.now, self.sent = new_machine(), START, []

    @property
    def tables(self):
        return schedule_tables(self.machine.state)

    @property
    def schedule(self):
        return self.tables.schedules["", "s"]

    @property
    def tasks(self):
        return list(self.machine.state.tasks.values())

    @property
    def runs(self):
        return [int(dict(task.labels)[DUE_LABEL]) for task in self.tasks]

    def do(self, command):
        return self.machine.apply(Batch(0, self.now, [Request(command)])).replies[0]

    def put(self, timing, payload=b"", name="s", **policy):
        return self.do(PutSchedule(name, timing, TaskSpec("q", payload), **policy))

    def settle(self):
        while self.tables.agenda and (first := self.tables.agenda.first())[0] <= self.now:
            step = plan(self.tables.schedules[first[1]], self.now)
            self.sent.append(step.command)
            assert step.effort < 500
            assert not isinstance(self.do(copy.copy(step.command)), Rejected)

    def reload(self, *more):
        view, rows = self.machine.freeze(), []
        while (some := view.next_rows(1_000)) is not None:
            rows += some
        digest, self.machine = self.machine.digest(), Machine.from_rows([*rows, *more])
        assert more or self.machine.digest() == digest


def act(rng: Random, model: Model, real: Real) -> None:  # noqa: C901
    action = rng.choice(["time"] * 6 + ["finish"] * 4 + ["put", "pause", "resume", "resume", "run"])
    action = rng.choice([action] * 7 + ["backfill", "repeat", "reload"])
    if action == "time":
        minutes = rng.choice([0.5, 1, 1, 3, 8, 45, -2, -12])
        model.now = real.now = model.now + int(minutes * MINUTE)
    elif action == "finish" and model.open:
        number = max(model.open)
        del model.open[number]
        real.do(CancelTask(real.tasks[number].task_id))
    elif action == "put":
        timing = rng.choice([model.timing, model.timing, *TIMINGS])
        if timing != model.timing:
            model.retime(timing)
        model.overlap = rng.choice([model.overlap, rng.randrange(4)])
        real.put(timing, rng.randbytes(1), overlap=model.overlap, catch_up_ms=model.catch_up_ms)
    elif action == "pause":
        model.paused, model.backfill_held = True, True
        real.do(PauseSchedule("s"))
    elif action == "resume":
        if model.paused:
            model.paused, model.backfill_held = False, False
            model.skip_to_now()
        real.do(ResumeSchedule("s"))
    elif action == "run":
        assert isinstance(real.do(TriggerSchedule("s")), Rejected) == model.busy
        if not model.busy:
            model.start(model.now)
    elif action == "backfill":
        real.do(BackfillSchedule("s", cancel=True))
        start = model.now - rng.randrange(20 * MINUTE)
        model.backfill = model.times(start - 1, model.handled if model.overdue else model.now)
        model.backfill_held = False
        real.do(BackfillSchedule("s", start))
    elif action == "repeat" and real.sent:  # as a former leader would
        assert isinstance(real.do(copy.copy(rng.choice(real.sent[-3:]))), Rejected)
    elif action == "reload":
        real.reload()


def compare(seed: int) -> None:
    rng, real = Random(seed), Real()
    model = Model(rng.choice(list(TIMINGS)), seed % 4, rng.choice([2, 10, 60]) * MINUTE)
    real.put(model.timing, overlap=model.overlap, catch_up_ms=model.catch_up_ms)
    real.settle()
    for _ in range(60):
        act(rng, model, real)
        model.settle()
        real.settle()
        assert (real.schedule.skipped, real.schedule.missed) == (model.skipped, model.missed)
        assert real.schedule.started == len(model.runs)
    assert real.runs == model.runs
    assert {at for at, task in enumerate(real.tasks) if task.state is not CANCELLED} == {
        *model.open
    }
    check_state(real.machine.state)


@pytest.mark.slow
@pytest.mark.parametrize(
    "seeds", [range(24), pytest.param(range(24, 1_000), marks=pytest.mark.long)], ids=str
)
def test_schedules_follow_the_model(seeds):
    for seed in seeds:
        print("seed", seed)
        compare(seed)


def test_the_model_catches_a_position_that_follows_the_clock_back(monkeypatch):
    def from_now(ctx, schedule):
        schedule.after_ms, schedule.next_ms = ctx.wall_ms, 0

    monkeypatch.setattr(commands, "continue_from_now", from_now)
    with pytest.raises(AssertionError):  # noqa: PT012
        for seed in range(24):
            compare(seed)


def test_the_state_machine_refuses_times_that_do_not_follow_from_the_position():
    real = Real()
    real.put(Timing(every_ms=MINUTE))
    real.now += 3 * MINUTE
    good = plan(real.schedule, real.now).command
    assert len(good.due_ms) == 3
    for wrong in (
        replace(good, mod_revision=good.mod_revision - 1),
        replace(good, due_ms=(*good.due_ms, good.next_ms), next_ms=0),
        replace(good, due_ms=(good.due_ms[0], good.due_ms[0])),
        replace(good, passed_ms=START - MINUTE),
        replace(good, passed_ms=good.due_ms[0], missed=1, due_ms=good.due_ms[1:]),
        replace(good, backfill=True),
        replace(good, due_ms=tuple(range(START + 1, START + firing.MAX_DUE_TIMES + 2))),
    ):
        assert isinstance(real.do(wrong), Rejected)
    assert real.runs == []


@pytest.mark.parametrize("timing", [Timing(every_ms=MINUTE), Timing("* * * * *")], ids=repr)
@pytest.mark.parametrize(
    ("overlap", "counts"), [(Overlap.ALLOW, (61, 0, 9_939)), (Overlap.SKIP, (1, 60, 9_939))]
)
def test_ten_thousand_overdue_times_are_handled_in_bounded_steps(timing, overlap, counts):
    real = Real()
    real.put(timing, overlap=overlap)
    real.settle()
    real.now += 10_000 * MINUTE
    real.settle()
    assert (real.schedule.started, real.schedule.skipped, real.schedule.missed) == counts
    assert real.runs[-1] == real.now
    assert len(real.sent) < 60


def test_a_clock_that_jumps_by_decades_costs_little():
    real = Real()
    real.put(Timing("0 * * * *"))
    real.settle()
    real.now += 50 * 365 * 1_440 * MINUTE
    real.settle()
    assert len(real.sent) < 10
    assert real.runs == [real.now - 60 * MINUTE, real.now]


def test_a_zone_that_the_leader_lacks_blocks_only_its_schedule():
    real = Real()
    real.put(Timing("@daily", "Europe/Newer"))
    real.put(Timing(every_ms=MINUTE), name="other")
    real.now += MINUTE
    real.settle()
    assert "upgrade the packages" in real.schedule.problem.refusal.message
    assert (real.tables.blocked, real.runs) == (1, [real.now])
    real.reload()


def test_nothing_fires_on_hold_and_the_window_applies_afterwards():
    real = Real()
    real.put(Timing(every_ms=MINUTE), catch_up_ms=2 * MINUTE)
    real.reload((RESTORED, ()))
    real.now += 10 * MINUTE
    while real.machine.state.ctx.restoring:
        real.machine.apply(Batch(0, real.now, []))
    assert isinstance(real.do(plan(real.schedule, real.now).command), Rejected)
    real.do(ResumeCluster())
    real.settle()
    assert (real.schedule.started, real.schedule.missed) == (3, 7)


@pytest.mark.slow
def test_an_idle_schedule_takes_less_than_it_is_counted_for():
    real, count = Real(), 300
    real.put(Timing("0 3 * * *", "Europe/Berlin"))
    real.settle()
    tracemalloc.start()
    for number in range(count):
        timing = Timing(f"{number % 60} {number // 60} * * *", "Europe/Berlin")
        real.put(timing, b'"user-%07d"' % number, f"digest-{number:07}")
    real.settle()
    real.sent.clear()
    used = tracemalloc.get_traced_memory()[0] / count
    tracemalloc.stop()
    assert used < real.tables.size / len(real.tables.schedules) <= 1_024
