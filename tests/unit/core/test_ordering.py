"""The order of a queue, and what tenants are charged for."""

from __future__ import annotations

from random import Random

import pytest

from coord.core.base.names import in_default
from coord.core.base.refusal import Reason
from coord.core.explain.queues import list_queues
from coord.core.invariants import check_state
from coord.core.scheduling.policies import OrderPolicy, place_of_speed
from coord.core.scheduling.tenants import FairnessCharge
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.queues import DeleteQueue, SetQueue
from coord.core.tasks.commands.reports import ReleaseItem, ReleaseTasks
from coord.core.tasks.commands.submit import CancelTask, SubmitTasks
from coord.core.tasks.queries import get_task
from coord.core.tasks.spec import TaskSpec
from tests.support.ordered_queue import FEW, OrderedQueue

FIFO, DEADLINE, COST = OrderPolicy
SHARE_MARGIN = 0.02


def test_the_earliest_deadline_is_first_and_tasks_without_one_are_last() -> None:
    q = OrderedQueue()
    q.set(order=DEADLINE)
    (none,) = q.submit()
    (late,) = q.submit(total_timeout_ms=9_000)
    (soon,) = q.submit(total_timeout_ms=9_000, deadline_ms=500)
    (early,) = q.submit(deadline_ms=400)
    (urgent,) = q.submit(priority=1)
    claimed = q.claim(q.worker(), 9)
    assert [task_id for task_id, _ in claimed] == [urgent, early, soon, late, none]


def test_a_deadline_of_its_own_ends_nothing() -> None:
    q = OrderedQueue()
    q.set(order=DEADLINE)
    (task_id,) = q.submit(deadline_ms=10)
    q.now_ms += 1_000
    assert [one for one, _ in q.claim(q.worker())] == [task_id]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_a_worker_gets_the_smallest_weight_and_size_by_speed_of_the_highest_priority(
    seed: int,
) -> None:
    random, q = Random(seed), OrderedQueue()
    speeds = (1, 3, 10)
    q.set(order=COST, speeds=speeds)
    workers = {speed: q.worker(speed) for speed in speeds}
    for _ in range(60):
        q.submit(
            priority=random.choice((0, 0, 5)), weight=random.randrange(9), size=random.randrange(99)
        )
    while q.queue.ready:
        speed = random.choice(speeds)
        expected = q.expected(speed)[:2]
        assert [task_id for task_id, _ in q.claim(workers[speed], 2)] == expected


def test_a_worker_counts_as_the_fastest_speed_that_it_reaches() -> None:
    assert [place_of_speed((2, 5, 9), speed) for speed in (1, 2, 4, 5, 8, 9, 99)] == [
        *(0, 0, 0, 1, 1, 2, 2)
    ]
    q = OrderedQueue()
    q.set(order=COST, speeds=(1, 10))
    (large,) = q.submit(weight=1, size=100)
    (heavy,) = q.submit(weight=20)
    assert q.claim(q.worker())[0][0] == heavy, "1 + 100 / 1 is more than 20"
    (heavier,) = q.submit(weight=20)
    assert q.claim(q.worker(12))[0][0] == large, "1 + 100 / 10 is less than 20"
    assert q.claim(q.worker(12))[0][0] == heavier


def test_waiting_is_worth_priority() -> None:
    q = OrderedQueue()
    q.set(ageing_ms=1_000)
    (old,) = q.submit()
    q.now_ms += 1_999
    (sooner,) = q.submit(priority=2)
    q.now_ms += 2
    (later,) = q.submit(priority=2)
    assert [task_id for task_id, _ in q.claim(q.worker(), 3)] == [sooner, old, later]


@pytest.mark.slow
@pytest.mark.parametrize("order", OrderPolicy)
def test_every_policy_can_weigh_waiting_against_priority(order: OrderPolicy) -> None:
    random, q = Random(order), OrderedQueue()
    q.set(order=order, ageing_ms=40, speeds=(1, 6))
    workers = {speed: q.worker(speed) for speed in (1, 6)}
    for _ in range(60):
        q.now_ms += random.randrange(20)
        q.submit(
            priority=random.randrange(-2, 6),
            deadline_ms=random.choice((0, 100, 300)),
            weight=random.randrange(99),
            size=random.randrange(999),
        )
    while q.queue.ready:
        speed = random.choice((1, 6))
        expected = q.expected(speed)[0]
        assert q.claim(workers[speed])[0][0] == expected


