"""Reports of charges in the state machine: each charge counts once, whenever it arrives."""

import random
from collections import defaultdict

import msgpack
import pytest

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.refusal import Reason
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.scheduling.commands import SetLimit
from coord.core.scheduling.needs import Demands, Needs
from coord.core.scheduling.tenants import STRIDE, TASK, FairnessCharge
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.attempts.model_calls import MAX_NAMES
from coord.core.tasks.attempts.spending import Charges
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.limits import ChargeTask, TakeLimit
from coord.core.tasks.commands.queues import SetQueue
from coord.core.tasks.commands.reports import (
    CompleteItem,
    CompleteTasks,
    FailItem,
    FailTasks,
    ReleaseItem,
    ReleaseTasks,
)
from coord.core.tasks.commands.submit import CancelTask, RetryTask, SubmitTasks
from coord.core.tasks.spec import TaskSpec
from tests.support.core_rows import read_rows

ESTIMATE = 100


class World:
    """One task with a budget. Each command is also applied to a machine restored from rows."""

    def __init__(self, by="", budget=10**9, period_ms=0, **options):
        self.machine, self.now_ms = Machine(), 1_000
        self.do(RaiseLevel(HIGHEST_LEVEL))
        self.session = self.do(OpenSession(3_600_000, b"worker")).session_id
        self.do(SetLimit("tokens", budget=budget, budget_period_ms=period_ms, by=by))
        self.do(SetQueue("q", fairness_charge=int(FairnessCharge.TOKENS)))
        needs = Needs(Demands(limits=(("tokens", ESTIMATE),)), fairness_key="ada")
        spec = TaskSpec("q", b"", max_attempts=99, backoff_max_ms=1_000, needs=needs, **options)
        self.task_id = self.do(SubmitTasks([spec])).tasks[0][0]

    def do(self, command=None, after_ms=0, session=0):
        self.now_ms += after_ms
        identity = RequestId(session, 0, 0) if session else None
        batch = Batch(self.now_ms, self.now_ms, [Request(command, identity)] if command else [])
        twin = Machine.from_rows(msgpack.unpackb(msgpack.packb(read_rows(self.machine))))
        applied = self.machine.apply(batch)
        assert twin.apply(batch).replies == applied.replies
        assert twin.digest() == self.machine.digest()
        check_state(twin.state)
        check_state(self.machine.state)
        return applied.replies[0] if command else None

    def claim(self, ttl_ms=5_000):
        self.do(after_ms=61_000)
        tasks = self.do(ClaimTasks(("q",), 1, ttl_ms), session=self.session).tasks
        return tasks[0][1] if tasks else None

    def report(self, token, new=0, replayed=0):
        charges = Charges((("tokens", new),), (("tokens", replayed),))
        return self.do(ChargeTask(self.task_id, token, charges))

    @property
    def tables(self):
        return self.machine.state.parts["scheduling"]

    @property
    def spent(self):
        keys = [key.limit for key in self.tables.limit_keys.values()]
        return sum(limit.budget.spent for limit in [*self.tables.limits.values(), *keys])


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(10))
def test_charges_add_up_however_leases_end(seed):
    draw = random.Random(seed)
    world = World(by=draw.choice(["", "user"]), attempt_timeout_ms=10_000)
    task_id, attempt = world.task_id, 0
    attempt_of, assumed, new, replayed = {}, set(), defaultdict(int), defaultdict(int)

    def report_some():
        for _ in range(draw.choice([0, 0, 1, 3])):
            token = draw.choice([max(attempt_of), *attempt_of])
            amounts = draw.randrange(90), draw.randrange(90)
            assert world.report(token, *amounts).uncounted == ()
            new[token] = max(new[token], amounts[0])
            replayed[attempt_of[token]] = max(replayed[attempt_of[token]], amounts[1])
            assumed.discard(token)
        assert world.spent == sum([*new.values(), *replayed.values()]) + ESTIMATE * len(assumed)

    for end in [*draw.choices(["release", "fail", "lose", "time out", "cancel"], k=5), "complete"]:
        token = world.claim(20_000 if end == "time out" else 5_000)
        attempt_of[token] = attempt
        report_some()
        commands = {
            "release": ReleaseTasks([ReleaseItem(task_id, token)]),
            "fail": FailTasks([FailItem(task_id, token, "error", True)]),
            "cancel": CancelTask(task_id),
            "complete": CompleteTasks([CompleteItem(task_id, token, b"")]),
        }
        world.do(commands.get(end), after_ms={"lose": 6_000, "time out": 11_000}.get(end, 0))
        if end != "release" and not new:
            assumed.add(token)
            if end == "complete":
                return
        report_some()
        if end == "cancel":
            world.do(RetryTask(task_id))
        attempt += end in ("fail", "time out", "cancel")
    assert not world.tables.in_use


