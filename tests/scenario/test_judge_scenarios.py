"""The files in tests/scenario/judge: events of a strict replay, and the verdicts that they get.

`pytest tests/scenario --rewrite` updates the traces. tests/support/judge_scenario.py describes the
commands."""

from pathlib import Path

import pytest

from tests.support.judge_scenario import JudgeScenario
from tests.support.scenario_files import check, read_scenarios, rewrite

FILES = sorted((Path(__file__).parent / "judge").glob("*.txt"))
SCENARIOS = [scenario for path in FILES for scenario in read_scenarios(path)]


@pytest.fixture(scope="session", autouse=True)
def _rewritten(request):
    if request.config.getoption("--rewrite"):
        for path in FILES:
            rewrite(path, lambda: JudgeScenario().run)


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda one: f"{one.path.stem}: {one.title}")
def test_scenario(scenario, request):
    if request.config.getoption("--rewrite"):
        pytest.skip("rewritten; run again without --rewrite")
    check(scenario, JudgeScenario().run)
