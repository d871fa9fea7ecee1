"""scripts/check-model passes only if every search is complete and ends as it must."""

from __future__ import annotations

import json
import shutil
from dataclasses import astuple, replace
from pathlib import Path

import pytest

from scripts.lib.check_model import __main__ as cli
from scripts.lib.check_model.searches import (
    COUNTEREXAMPLES,
    LONG,
    PROGRESS,
    RULES,
    SAFETY,
    SHORT,
    Bounds,
    Search,
)
from scripts.lib.check_model.verifier import Verifier

ROOT = Path(__file__).resolve().parents[3]
TINY = Bounds(3, 3, 0, max_term=2, max_changes=0, max_writes=1, max_lost_disks=1)


@pytest.fixture(scope="module")
def verifier(tmp_path_factory):
    if not (shutil.which("spin") and shutil.which("gcc")):
        pytest.skip("needs spin and gcc")
    return Verifier(tmp_path_factory.mktemp("model"), memory_mb=36, optimization=0)


def test_a_missing_spin_is_named(monkeypatch, tmp_path, capsys):
    monkeypatch.setenv("PATH", str(tmp_path))
    assert cli.main(["-o", "json"]) == 2
    output = capsys.readouterr()
    assert "apt-get install spin" in output.err
    assert json.loads(output.out)["passed"] is False


def test_every_counterexample_has_a_control_and_a_scenario():
    assert {search.bounds for search in COUNTEREXAMPLES} <= set(SHORT)
    files = {path.name for path in (ROOT / "tests/scenario/raft").glob("model_*.txt")}
    assert files == {f"model_{rule.replace('-', '_')}.txt" for rule in RULES}


def test_the_page_has_every_rule_and_every_search():
    page = (ROOT / "docs/internals/model.md").read_text(encoding="utf-8")
    for rule in RULES:
        assert f"| `{rule}` |" in page
    for where, searches in (("CI", SHORT), ("Gate", LONG)):
        assert page.count(f"\n| {where} |") == len(searches)
        for bounds in searches:
            cells = [where, bounds.start, *map(str, astuple(bounds)[3:])]
            assert f"| {' | '.join(cells)} |" in page


@pytest.mark.slow
def test_only_a_complete_search_passes(verifier):
    assert verifier.run(Search(TINY)).failure is None
    too_deep = verifier.run(Search(TINY), max_depth=8)
    assert too_deep.failure == "the search is incomplete: max search depth too small"
    too_large = verifier.run(Search(LONG[-1]))
    assert too_large.failure == "the search is incomplete: -DMEMLIM bound"
    assert "the model is faulty" in verifier.run(Search(replace(TINY, max_term=5))).failure


@pytest.mark.slow
@pytest.mark.parametrize(
    ("search", "failure"),
    [
        (Search(TINY, "admission", SAFETY), None),
        (Search(TINY, "hold", PROGRESS), "no counterexample was found"),
        (Search(TINY, "record", ()), "is violated"),
    ],
)
def test_a_search_that_ends_otherwise_fails_the_run(verifier, monkeypatch, capsys, search, failure):
    monkeypatch.setattr(cli, "Verifier", lambda *_, **__: verifier)
    monkeypatch.setattr(cli, "COUNTEREXAMPLES", (search,))
    monkeypatch.setattr(cli, "SHORT", (TINY,))
    assert cli.main(["-o", "json"]) == bool(failure)
    first, control = json.loads(capsys.readouterr().out)["searches"]
    assert first["failure"].endswith(failure) if failure else first["failure"] is None
    lost_disks = [step for step in first["steps"] if step.endswith("loses its disk")]
    assert len(lost_disks) == bool(first["violated"])
    assert (control["failure"], control["violated"]) == (None, None)