def test_a_charge_is_taken_off_the_reservation_until_the_attempt_fails():
    world = World(budget=110)
    token = world.claim()
    world.report(token, 70)
    assert (world.spent, world.tables.in_use["", "tokens"]) == (70, 30)
    world.do(ReleaseTasks([ReleaseItem(world.task_id, token)]))
    token = world.claim()  # although the whole estimate does not fit any more
    assert world.tables.in_use["", "tokens"] == 16
    world.do(FailTasks([FailItem(world.task_id, token, "error", True)]))
    assert (world.spent, world.claim()) == (70, None)


def test_a_late_report_replaces_the_estimates_of_a_use_and_of_the_tenant():
    world = World()
    world.do(SetLimit("search", budget=1_000))
    token = world.claim()
    world.do(TakeLimit(world.task_id, token, "search", 1, 50))
    world.do(CancelTask(world.task_id))
    assert world.spent == ESTIMATE + 50
    for _ in range(2):
        world.do(ChargeTask(world.task_id, token, Charges((("search", 7), ("tokens", 5 * TASK)))))
    assert world.spent == 5 * TASK + 7
    assert world.tables.accounts[("", "q"), "ada"].passed == 5 * STRIDE


@pytest.mark.parametrize("by", ["", "user"])
def test_only_the_newest_list_of_paid_uses_counts(by):
    world = World(by=by)
    token = world.claim()

    def report(version, *paid):
        world.do(ChargeTask(world.task_id, token, Charges((("search", 7),), (), (), paid, version)))

    world.do(SetLimit("search", budget=10**6, by=by))
    for use, cost in (1, 1_000), (2, 2_000), (3, 4_000):
        world.do(TakeLimit(world.task_id, token, "search", use, cost, itemized=True))
    world.do(TakeLimit(world.task_id, token, "search", 4, 8_000))  # as an older worker does
    report(2, 1)
    report(1, 2)
    world.do(CancelTask(world.task_id))
    assert world.spent == ESTIMATE + 7 + 6_000
    for version in 3, 3, 4:
        report(version, 1, 3)
        assert world.spent == ESTIMATE + 7 + 2_000


def test_a_tenant_pays_for_each_lease_of_its_task():
    world = World()
    token = world.claim()
    world.report(token, 2 * TASK, TASK)
    world.do(ReleaseTasks([ReleaseItem(world.task_id, token)]))
    token = world.claim()
    world.report(token, 4 * TASK, TASK)
    world.do(CompleteTasks([CompleteItem(world.task_id, token, b"")]))
    assert world.tables.accounts[("", "q"), "ada"].passed == 7 * STRIDE


def test_an_estimate_of_an_earlier_period_is_not_refunded_in_this_one():
    world = World(period_ms=100_000)
    token = world.claim()
    world.do(CancelTask(world.task_id))
    world.do(after_ms=100_000)
    world.report(token, 30)
    assert world.spent == 30


def test_the_record_of_a_task_is_bounded():
    world, tokens = World(), []
    for _ in range(10):
        tokens.append(world.claim())
        world.report(tokens[-1], 1)
        world.do(ReleaseTasks([ReleaseItem(world.task_id, tokens[-1])]))
    assert world.report(tokens[0], 1).reason is Reason.STALE_FENCING_TOKEN
    assert world.report(tokens[-1] + 1, 1).reason is Reason.TASK_NOT_CLAIMED
    assert world.spent == 10
    many = Charges(tuple((f"name {number}", 1) for number in range(MAX_NAMES)))
    assert len(world.do(ChargeTask(world.task_id, tokens[-1], many)).uncounted) == MAX_NAMES
    (task,) = world.machine.state.tasks.values()
    assert len(task.spending.names) == MAX_NAMES
