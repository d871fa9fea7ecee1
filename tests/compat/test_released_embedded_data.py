"""This build resumes the scripts that were killed on an embedded store: see
`in_flight_embedded.py`."""

from __future__ import annotations

import json
from itertools import product
from pathlib import Path

import pytest

from tests.compat.in_flight_embedded import CALLS, RULES, run_script, wait_for_exit_of_node
from tests.compat.test_released_data import unpack
from tests.support.old_build import NEW

IN_CI = {("default", "workflow"), ("strict", "unnamed")}


@pytest.mark.parametrize(
    ("rules", "call"),
    [
        pytest.param(*one, marks=pytest.mark.slow if one in IN_CI else pytest.mark.long)
        for one in product(RULES, CALLS)
    ],
)
def test_the_same_call_resumes_its_run(tmp_path: Path, rules: str, call: str) -> None:
    unpack("0.9.0", tmp_path, "embedded")
    before = (tmp_path / "ledger").read_text()
    ended = run_script(NEW, tmp_path, rules, call)
    wait_for_exit_of_node(tmp_path)
    assert ended.returncode == 0, ended.stderr
    item = "price of tea" if call == "workflow" else "tea"
    assert json.loads(ended.stdout) == [item, "quote", "price of jam", "debit", "receipt"]
    assert (tmp_path / "ledger").read_text() == f"{before}{rules} {call} receipt\n"