def test_settings_that_are_not_given_stay() -> None:
    q = OrderedQueue()
    q.set(order=COST, ageing_ms=5, speeds=(4, 2, 4), fairness_charge=FairnessCharge.TIME)
    q.set(quota_tasks=9)
    (info,) = list_queues(q.state, "q")  # type: ignore[misc]
    assert (info.order, info.ageing_ms, info.speeds) == (COST, 5, (2, 4))
    assert info.fairness_charge == FairnessCharge.TIME
    q.reload()
    assert list_queues(q.state, "q") == (info,)
    q.set(ageing_ms=0)
    assert q.queue.order.ageing_ms == 0


def test_what_a_task_says_of_itself_is_shown_again() -> None:
    q = OrderedQueue()
    (task_id,) = q.submit(deadline_ms=1, weight=2, size=3)
    q.reload()
    spec = get_task(q.state, task_id).spec  # type: ignore[union-attr]
    assert (spec.deadline_ms, spec.weight, spec.size) == (1, 2, 3)


@pytest.mark.parametrize(
    ("settings", "field"),
    [
        ({"order": 4}, "order"),
        ({"fairness_charge": 9}, "fairness_charge"),
        ({"speeds": (0,)}, "speeds"),
        ({"speeds": (1_001,)}, "speeds"),
        ({"speeds": tuple(range(1, 10))}, "speeds"),
        ({"ageing_ms": 1 << 50}, "ageing_ms"),
    ],
)
def test_settings_out_of_bounds_are_refused(settings: dict[str, int], field: str) -> None:
    refused = OrderedQueue().do(SetQueue("q", **settings))  # type: ignore[arg-type]
    assert refused.reason in {Reason.INVALID_ARGUMENT, Reason.TOO_LARGE}
    assert dict(refused.metadata)["field"] == field


@pytest.mark.parametrize("field", ["deadline_ms", "weight", "size"])
def test_hints_out_of_bounds_are_refused(field: str) -> None:
    refused = OrderedQueue().do(SubmitTasks([TaskSpec("q", b"", **{field: 1 << 40})]))  # type: ignore[arg-type]
    assert dict(refused.metadata)["field"] == f"tasks[0].{field}"


def test_below_level_3_there_is_no_order() -> None:
    q = OrderedQueue(level=2)
    q.set(order=DEADLINE, ageing_ms=3, speeds=(2,), fairness_charge=2)
    (task_id,) = q.submit(deadline_ms=1, weight=2, size=3)
    assert q.queue.plain
    assert q.state.tasks[int(task_id[1:])].hints is None


# ---- a change of the order of a standing backlog


@pytest.mark.slow
@pytest.mark.parametrize("reload", [pytest.param(False, marks=pytest.mark.slow), True])
@pytest.mark.parametrize(
    ("before", "after"),
    [
        ({}, {"order": DEADLINE}),
        ({"order": DEADLINE}, {"order": FIFO}),
        ({"order": DEADLINE}, {"order": COST, "speeds": (1, 4, 9)}),
        ({"order": COST, "speeds": (1, 4, 9)}, {"order": COST, "speeds": (2, 4)}),
        ({"order": COST, "speeds": (1, 4)}, {"order": FIFO, "ageing_ms": 50}),
        ({"ageing_ms": 50}, {"ageing_ms": 0}),
    ],
)
def test_a_changed_order_holds_for_the_standing_backlog(
    before: dict[str, int], after: dict[str, int], *, reload: bool
) -> None:
    random, q = Random(1), OrderedQueue(FEW, careful=False)
    q.set(**before)
    for _ in range(60):
        q.now_ms += random.randrange(20)
        q.submit(
            priority=random.choice((0, 0, 2)),
            deadline_ms=random.randrange(100),
            weight=random.randrange(9),
            size=random.randrange(99),
            tenant=random.choice(("", "a")),
            type=random.choice("xy"),
        )
    q.careful = True
    worker = q.worker(4)
    q.set(**after)
    assert q.queue.reorder is not None, "too much for one entry"
    q.submit(count=3)
    taken = q.claim(worker, 5)
    assert q.idle(reload=reload) > 60 // FEW.max_expiries_per_batch
    assert q.queue.reorder is None
    left = len(q.queue.ready)
    assert left == 58
    for rank, task in zip(sorted(q.queue.ready), _by_rank(q), strict=True):
        assert rank & ((1 << 64) - 1) == task
    taken += q.claim(worker, 100)
    assert len({task_id for task_id, _ in taken}) == len(taken) == 63, "none lost, none twice"


