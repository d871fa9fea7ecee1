"""A node that has restored a snapshot schedules exactly like one that has applied the whole log.

The live machine is the only oracle, so the test does not have to wait until background work has
finished. Batch budgets are small: snapshots are taken, and commands arrive, while a limit is being
changed, a session is ending or timers are overdue."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import Limits
from coord.core.base.refusal import Rejected
from coord.core.batch import Batch, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.scheduling import commands, gangs, lanes
from coord.core.scheduling.commands import SetLimit
from coord.core.scheduling.limits.depths import top_key
from coord.core.tasks.commands.reports import ItemOutcomes
from coord.core.tasks.states import TaskState
from tests.support.core_rows import read_rows
from tests.support.core_time import FOREVER_MS
from tests.support.random_scheduling import Workload, gang_of

pytestmark = pytest.mark.slow

# About one seed in twenty catches the planted gang bug. This range starts just before such a seed
# to save time. After a change to the workload, it may have to move.
SEEDS = range(14, 32)
BATCHES = 60


class DivergenceError(AssertionError):
    """The restored machine differs from the live one."""


@pytest.fixture(autouse=True)
def small_thresholds(monkeypatch):
    """Let a few tasks reach the code for keys at which very many are waiting."""
    for name, value in {"_CROWD": 3, "_FEW": 1, "_MANY": 2}.items():
        monkeypatch.setattr(lanes, name, value)


def run(seed: int) -> Counter[str]:
    """Apply one random log. Return the counts of outcomes, and of snapshots by situation."""
    rng, counts = Random(seed), Counter()
    limits = Limits(
        max_expiries_per_batch=rng.choice([2, 2, 4, 8, 500]),
        max_redriven_at_once=rng.choice([2, 1_000]),
    )
    live, now_ms = Machine(limits=limits), 1_000
    live.apply(Batch(now_ms, now_ms, [Request(RaiseLevel(HIGHEST_LEVEL))]))
    namespaces = rng.choice([[""], [""], ["", "other"]])
    workloads = [Workload(rng, live.state, namespace) for namespace in namespaces]
    restored, restore_share = Machine.from_rows(read_rows(live), limits), rng.choice([0.05, 0.3])
    for number in range(BATCHES):
        now_ms += rng.choice([0, 0, 0, 0, 0, 50, 200, 1_500])
        size = rng.choice([0, 1, 1, 2, 4])
        batch = Batch(now_ms, now_ms, [rng.choice(workloads).next_request() for _ in range(size)])
        where = f"seed {seed}, batch {number}: {batch}"
        expected, actual = live.apply(batch), restored.apply(batch)
        compare("replies", expected.replies, actual.replies, where)
        compare("events", expected.events, actual.events, where)
        deadlines = [one.next_deadline_ms(FOREVER_MS) for one in (live, restored)]
        compare("next deadlines", *deadlines, where)
        counts.update("rejected" if is_rejected(one) else "accepted" for one in expected.replies)
        changes_limit = any(isinstance(one.command, SetLimit) for one in batch.requests)
        if rng.random() < (0.5 if changes_limit else restore_share):
            compare_states(live, restored, where)
            restored = Machine.from_rows(read_rows(live), limits)
            counts.update(situations_of(live))
    compare_states(live, restored, f"seed {seed}, at the end")
    check_state(live.state)
    check_state(restored.state)
    return counts


def compare(what: str, live, restored, where: str) -> None:
    if live != restored:
        raise DivergenceError(f"different {what} ({where})\nlive: {live}\nrestored: {restored}")


def compare_states(live: Machine, restored: Machine, where: str) -> None:
    """Compare the digests. Doing so after every batch would leave time for far fewer seeds."""
    if live.digest() != restored.digest():
        ours, theirs = read_rows(live), read_rows(restored)
        raise DivergenceError(
            f"different digests ({where})\n"
            f"only live: {[row for row in ours if row not in theirs]}\n"
            f"only restored: {[row for row in theirs if row not in ours]}"
        )


def is_rejected(reply) -> bool:
    if isinstance(reply, ItemOutcomes):
        return any(item.rejected for item in reply.items)
    return isinstance(reply, Rejected)


def situations_of(machine: Machine) -> Counter[str]:
    """Return 1 or 0 for each situation in which some snapshot has to be taken."""
    state = machine.state
    tables, tasks = state.parts["scheduling"], list(state.tasks.values())
    running = [task for task in tasks if task.state is TaskState.CLAIMED]
    found = {
        "changing limit": len(tables.rekeyings) > 0,
        "exhausted batch budget": state.ctx.behind,
        "running gang": any(gang_of(task) for task in running),
        "suspended task": any(task.state is TaskState.SUSPENDED for task in tasks),
        "depth key": any(top_key(name) for name in tables.limit_keys),
        "several queues": len({task.queue[1] for task in running}) > 1,
        "several namespaces": len({task.queue[0] for task in running}) > 1,
    }
    return Counter({name: int(is_found) for name, is_found in found.items()})


def test_a_restored_machine_continues_like_the_live_one() -> None:
    counts = Counter()
    for seed in SEEDS:
        counts.update(run(seed))
    assert counts["accepted"] > 4 * counts["rejected"], counts
    assert all(counts[name] for name in situations_of(Machine())), counts


@pytest.mark.parametrize("module", [commands, gangs], ids=["limit version", "gang"])
def test_the_seeds_catch_a_planted_bug(monkeypatch, module) -> None:
    """Without the rules of this level, a restore during the change of a limit diverges."""
    monkeypatch.setattr(module, "EXACT_RESTORE_LEVEL", 99)
    with pytest.raises(DivergenceError):
        list(map(run, SEEDS))
