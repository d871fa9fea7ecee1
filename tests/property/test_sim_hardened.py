"""Simulated clusters under faults: every promise holds, on every seed."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from chaos.sim.plan import LEADER, PROFILES, Fault, make_plan
from chaos.sim.raft.plan import FOLLOWER, SUBJECT, empty_plan
from chaos.sim.runner import run_one
from chaos.sim.search import search_plan
from chaos.sim.world import World
from coord.core.auth.queries import guarded
from coord.core.base.levels import HIGHEST_LEVEL, LOWEST_LEVEL
from coord.core.tasks.records import serial_of
from coord.replication.raft.membership.reconfiguration import Reconfiguration
from tests.support.effort import seeds
from tests.support.sim import run_seed, told

# Seeds that reach what was found once: each fails when that defect is put back. They
# must stay clean: (seed, nodes, profile).
FOUND: list[tuple[int, int, str | None]] = [
    (46, 3, "bad-starts"),  # killed between a failed sync and the cut of what it left
    # A leader commits what it has not synced in the tick in which it gives up.
    (521, 3, "full-disks"),
    (586, 3, "full-disks"),
]


def assert_clean(seed: int, **options: Any) -> None:
    report = run_seed(seed, **options)
    assert report.failure is None, told(report)
    assert report.acknowledged > 20, report.plan.replay()


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(1, 2, 5))
def test_seeds_of_three_nodes_are_clean(seed: int) -> None:
    assert_clean(seed)


@pytest.mark.long
@pytest.mark.parametrize("first", range(0, 1_000, 10))
def test_a_thousand_seeds_are_clean(first: int) -> None:
    for seed in range(first, first + 10):
        assert_clean(seed)


@pytest.mark.slow
def test_one_task_meets_workflows_scheduling_steps_and_access_rules() -> None:
    world = World(replace(make_plan(6, profile="workflows"), guarded=True, faults=()))
    assert world.run().failure is None
    state = world.invariants.machine.state
    assert state.level == HIGHEST_LEVEL
    assert guarded(state)
    with_steps = [state.tasks[serial_of(task_id)] for task_id, _ in world.promises.deeds.recorded]
    assert any(task.flow is not None and task.needs is not None for task in with_steps)
    succeeded = {event.f for event in world.promises.events if event.type == "ok"}
    assert {"start_workflow", "signal_workflow", "control_workflow", "set_limit"} <= succeeded


@pytest.mark.slow
def test_the_level_is_raised_during_a_run() -> None:
    plans = (search_plan(seed, nodes=3, profile="swarm") for seed in range(100))
    plan = next(one for one in plans if one.raise_at_s is not None)
    world, levels = World(plan), []
    world.clock.at(plan.raise_at_s, lambda: levels.append(world.invariants.machine.state.level))
    assert world.run().failure is None
    assert [*levels, world.invariants.machine.state.level] == [LOWEST_LEVEL, HIGHEST_LEVEL]


@pytest.mark.slow
def test_a_seed_of_five_nodes_is_clean() -> None:
    assert_clean(0, nodes=5)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("nodes", [4, 5, 7])
def test_seeds_of_larger_clusters_are_clean(nodes: int, seed: int) -> None:
    assert_clean(seed, nodes=nodes)


@pytest.mark.slow
def test_timers_are_on_time_in_a_quiet_cluster() -> None:
    assert_clean(1_000, profile="quiet")


@pytest.mark.long
@pytest.mark.parametrize("profile", ["half-open", "leader-lease", "new-disks", "power"])
def test_profiles_that_the_first_seeds_miss_are_clean(profile: str) -> None:
    assert_clean(1_000, profile=profile)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("profile", sorted(PROFILES))
def test_every_profile_is_clean(profile: str, seed: int) -> None:
    report = run_seed(1_000 + seed, profile=profile)
    assert report.failure is None, told(report)


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "nodes", "profile"), FOUND)
def test_seeds_found_once_stay_clean(seed: int, nodes: int, profile: str | None) -> None:
    report = run_seed(seed, nodes=nodes, profile=profile, level=LOWEST_LEVEL)
    assert report.failure is None, told(report)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [2, 3])
def test_a_node_that_was_added_again_ignores_a_late_notice_of_its_removal(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The leader that removed it is frozen while its successor adds it again, and then answers."""
    faults = (
        Fault(0.0, "remove_node", (FOLLOWER,)),
        Fault(0.1, "isolate", (LEADER,)),
        Fault(0.0, "stall", (LEADER,), 3.0),
        Fault(1.0, "add_learner"),
        Fault(0.0, "heal", (SUBJECT,)),
        Fault(0.3, "pause"),
    )
    plan = replace(empty_plan(seed, nodes=4), spares=0, faults=faults)
    report = run_one(plan)
    assert report.failure is None, told(report)
    is_current = Reconfiguration._is_current
    monkeypatch.setattr(
        Reconfiguration,
        "_is_current",
        lambda self, *notice: self._context.own_join.votes or is_current(self, *notice),
    )
    assert "stopped itself: RemovedFromClusterError" in (run_one(plan).failure or "")


@pytest.mark.slow
@pytest.mark.parametrize("seed", [804174627570, 804174628465])
def test_an_entry_that_is_proposed_twice_is_not_taken_for_a_jump_of_time(seed: int) -> None:
    report = run_one(search_plan(seed, nodes=3, profile="swarm", level=14))
    assert report.failure is None, told(report)
