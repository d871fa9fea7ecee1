"""Model requests in the state machine: each ends once, and the bookings add up to the budgets."""

import random
from collections import Counter
from unittest.mock import Mock

import pytest

from coord.core.base.refusal import Reason
from coord.core.scheduling.commands import SetLimit
from coord.core.tasks.attempts.model_calls import EMPTY_CALL, TAKEN_BACK, CallKind
from coord.core.tasks.attempts.requests import MAX_OPEN
from coord.core.tasks.attempts.spending import Charges
from coord.core.tasks.commands.limits import ChargeTask, ReturnLimit, TakeLimit
from coord.core.tasks.commands.reports import (
    CompleteItem,
    CompleteTasks,
    FailItem,
    FailTasks,
    ReleaseItem,
    ReleaseTasks,
)
from coord.core.tasks.commands.submit import CancelTask, RetryTask
from tests.support.effort import seeds
from tests.unit.core.test_charging import ESTIMATE, World

BILLED, REJECTED, UNKNOWN, STARTED, WITHDRAWN, CHARGE, STOOD = CallKind
GUESS = 30


class Books(World):
    """A world whose bookings are compared with its budgets after each command."""

    def __init__(self, **options):
        self.standing, self.is_checked = Counter(), False
        super().__init__(**options)
        self.machine.state.task_tables.recorder = Mock(models_called=self._book)
        self.is_checked = not options.get("period_ms")

    def _book(self, task, token, calls):
        for call in calls:
            key = token, call._replace(number=0)
            self.standing[key] += -1 if call.number == TAKEN_BACK else 1
            assert self.standing[key] >= 0

    def do(self, *args, **options):
        reply = super().do(*args, **options)
        assert not self.is_checked or self.spent == sum(amount for _, amount in self.rows)
        return reply

    @property
    def rows(self):
        calls = [call for _, call in self.standing.elements()]
        return sorted((call.kind, sum(dict(call.charges).values())) for call in calls)

    def lease(self):
        return Lease(self, self.claim())


class Lease:
    """A worker's side of a lease. Each report repeats all earlier calls."""

    def __init__(self, world, token):
        self.world, self.token, self.calls, self.total = world, token, [], None

    def note(self, kind, request, amount=GUESS):
        charges = () if amount is None else (("tokens", amount),)
        fields = {"kind": int(kind), "request": request, "charges": charges}
        self.calls.append(EMPTY_CALL._replace(number=len(self.calls) + 1, **fields))
        return self.charge(amount) if kind is BILLED and amount else self

    def charge(self, amount):
        self.total = (self.total or 0) + amount
        return self

    def report(self):
        new = () if self.total is None else (("tokens", self.total),)
        charges = Charges(new, (), tuple(self.calls[-100:]))
        return self.world.do(ChargeTask(self.world.task_id, self.token, charges))

    def end(self, how):
        task_id, token = self.world.task_id, self.token
        commands = {
            "release": ReleaseTasks([ReleaseItem(task_id, token)]),
            "fail": FailTasks([FailItem(task_id, token, "error", True)]),
            "cancel": CancelTask(task_id),
            "complete": CompleteTasks([CompleteItem(task_id, token, b"")]),
        }
        self.world.do(commands.get(how), after_ms=6_000 if how == "lose" else 0)


@pytest.mark.slow
@pytest.mark.parametrize("is_late", [False, True])
@pytest.mark.parametrize("guess", [GUESS, None])
@pytest.mark.parametrize(
    ("ends", "rows"),
    [
        ([], [(STOOD, ESTIMATE)]),
        ([REJECTED, REJECTED], [(REJECTED, 0), (REJECTED, 0)]),
        ([REJECTED, BILLED], [(BILLED, 7), (REJECTED, 0)]),
        ([REJECTED, WITHDRAWN], [(REJECTED, 0), (STOOD, ESTIMATE)]),
        ([REJECTED, UNKNOWN], [(REJECTED, 0), (UNKNOWN, ESTIMATE)]),
        ([BILLED, UNKNOWN], [(BILLED, 7), (UNKNOWN, ESTIMATE)]),
        ([BILLED, None], [(BILLED, 7), (UNKNOWN, ESTIMATE)]),
        ([None], [(UNKNOWN, ESTIMATE)]),
    ],
)
def test_what_an_attempt_costs(ends, rows, guess, is_late):
    world = Books()
    lease = world.lease()
    if is_late:
        lease.end("lose")
    for request, end in enumerate(ends, 1):
        lease.note(STARTED, request, guess)
        if end is not None:
            lease.note(end, request, 7 if end is BILLED else guess)
    lease.report(), lease.report()
    if not is_late:
        lease.end("fail")
    assert world.rows == rows


