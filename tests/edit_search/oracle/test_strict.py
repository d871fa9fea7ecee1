"""No run is wrong, and none stops unless its code or settings have changed."""

import os
import re
import subprocess
import sys

import pytest

from tests.edit_search.oracle.known_faults import KNOWN_FAULTS
from tests.edit_search.oracle.search import draw, run
from tests.support.old_build import ROOT

# An edit can delete the statement that awaits a call.
pytestmark = pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")


async def assert_no_faults(seeds):
    verdicts = {seed: await run(draw(seed)) for seed in seeds}
    faulty = [seed for seed, verdict in verdicts.items() if verdict.faults]
    assert not faulty, (
        f"{verdicts[faulty[0]]}\n\nThe faulty seeds are {faulty}. "
        "Reduce one with `python -m tests.edit_search.oracle SEED --shrink`."
    )
    completed = [verdict for verdict in verdicts.values() if verdict.ending == "completed"]
    assert len(completed) > len(verdicts) / 2, "the oracle judges only runs that finish"


@pytest.mark.slow
@pytest.mark.parametrize("name", KNOWN_FAULTS)
async def test_strict_rules_avoid_a_fault_of_the_default_rules(name):
    verdict = await run(KNOWN_FAULTS[name][0])
    assert not verdict.faults, str(verdict)


@pytest.mark.slow  # with this mark, the release gate runs the long form too
@pytest.mark.parametrize("size", [15, pytest.param(75, marks=pytest.mark.long)])
async def test_a_sample_has_no_fault(size):
    await assert_no_faults(range(size))


@pytest.mark.long
@pytest.mark.timeout(1_800)
@pytest.mark.parametrize("first", range(0, 10_000, 1_000))
async def test_many_seeds_have_no_fault(first):
    await assert_no_faults(range(first, first + 1_000))


@pytest.mark.long
@pytest.mark.timeout(1_800)
@pytest.mark.parametrize("is_other_first", [False, True])
@pytest.mark.parametrize("other", os.environ.get("OTHER_PYTHON", "").split())
def test_runs_continue_under_another_python(other, is_other_first, tmp_path):
    pythons = (other, sys.executable) if is_other_first else (sys.executable, other)
    phases = ["start", tmp_path / "runs", "300"], ["finish", tmp_path / "runs"]
    for python, phase in zip(pythons, phases, strict=True):
        command = [python, "-m", "tests.edit_search.oracle.other_python", *phase]
        ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
        assert ended.returncode == 0, ended.stdout[-8_000:] + ended.stderr[-4_000:]
    assert int(re.match(r"\d+", ended.stdout)[0]) > 100
