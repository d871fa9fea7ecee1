"""Semaphores and elections hold in simulated clusters, and the simulator catches planted bugs."""

from __future__ import annotations

from dataclasses import replace

import pytest

from chaos.sim.plan import make_plan
from chaos.sim.runner import run_one
from coord.core import fences
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.locks import commands, invariants
from coord.core.locks.state import kind_of
from coord.core.locks.transitions import fits


def failure_of(seed):
    return run_one(replace(make_plan(seed, profile="grants"), level=HIGHEST_LEVEL)).failure


@pytest.mark.slow
def test_a_semaphore_that_grants_too_much_is_caught(monkeypatch):
    def generous(ctx, tables, contender):
        return kind_of(contender.lock) == "semaphore" or fits(ctx, tables, contender)

    monkeypatch.setattr(commands, "fits", generous)
    monkeypatch.setattr(invariants, "_check_shares", lambda state: None)  # the history must show it
    assert "but the limit is 3" in failure_of(0)


@pytest.mark.slow
def test_a_write_of_a_deposed_leader_is_caught(monkeypatch):
    holds = fences._holds
    monkeypatch.setattr(fences, "_holds", lambda *a: a[2].name == "election" or holds(*a))
    assert "wrote after its successor" in failure_of(1)


@pytest.mark.parametrize(
    "seed",
    [pytest.param(one, marks=pytest.mark.long if one else pytest.mark.slow) for one in range(50)],
)
def test_grants_hold_through_faults(seed):
    assert failure_of(seed) is None