def _by_rank(q: OrderedQueue) -> list[int]:
    slowest = min(q.queue.order.speeds, default=1)
    return [int(task_id[1:]) for task_id in q.expected(slowest)]


def test_an_order_that_changes_again_meanwhile_comes_next() -> None:
    q = OrderedQueue(FEW)
    for number in range(40):
        q.submit(deadline_ms=100 - number, weight=number % 7)
    q.set(order=DEADLINE)
    q.set(order=COST)
    assert q.queue.reorder.after.policy == DEADLINE
    q.idle(reload=True)
    assert [task_id for task_id, _ in q.claim(q.worker(), 40)] == sorted(
        (task.task_id for task in q.state.tasks.values()),
        key=lambda task_id: (q.state.tasks[int(task_id[1:])].hints.weight, int(task_id[1:])),
    )


def test_a_small_backlog_has_its_new_order_at_once() -> None:
    q = OrderedQueue()
    q.submit(deadline_ms=9)
    (first,) = q.submit(deadline_ms=5)
    q.set(order=DEADLINE)
    assert not q.machine.has_chores
    assert q.claim(q.worker())[0][0] == first


def test_the_old_order_holds_until_the_new_one_reaches_the_oldest() -> None:
    q = OrderedQueue(FEW)
    ids = [q.submit(deadline_ms=100 - number)[0] for number in range(40)]
    q.set(order=DEADLINE)
    assert [task_id for task_id, _ in q.claim(q.worker(), 3)] == ids[:3]


def test_a_queue_that_is_deleted_leaves_nothing_of_its_new_order() -> None:
    q = OrderedQueue(FEW)
    q.submit(count=40)
    q.set(order=DEADLINE)
    while q.do(DeleteQueue("q", True, 20)).remaining:
        pass
    assert in_default("q") not in q.state.queues
    assert not q.machine.has_chores


def test_tasks_that_go_or_come_back_meanwhile_do_so_under_their_present_ranks() -> None:
    q = OrderedQueue(FEW)
    ids = q.submit(count=40, deadline_ms=7)
    worker = q.worker()
    taken = q.claim(worker, 4)
    q.set(order=DEADLINE)
    q.do(CancelTask(ids[10]))
    q.do(CancelTask(ids[39]))
    q.do(ReleaseTasks([ReleaseItem(task_id, token) for task_id, token in taken]))
    q.idle(reload=True)
    assert [task_id for task_id, _ in q.claim(worker, 99)] == [*ids[:10], *ids[11:39]]


# ---- fairness


def shares(q: OrderedQueue, tenants: dict[str, int], claims: int) -> dict[str, float]:
    """Take tasks one by one while every tenant has some; its share of them, by weight."""
    worker, got = q.worker(), dict.fromkeys(tenants, 0)
    for _ in range(claims):
        (held,) = q.claim(worker)
        tenant = q.state.tasks[int(held[0][1:])].needs.fairness_key
        got[tenant] += 1
        q.complete([held])
    total = sum(tenants.values())
    return {tenant: got[tenant] / claims * total / tenants[tenant] for tenant in tenants}


@pytest.mark.slow
def test_a_tenant_that_floods_gets_its_share_and_no_more() -> None:
    q = OrderedQueue(careful=False)
    weights = {f"t{number}": 1 + number % 3 for number in range(10)}
    q.submit(count=1_000, tenant="t0")
    q.set(weights=weights)
    for tenant in weights:
        q.submit(count=200, tenant=tenant)
    for share in shares(q, weights, 950).values():
        assert share == pytest.approx(1, abs=SHARE_MARGIN)
    check_state(q.state)


