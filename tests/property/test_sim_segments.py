"""A simulated cluster with the real segment store: it survives, and planted bugs are caught."""

from __future__ import annotations

from dataclasses import replace

import pytest

from chaos.sim.plan import make_plan
from chaos.sim.runner import run_one
from tests.support.segment_bugs import PLANTED
from tests.support.sim import run_seed, told

# By bug: the seed that showed it last.
SEEDS = {
    "records are not synced": 0,
    "entries are not synced": 0,
    "new names are not synced": 0,
    "a segment goes too early": 0,
}


@pytest.mark.long
@pytest.mark.parametrize("bug", SEEDS)
def test_a_planted_bug_is_caught(bug: str, monkeypatch: pytest.MonkeyPatch) -> None:
    PLANTED[bug][0](monkeypatch)
    for seed in range(SEEDS[bug], SEEDS[bug] + 20):
        report = run_one(replace(make_plan(seed, profile="segments"), calm_s=4.0))
        if "lacks a value" in (report.failure or ""):
            print(f"found with seed {seed}")
            return
    pytest.fail("not found")


@pytest.mark.long
@pytest.mark.parametrize("seed", range(40))
def test_no_value_is_lost_or_misread(seed: int) -> None:
    report = run_seed(seed, profile="segments")
    assert report.failure is None, told(report)
