"""The simulator's checks of parents and children catch planted bugs."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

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


def test_tasks_at_different_depths_do_not_share_the_slots_of_a_key(monkeypatch):
    needs = SimpleNamespace(demands=SimpleNamespace(limits=[("model", 1)]))
    deeper = {admission.DEPTH_LABEL + "model": "1"}
    tasks = [
        SimpleNamespace(queue=("", "q"), needs=needs, labels={"tenant": "a"} | depth)
        for depth in ({}, {}, deeper)
    ]
    monkeypatch.setattr(admission, "_running", lambda state: tasks)
    used = admission._used_of_keys(None, {("", "model"): "tenant"})
    assert sorted(used.values()) == [1, 2]
