"""A year of backups, with every trouble at once: see `tests.support.backup_year`."""

from __future__ import annotations

import importlib
from collections import Counter
from functools import cache
from pathlib import Path
from types import CodeType

import pytest

from scripts.lib.mutate.mutant import Mutant
from scripts.lib.mutate.mutants.backup_year import MUTANTS
from tests.support.backup_year.world import BrokenRuleError
from tests.support.backup_year.year import live_a_year

pytestmark = pytest.mark.slow
ROOT = Path(__file__).resolve().parents[2]
SEEDS = range(4)
SITUATIONS = [
    "a cluster reports a fork",
    "a cluster reports a move",
    "a copy starts",
    "a copy starts after all its files were pruned",
    "a disk is over a hundred elections old",
    "a leader crashes between two requests to the store",
    "a leader hands over because of its clock",
    "a leader reports an unlisted file",
    "a leader without the destination hands over",
    "a leader without the key hands over",
    "a lock refuses a deletion",
    "a new leader is replaced within seconds",
    "a replaced cluster starts again",
    "a restore among files with wrong dates",
    "a restore asks for another key",
    "a restore gives a past moment",
    "a restore prefers a successor",
    "a restore refuses a fork, and each history can be chosen",
    "a restored cluster runs alongside production",
    "all clocks are ahead",
    "all clocks are behind",
    "all nodes lack the key",
    "an empty cluster of the same name starts",
    "an operator confirms a move",
    "failover: partition",
    "failover: power cut",
    "old files are gone",
    "one node moves",
    "production is rolled back to the copy",
    "production starts again after a drill on its disks",
    "the cluster is upgraded",
    "the store is down",
    "the store is slow",
    "the store refuses a request's time",
    "the store refuses old credentials",
    "the store's reply is lost",
]
PLANTED_IN_CI = (
    "copy-takes-over-the-backups",
    "drill-succeeds-production",
    "fork-raises-no-alarm",
    "leader-without-the-key-stores-backups",
    "possible-copy-goes-unnoticed",
    "unlisted-backup-raises-no-alarm",
    "rotated-credentials-stop-the-backups",
)


@cache
def reached_in(seed: int) -> Counter[str]:
    return live_a_year(seed).reached


@pytest.mark.parametrize("seed", SEEDS)
def test_a_year_of_backups(seed):
    assert reached_in(seed)["a restore gives the latest state"] >= 12


def test_the_years_reach_the_rare_situations():
    reached = sum(map(reached_in, SEEDS), Counter())
    assert [one for one in SITUATIONS if not reached[one]] == []


@pytest.mark.long
@pytest.mark.parametrize("seed", range(SEEDS.stop, 100))
def test_more_years(seed):
    live_a_year(seed)


def test_a_seed_always_has_the_same_history():
    first, second = [], []
    live_a_year(0, days=20, diary=first)
    live_a_year(0, days=20, diary=second)
    assert first == second != []


def plant(mutant: Mutant, monkeypatch: pytest.MonkeyPatch) -> None:
    """Give the function that a mutant changes its faulty code."""

    def parts(code: CodeType) -> list[CodeType]:
        found = [one for one in code.co_consts if isinstance(one, CodeType)]
        return [one for one in found if one.co_name != "__annotate__"]  # it changes with its owner

    def replace(owner: object, sound: CodeType, faulty: CodeType) -> None:
        (new,) = (b for a, b in zip(parts(sound), parts(faulty), strict=True) if a != b)
        target = getattr(owner, new.co_name)
        if isinstance(target, type):
            replace(target, parts(sound)[parts(faulty).index(new)], new)
        else:
            monkeypatch.setattr(target, "__code__", new)

    module = importlib.import_module(mutant.path.removesuffix(".py").replace("/", "."))
    source = (ROOT / mutant.path).read_text(encoding="utf-8")
    replace(module, *[compile(one, mutant.path, "exec") for one in (source, mutant.check(ROOT))])


@pytest.mark.parametrize(
    "mutant",
    [
        pytest.param(one, id=one.name, marks=() if one.name in PLANTED_IN_CI else pytest.mark.long)
        for one in MUTANTS
    ],
)
def test_a_planted_bug_is_caught(mutant, monkeypatch):
    plant(mutant, monkeypatch)
    with pytest.raises(BrokenRuleError):
        list(map(live_a_year, SEEDS))
