"""`scripts/example NAME` is all that it takes to run an example, and nothing stays behind.

tests/integration/test_examples.py checks the logic of every example on a cluster in memory."""

from __future__ import annotations

import os
import re
import subprocess
from pathlib import Path

import pytest

SCRIPT = Path(__file__).resolve().parents[2] / "scripts" / "example"

pytestmark = pytest.mark.integration


def run(tmp_path: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    environment = {k: v for k, v in os.environ.items() if not k.startswith("COORD_")}
    return subprocess.run(
        [str(SCRIPT), *arguments],
        env={**environment, "TMPDIR": str(tmp_path)},
        capture_output=True,
        text=True,
        timeout=220,
        check=False,
    )


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (["coding-agents"], "merged 3 of 3 jobs"),
        (["evaluation"], "twice"),
        (["fixer"], "the tests of the delivered copy: exit code 0"),
        (["training"], "the weights are equal"),
        (["parameter_server"], "updates by shard [25, 25, 25, 25]"),
        (["recommender"], "rolled out to 10%, 50%, 100%"),
        (["saga"], "Sorry, Bob"),
        (["handover"], "This is billing"),
        (["try_confirm_cancel"], "confirmed room"),
        (["multi_cluster", "50"], "ledger: 750 actions, 0 missing, 0 duplicate"),
        (["placement"], "train    ran on gpu-machine"),
        (["planner"], "the definition's max_repeats guard allows at most 3"),
    ],
    ids=lambda value: value[0] if isinstance(value, list) else "",
)
@pytest.mark.long
def test_an_example_runs(tmp_path: Path, arguments: list[str], words: str) -> None:
    """tests/integration/test_examples.py runs the same programs in memory."""
    done = run(tmp_path, *arguments)
    assert done.returncode == 0, done.stdout + done.stderr
    assert words in done.stdout
    assert os.listdir(tmp_path) == []


@pytest.mark.long
def test_customers_lose_nothing_while_machines_are_killed(tmp_path: Path) -> None:
    """How fast they are served depends on the machine, so only the example judges that."""
    done = run(tmp_path, "support", "60")
    ledgers = r"refunds +([1-9]\d*) paid, 0 wrong or missing\ndatabase +\1 rows, 0 wrong or missing"
    assert re.search(ledgers, done.stdout), done.stdout + done.stderr
    assert re.search(r"other kills +leaders: [1-9]", done.stdout)
    assert "\nerror " not in done.stdout
    assert os.listdir(tmp_path) == []


@pytest.mark.slow
def test_without_a_name_the_examples_are_listed(tmp_path: Path) -> None:
    done = run(tmp_path)
    assert done.returncode == 2
    assert "\n  planner " in done.stderr
