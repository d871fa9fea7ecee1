"""Which worker an affinity key belongs to, how that changes with the workers, and its bounds."""

from __future__ import annotations

from collections import Counter

import pytest

from coord.core.explain.worker import WorkerExplanation, explain_worker
from coord.core.scheduling import affinity
from coord.core.scheduling.affinity import nearest, point_of
from coord.core.scheduling.commands import SetWorker
from coord.core.scheduling.legacy import needs_text
from coord.core.scheduling.needs import Demands, Needs, Term
from coord.core.sessions.commands import CloseSession
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.spec import TaskSpec
from tests.support.scheduling_world import SchedulingWorld, needs

GOLDEN_POINTS = [0x2801_942B, 0x571F_AF16, 0xE848_78F6, 0x0000_0001]
GOLDEN_OWNERS = [5, 3, 1, 3, 1, 4, 3, 3, 2, 3, 4, 2, 1, 4, 2, 5, 4, 5, 2, 1]
KEYS = [point_of(f"user-{number}") for number in range(10_000)]


def circle(count: int) -> list[tuple[int, int]]:
    """Points and numbers of workers, in order."""
    return sorted((point_of(f"agent-{number}"), number) for number in range(1, count + 1))


def test_the_same_names_and_keys_meet_in_every_build() -> None:
    """The state depends on it: nodes with another answer would stop."""
    assert [point_of(text) for text in ("agent-1", "user-17", "ü", "")] == GOLDEN_POINTS
    workers = circle(5)
    assert [nearest(workers, point) for point in KEYS[:20]] == GOLDEN_OWNERS


@pytest.mark.parametrize(("count", "least", "most"), [(2, 900, 1_100), (10, 750, 1_350)])
def test_keys_are_shared_out_evenly(count: int, least: int, most: int) -> None:
    """In thousandths of the mean."""
    shares = Counter(nearest(circle(count), key) for key in KEYS)
    permille = [shares[number] * count * 1_000 // len(KEYS) for number in range(1, count + 1)]
    assert least <= min(permille) <= max(permille) <= most


@pytest.mark.slow
def test_of_many_workers_each_has_keys() -> None:
    shares = Counter(nearest(circle(100), key) for key in KEYS)
    assert len(shares) == 100
    assert max(shares.values()) < 2 * len(KEYS) // 100


@pytest.mark.slow
@pytest.mark.parametrize("count", [2, 10, 100])
def test_a_worker_that_goes_moves_only_its_own_keys(count: int) -> None:
    workers = circle(count)
    before = [nearest(workers, key) for key in KEYS]
    gone = workers[count // 2]
    left = [one for one in workers if one != gone]
    after = [nearest(left, key) for key in KEYS]
    moved = [was for was, now in zip(before, after, strict=True) if was != now]
    assert set(moved) == {gone[1]}
    assert len(moved) < 2 * len(KEYS) // count
    others = {now for was, now in zip(before, after, strict=True) if was != now}
    assert len(others) >= min(count, 20) // 2, "they go to many others"


def test_a_restarted_worker_has_its_keys_back() -> None:
    world = SchedulingWorld()
    workers = {name: world.worker(name=name) for name in ("a", "b", "c")}

    def owners() -> dict[str, str]:
        """The name of the worker that gets the next task of each key."""
        ids = {world.submit(needs(affinity=f"k{key}")): f"k{key}" for key in range(30)}
        return {
            ids[task]: name for name, worker in workers.items() for task in world.claim(worker, 99)
        }

    before = owners()
    assert len(before) == 30
    world.apply(CloseSession(workers.pop("b")))
    without = owners()
    assert {key: name for key, name in before.items() if name != "b"}.items() <= without.items()
    workers["b"] = world.worker(name="b")
    assert owners() == before


def test_a_claim_looks_at_its_own_tasks_only() -> None:
    world = SchedulingWorld()
    world.crowd(200)
    specs = [TaskSpec("q", b"", needs=needs(affinity=f"k{number}")) for number in range(300)]
    world.apply(SubmitTasks(specs))
    (queue,) = world.machine.state.queues.values()
    pins = queue.ready.pins
    assert pins is not None
    assert len(pins) > 100
    assert not queue.ready.special
    found = [pins.of_worker(session_id) for session_id in world.machine.state.sessions]
    assert max(len(one) for one in found) == 1
    assert sum(len(one) for one in found) == len(pins)


@pytest.mark.parametrize("limit", ["MAX_KINDS", "MAX_CLASSES"])
def test_tasks_beyond_the_bounds_are_for_any_worker(
    limit: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(affinity, limit, 2)
    world = SchedulingWorld()
    workers = [world.worker(), world.worker()]
    for number in range(8):
        world.submit(needs(affinity=f"k{number}"), type=f"t{number % 4}")
    (queue,) = world.machine.state.queues.values()
    waiting = sum(task.needs.demands is not None for task in world.machine.state.tasks.values())
    assert queue.ready.pins is not None
    assert 2 <= waiting < 8
    assert len(queue.ready.pins) <= (4 if limit == "MAX_KINDS" else 2)
    free = world.copy().claim(workers[0], 9)
    assert len(free) >= 8 - waiting
    assert len(free + world.claim(workers[1], 9)) > 8 - waiting


def test_in_a_very_large_queue_a_task_that_no_owner_suits_waits_for_nobody(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(affinity, "MAX_WORKERS", 2)
    world = SchedulingWorld()
    _, _, late = world.worker(), world.worker(), world.worker(labels={"gpu": "1"})
    task = world.submit(needs({"gpu": "1"}, affinity="k"))
    assert world.claim(late) == [task]


def test_a_worker_says_that_others_have_the_keys() -> None:
    world = SchedulingWorld()
    workers = [world.worker(), world.worker()]
    world.submit(needs(affinity="k"))
    found = [explain_worker(world.machine.state, worker) for worker in workers]
    said = {one.summary for one in found if isinstance(one, WorkerExplanation)}
    assert said == {
        "Worker w1: it can claim 1 of 1 ready tasks now.",
        "Worker w2: it can claim 0 of 1 ready tasks: other workers own their affinity keys.",
    }


def test_a_worker_with_less_to_offer_loses_only_what_it_does_not_suit() -> None:
    world = SchedulingWorld()
    workers = [world.worker(resources={"gpu": 2}), world.worker(resources={"gpu": 2})]
    wanted = [needs(resources={"gpu": amount}, affinity="k") for amount in (1, 2)]
    small, large = [world.submit(one) for one in wanted]
    first, second = workers if world.copy().claim(workers[0]) else reversed(workers)
    world.apply(SetWorker(resources={"gpu": 1}), first)
    assert world.claim(second, 9) == [large]
    assert world.claim(first, 9) == [small]


def test_needs_of_older_builds_have_the_digests_of_these() -> None:
    old = Needs(Demands((Term("a", 1, ("b",)),), (("gpu", 1),), ()), "k", 2, "t", 3)
    assert needs_text(old) == (
        "Needs(demands=Demands(terms=(Term(label='a', op=1, values=('b',)),), "
        "resources=(('gpu', 1),), limits=()), concurrency_key='k', concurrency_limit=2, "
        "fairness_key='t', concurrency_strategy=3)"
    )
    assert needs_text(Needs(fairness_key="t")) == (
        "Needs(demands=None, concurrency_key='', concurrency_limit=0, fairness_key='t', "
        "concurrency_strategy=0)"
    )
