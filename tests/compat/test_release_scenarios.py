"""The scenarios of the last release leave the same state in this build as they do in the release.

They reach corner cases of the rules that a random load rarely does. Each runs at the feature level
that it names. Only digests are compared, so the wording of a trace may change."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from coord.core.base.build import COMPILED
from tests.support.old_build import LAST_RELEASE, NEW, SCENARIOS, Build

# Each build runs this with its own test support.
SCRIPT = """
import json, pathlib, sys
from coord.core.machine import Machine
from tests.support.core_scenario import CoreScenario
from tests.support.scenario_files import read_scenarios

CoreScenario._check = lambda self, before: None
digests = {}
for path in sorted(pathlib.Path(sys.argv[1]).glob(sys.argv[2])):
    for scenario in read_scenarios(path):
        runner = CoreScenario()
        runner.machine = Machine()  # the release's scenarios start at level 0
        for step in scenario.steps:
            runner.run(step.command)
            digests[f"{path.name}:{step.line}: {step.command}"] = runner.machine.digest()
print(json.dumps(digests))
"""

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def release(releases: dict[str, Build]) -> Build:
    return releases[LAST_RELEASE]


def digests(build: Build, root: Path, files: str = "*.txt", change: str = "") -> dict[str, str]:
    return json.loads(build.run("-c", change + SCRIPT, str(root / SCENARIOS), files))


@pytest.fixture(scope="module")
def expected(release: Build) -> dict[str, str]:
    return digests(release, release.root)


def differing(found: dict[str, str], expected: dict[str, str]) -> list[str]:
    return [step for step, digest in found.items() if digest != expected[step]]


def test_every_step_gives_the_same_state(release: Build, expected: dict[str, str]) -> None:
    found = digests(NEW, release.root)
    assert len(found) == len(expected) > 3_000
    assert differing(found, expected)[:5] == []


@pytest.mark.long
@pytest.mark.skipif(COMPILED, reason="the compiled core cannot be changed from outside")
def test_a_changed_rule_is_noticed(release: Build, expected: dict[str, str]) -> None:
    change = "import coord.core.workflows.lifecycle.guards as rules; rules._REPEATS_LEVEL = 99"
    assert differing(digests(NEW, release.root, "workflows_guards*", change), expected)