@pytest.mark.parametrize(
    ("end", "amount", "rows"),
    [
        (BILLED, 7, [(BILLED, 7)]),
        (REJECTED, None, [(REJECTED, 0)]),
        (UNKNOWN, None, [(UNKNOWN, ESTIMATE)]),
        (WITHDRAWN, None, [(STOOD, ESTIMATE)]),
    ],
)
def test_a_late_end_corrects_a_request_that_was_presumed_unknown(end, amount, rows):
    world = Books()
    lease = world.lease()
    lease.note(STARTED, 1, None).report()
    lease.end("cancel")
    assert world.rows == [(UNKNOWN, ESTIMATE)]
    lease.note(end, 1, amount).report(), lease.report()
    assert world.rows == rows


@pytest.mark.parametrize("is_late", [False, True])
def test_an_unknown_request_costs_at_least_the_usage_that_was_seen(is_late):
    world = Books()
    lease = world.lease()
    lease.note(STARTED, 1).report()
    if is_late:
        lease.end("cancel")
    lease.note(UNKNOWN, 1, 5_000).report()
    assert world.rows == [(UNKNOWN, 5_000)]


def test_a_correction_refunds_nothing_to_a_later_period():
    world = Books(period_ms=600_000)
    lease = world.lease()
    lease.note(STARTED, 1).report()
    lease.end("cancel")
    world.do(after_ms=600_000)
    lease.note(BILLED, 1, 7).report()
    assert (world.spent, world.rows) == (7, [(BILLED, 7)])


def test_a_stopped_fan_out_takes_the_declared_estimate_once_and_is_bounded():
    world = Books()
    lease = world.lease()
    for request in range(1, 301):
        lease.note(STARTED, request)
        if request % 100 == 0:
            lease.report()
    lease.end("lose")
    assert world.rows == [*[(UNKNOWN, GUESS)] * (MAX_OPEN - 1), (UNKNOWN, ESTIMATE)]


def test_requests_count_across_a_release_but_not_for_the_next_attempt():
    world = Books()
    lease = world.lease()
    lease.note(STARTED, 1).note(REJECTED, 1).report()
    lease.end("release")
    world.lease().end("fail")
    assert world.spent == 0
    world.lease().end("complete")
    assert world.spent == ESTIMATE


@pytest.mark.slow
def test_other_charges_are_rows_of_their_own():
    world = Books()
    world.do(SetLimit("search", budget=1_000))
    lease = world.lease()
    for use, charge in enumerate([None, 3]):
        world.do(TakeLimit(world.task_id, lease.token, "search", use, 50))
        world.do(ReturnLimit(world.task_id, lease.token, "search", use, charge=charge))
    lease.note(BILLED, 0, 7).charge(5).report()
    world.do(CompleteTasks([CompleteItem(world.task_id, lease.token, b"", {"tokens": 11})]))
    assert world.rows == [(BILLED, 7), (CHARGE, 3), (CHARGE, 5), (CHARGE, 11), (STOOD, 50)]


@pytest.mark.parametrize("kind", [CHARGE, STOOD, 99, -1])
def test_a_worker_cannot_report_the_kinds_of_the_history(kind):
    assert Books().lease().note(kind, 1).report().reason is Reason.INVALID_ARGUMENT


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(0, 2, 6))
def test_each_request_is_booked_once_however_leases_end(seed):
    draw = random.Random(seed)
    world, leases, ends = Books(by=draw.choice(["", "user"])), [], {}

    def act():
        for _ in range(draw.randrange(7)):
            lease = draw.choice([leases[-1], *leases])
            key = lease.token, draw.randrange(1, 4)
            guess = GUESS if seed % 2 else None
            if key not in ends:
                ends[key] = None
                lease.note(STARTED, key[1], guess)
            elif ends[key] is None:
                ends[key] = end = draw.choice([BILLED, REJECTED, UNKNOWN, WITHDRAWN])
                lease.note(end, key[1], 7 if end is BILLED else guess)
            if draw.random() < 0.6:
                lease.report()

    for end in [*draw.choices(["release", "fail", "lose", "cancel"], k=4), "complete"]:
        leases.append(world.lease())
        act()
        leases[-1].end(end)
        act()
        if end == "cancel":
            world.do(RetryTask(world.task_id))
    for lease in leases:
        lease.report()
    booked = [(token, c.request, c.kind) for token, c in world.standing.elements() if c.request]
    wanted = [(*key, UNKNOWN if end is None else end) for key, end in ends.items()]
    assert sorted(booked) == sorted(one for one in wanted if one[2] is not WITHDRAWN)
