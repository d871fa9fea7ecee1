"""A short run of `python -m bench.soak`."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from bench.harness.workspace import ROOT
from bench.soak.__main__ import soak
from bench.soak.activities import PERIODS_S
from coord.localcluster import free_base_port

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


def test_a_short_soak_does_all_its_work_and_leaves_no_lock(tmp_path: Path) -> None:
    problems = soak(ROOT, tmp_path / "soak", 240, free_base_port(3))
    # Memory is still growing, because bounded data takes longer than this to fill.
    assert [one for one in problems if not one.startswith("the memory of")] == []
    last = json.loads((tmp_path / "soak" / "samples.jsonl").read_text().splitlines()[-1])
    assert last["done"].keys() == {activity.__name__ for activity in PERIODS_S}
    assert last["memory_bytes"].keys() >= {"n1", "n2", "n3", "worker1", "worker2", "web", "client"}
