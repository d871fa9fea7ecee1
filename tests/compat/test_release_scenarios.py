"""The scenarios of a release leave the same state in this build as they do in the release.

They reach corner cases of the rules that a random load rarely does. Each runs at the feature level
that it names. Only digests are compared, so the wording of a trace may change."""

from __future__ import annotations

import json

import pytest

from tests.support.old_build import NEW, RELEASES, SCENARIOS, Build

# Each build runs this with its own test support.
SCRIPT = """
import json, pathlib, sys
from coord.core.machine import Machine
from tests.support.core_scenario import CoreScenario
from tests.support.scenario_files import read_scenarios

CoreScenario._check = lambda self, before: None
level = int(sys.argv[3])
if level >= 8:  # scenarios start at the highest level of their release; those of 0.2.0 at level 0
    from tests.support.core_machine import LIMITS, new_machine
    new_machine.__defaults__ = (LIMITS, level)
digests = {}
for path in sorted(pathlib.Path(sys.argv[1]).glob(sys.argv[2])):
    for scenario in read_scenarios(path):
        runner = CoreScenario()
        if level < 8:
            runner.machine = Machine()
        for step in scenario.steps:
            runner.run(step.command)
            digests[f"{path.name}:{step.line}: {step.command}"] = runner.machine.digest()
print(json.dumps(digests))
"""

pytestmark = pytest.mark.slow


@pytest.fixture(
    scope="module",
    params=[
        *(
            pytest.param(one, marks=pytest.mark.long)
            for one in ("0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0")
        ),
        "0.8.0",
    ],
)
def release(request: pytest.FixtureRequest, releases: dict[str, Build]) -> Build:
    return releases[RELEASES[request.param]]


def digests(build: Build, of: Build, files: str = "*.txt", change: str = "") -> dict[str, str]:
    return json.loads(
        build.run("-c", change + SCRIPT, str(of.root / SCENARIOS), files, str(of.level))
    )


@pytest.fixture(scope="module")
def expected(release: Build) -> dict[str, str]:
    return digests(release, release)


def differing(found: dict[str, str], expected: dict[str, str]) -> list[str]:
    return [step for step, digest in found.items() if digest != expected[step]]


def test_every_step_gives_the_same_state(release: Build, expected: dict[str, str]) -> None:
    found = digests(NEW, release)
    assert len(found) == len(expected) > 3_000
    assert differing(found, expected)[:5] == []


@pytest.mark.long
def test_a_changed_rule_is_noticed(release: Build, expected: dict[str, str]) -> None:
    change = (
        "import coord.core.workflows.lifecycle.guards as rules; rules.PLANNER_REPEATS_LEVEL = 99"
    )
    assert differing(digests(NEW, release, "workflows_guards*", change), expected)