def test_workers_of_all_speeds_are_fair_to_tenants() -> None:
    q = OrderedQueue()
    q.set(order=COST, speeds=(1, 10))
    slow, fast = q.worker(1), q.worker(10)
    q.submit(count=3, tenant="a", weight=20)
    q.submit(tenant="a", weight=1, size=100)  # the next one of its tenant for a fast worker
    others = q.submit(count=4, tenant="b", weight=30)
    assert len(q.claim(slow, 3)) == 3, "two of them are of a"
    assert [task_id for task_id, _ in q.claim(fast)] == [others[1]]


def test_what_runs_is_charged_what_the_last_task_did_take() -> None:
    q = OrderedQueue()
    q.set(fairness_charge=FairnessCharge.TOKENS)
    worker = q.worker()
    for tenant in ("a", "b"):
        q.submit(count=40, tenant=tenant)
    for held in q.claim(worker, 2):
        tenant = q.state.tasks[int(held[0][1:])].needs.fairness_key
        q.complete([held], 4_000 if tenant == "a" else 1_000)
    running = [q.state.tasks[int(one[1:])].needs.fairness_key for one, _ in q.claim(worker, 23)]
    assert (running.count("a"), running.count("b")) == (4, 19)


@pytest.mark.slow
@pytest.mark.parametrize("charge", [FairnessCharge.TIME, FairnessCharge.TOKENS])
def test_tenants_can_be_charged_for_what_their_tasks_take(charge: FairnessCharge) -> None:
    """Tasks of `long` take four times as much, so it gets a fifth of them."""
    q = OrderedQueue(careful=False)
    q.set(fairness_charge=charge)
    for tenant in ("long", "short"):
        q.submit(count=400, tenant=tenant)
    worker, got = q.worker(), {"long": 0, "short": 0}
    for number in range(400):
        (held,) = q.claim(worker)
        tenant = q.state.tasks[int(held[0][1:])].needs.fairness_key
        got[tenant] += 1
        took = 4_000 if tenant == "long" else 1_000
        q.now_ms += took if charge is FairnessCharge.TIME else 1
        q.complete([held], took if charge is FairnessCharge.TOKENS else None)
        if number % 50 == 0:
            q.reload()
    assert got["long"] / 400 == pytest.approx(0.2, abs=SHARE_MARGIN)


def test_a_charge_that_comes_late_counts_although_the_account_was_closed() -> None:
    q = OrderedQueue()
    q.set(fairness_charge=FairnessCharge.TIME)
    worker = q.worker()
    q.submit(tenant="a")
    q.submit(count=20, tenant="b")
    held = {q.state.tasks[int(one[0][1:])].needs.fairness_key: one for one in q.claim(worker, 2)}
    for _ in range(9):
        (other,) = q.claim(worker)
        q.now_ms += 1_000
        q.complete([other])
    assert q.queue.ready.tenants.get("a") is None
    q.complete([held["a"]])
    q.reload()
    q.submit(count=20, tenant="a")
    tenants = []
    for _ in range(5):
        (other,) = q.claim(worker)
        tenants.append(q.state.tasks[int(other[0][1:])].needs.fairness_key)
        q.now_ms += 1_000
        q.complete([other])
    assert tenants == ["b"] * 5


def test_tenants_start_level_when_they_are_charged_for_something_else() -> None:
    q = OrderedQueue()
    q.set(fairness_charge=FairnessCharge.TIME)
    worker = q.worker()
    for tenant in ("a", "b"):
        q.submit(count=20, tenant=tenant)
    (held,) = q.claim(worker)
    q.now_ms += 3_000_000
    q.complete([held])
    running = q.claim(worker, 2)
    q.set(fairness_charge=FairnessCharge.COUNT)
    q.now_ms += 3_000_000
    q.do(ReleaseTasks([ReleaseItem(*running[0], delay_ms=9_000)]))
    q.complete(running[1:])
    q.reload()
    got = [q.state.tasks[int(one[1:])].needs.fairness_key for one, _ in q.claim(worker, 10)]
    assert got.count("a") == got.count("b") == 5


def test_a_queue_that_was_never_set_is_plain() -> None:
    q = OrderedQueue()
    q.submit(count=3)
    assert q.queue.plain
    assert list(q.queue.ready) == [task.serial for task in q.ready()]
    assert q.do(ClaimTasks(("q",), 1, 1_000), session_id=q.worker()).tasks
