"""The simulator's checks of parents and children catch planted bugs."""

from __future__ import annotations

from dataclasses import replace

import pytest

from chaos.sim import admission
from chaos.sim.plan import make_plan
from chaos.sim.runner import run_one
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.children import jobs


def failure_of(seed):
    return run_one(replace(make_plan(seed, profile="children"), level=HIGHEST_LEVEL)).failure


@pytest.mark.slow
@pytest.mark.parametrize(
    ("owner", "broken", "failure"),
    [
        (jobs, "signal_parent", "has missed the end of a child"),
        (jobs, "release_child", "a child is released"),
    ],
)
def test_a_step_that_is_left_out_is_caught(monkeypatch, owner, broken, failure):
    monkeypatch.setattr(owner, broken, lambda *_: None)
    assert any(failure in (failure_of(seed) or "") for seed in range(5))


@pytest.mark.slow
def test_tasks_at_different_depths_do_not_share_the_slots_of_a_key(monkeypatch):
    plan = make_plan(744923698667, profile="children", level=14).keeping((1, 4))
    assert run_one(plan).failure is None
    monkeypatch.setattr(admission, "at_depth", lambda key, depth: key)
    assert run_one(plan).failure is not None
