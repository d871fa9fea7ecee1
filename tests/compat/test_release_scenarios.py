"""The scenarios of a release leave the same state in this build as they did in the release.

They reach corner cases of the rules that a random load rarely does. Each runs at the feature level
that it names. Only digests are compared, so the wording of a trace may change. The files come from
git, and `core_recorder.py` recorded the digests."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.compat.core_recorder import Digests, run_scenarios, unpack
from tests.support.old_build import (
    LAST_RELEASE,
    NEW,
    RELEASES,
    SCENARIOS,
    Build,
    extract,
    why_missing,
)
from tests.support.scenario_files import read_scenarios

WITH_SCENARIOS = [*RELEASES][1:]

pytestmark = pytest.mark.slow


@pytest.fixture
def tree(release: str, tmp_path: Path) -> Build:
    if why := why_missing(RELEASES[release]):
        pytest.skip(why)
    return extract(RELEASES[release], tmp_path / "tree")


@pytest.fixture
def expected(release: str, tmp_path: Path) -> Digests:
    return json.loads((unpack(release, tmp_path / "recorded") / "scenarios.json").read_text())


def differing(found: Digests, expected: Digests, tree: Build) -> list[str]:
    """Return the steps after which the state is not the recorded one."""
    differ = []
    for file, digests in found.items():
        steps = [step for one in read_scenarios(tree.root / SCENARIOS / file) for step in one.steps]
        differ += [
            f"{file}:{step.line}: {step.command}"
            for step, now, then in zip(steps, digests, expected[file], strict=True)
            if now != then
        ]
    return differ


@pytest.mark.parametrize(
    "release",
    [pytest.param(one, marks=[pytest.mark.long] * (one != LAST_RELEASE)) for one in WITH_SCENARIOS],
)
def test_every_step_gives_the_same_state(tree: Build, expected: Digests) -> None:
    found = run_scenarios(NEW, tree)
    assert list(found) == list(expected)
    assert sum(map(len, found.values())) > 3_000
    assert differing(found, expected, tree)[:5] == []


@pytest.mark.long
@pytest.mark.parametrize("release", WITH_SCENARIOS)
def test_a_changed_rule_is_noticed(tree: Build, expected: Digests) -> None:
    change = (
        "import coord.core.workflows.lifecycle.guards as rules; rules.PLANNER_REPEATS_LEVEL = 99"
    )
    assert differing(run_scenarios(NEW, tree, "workflows_guards*", change), expected, tree)


@pytest.mark.long
@pytest.mark.parametrize("release", [LAST_RELEASE])
def test_the_last_release_gives_its_recorded_digests(old: Build, expected: Digests) -> None:
    assert run_scenarios(old, old) == expected
