"""Each due time fires once in simulated clusters, and the simulator catches a planted bug."""

from __future__ import annotations

from dataclasses import replace

import pytest

from chaos.sim.faults import FaultInjector
from chaos.sim.plan import make_plan
from chaos.sim.runner import run_one
from coord.node.runtime.schedules import firer


def failure_of(seed):
    return run_one(make_plan(seed, profile="schedules")).failure


@pytest.mark.slow
def test_a_leader_that_runs_only_the_latest_overdue_time_is_caught(monkeypatch):
    plan = firer.plan

    def only_the_latest(schedule, now_ms):
        step = plan(schedule, now_ms)
        step.command.due_ms = step.command.due_ms[-1:]
        return step

    monkeypatch.setattr(firer, "plan", only_the_latest)
    assert "started no run" in failure_of(0)


@pytest.mark.slow
def test_a_cluster_that_stays_down_is_caught(monkeypatch):
    def kill_all(world):
        for node in world.nodes.values():
            world.kill(node, power_loss=False)

    monkeypatch.setattr(FaultInjector, "end", lambda faults: kill_all(faults._world))
    plan = replace(make_plan(0, profile="schedules"), faults=())
    assert "no write was acknowledged" in run_one(plan).failure


@pytest.mark.parametrize(
    "seed",
    [pytest.param(one, marks=pytest.mark.long if one else pytest.mark.slow) for one in range(50)],
)
def test_schedules_hold_through_faults(seed):
    assert failure_of(seed) is None
