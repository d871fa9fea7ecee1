"""The generated cases and the general laws find the known faults of release 0.3.0.

To save time, this runs only the cases of the covering array that contain the faulty pairs."""

import os
import re
import subprocess
import sys

import pytest

from tests.combination.cases import RELEASED_FAULTS
from tests.support.old_build import RELEASES, ROOT, extract, why_missing

CONTROL = "submit+crash"
NEWER_FEATURES = (
    "allowance",
    "approval",
    "batch",
    "cap",
    "debounce",
    "events",
    "inputs",
    "lock",
    "middleware",
    "notebook",
    "priority",
    "requests",
    "workspace",
    "retrying",
    "strict",
    "transaction",
)


@pytest.mark.slow
@pytest.mark.long
def test_the_faults_of_a_release_are_found(tmp_path):
    if why := why_missing(RELEASES["0.3.0"]):
        pytest.skip(why)
    old = extract(RELEASES["0.3.0"], tmp_path)
    selection = ["--only", CONTROL, *RELEASED_FAULTS, "--without", *NEWER_FEATURES]
    ended = subprocess.run(
        [sys.executable, "-m", "tests.combination", *selection],
        env={**os.environ, **old.variables, "PYTHONPATH": f"{old.root}{os.pathsep}{ROOT}"},
        capture_output=True,
        text=True,
        check=False,
    )
    verdicts = re.findall(r"^(\S+): (.*(?:\n  .*)*)", ended.stdout, re.MULTILINE)
    for pair, expected in {**RELEASED_FAULTS, CONTROL: "passed"}.items():
        found = [text for case, text in verdicts if set(pair.split("+")) <= set(case.split("+"))]
        assert expected in "".join(found), f"{pair}\n{ended.stdout}\n{ended.stderr}"
