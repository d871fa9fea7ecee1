"""A lock passes on only when its script has stopped: `chaos run --workload scripts`.

Each run lasts until its ledger shows what the test needs, however slow the machine is."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from chaos.checkers.result import CheckResult
from chaos.checkers.scripts import check_ledger
from chaos.workloads.scripts import CASES, WAYS, read_ledger
from tests.e2e.test_chaos_run import ChaosRun

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.timeout(480)]
FAULTS = "agent-kill:one,agent-drain:one,failover"
SEED = 144  # its first faults hit different workers, rather than one that is still restarting
WITHIN_S = 300
EARLY_RELEASE = """
import sys

if "agentnode" in sys.orig_argv:
    from agentnode.base.work.activity import Activity

    Activity.busy = lambda *_: []  # the worker takes all interrupted work for stopped
"""


def run_until(
    tmp_path: Path, options: str, is_enough: Callable[[CheckResult], bool], exit_code: int = 0
) -> dict[str, Any]:
    """Interrupt the run at an overlap or once `is_enough`, and return the workload's figures."""
    common = f"--workload scripts --clients 10 --quiet 1:2 --seed {SEED} --duration {WITHIN_S}"
    run = ChaosRun(tmp_path, *common.split(), *options.split())
    deadline, is_reached = time.monotonic() + WITHIN_S, False
    try:
        while not is_reached and run.process.poll() is None and time.monotonic() < deadline:
            time.sleep(0.5)
            for ledger in run.temporary.glob("chaos-scripts-*/ledger"):
                result = check_ledger(read_ledger(ledger.parent))
                is_reached = result.valid is False or is_enough(result)
    finally:
        run.process.send_signal(signal.SIGINT)
        code, printed = run.wait()
    assert code == exit_code, printed
    figures: dict[str, Any] = run.results()["workloads"]["scripts"]
    assert is_reached, figures
    assert run.nothing_is_left()
    return figures


def ways_hit(result: CheckResult, kind: str) -> set[str]:
    return set(result.facts.get(f"hit_by_{kind.replace('-', '_')}", ()))


def faults_hit(result: CheckResult, ways: int) -> bool:
    kinds = ("drain", "worker-kill", "leader-kill")
    return result.valid is True and all(len(ways_hit(result, kind)) >= ways for kind in kinds)


@pytest.mark.parametrize("ways", [2, pytest.param(len(WAYS), marks=pytest.mark.long)])
def test_no_two_scripts_overlap(tmp_path: Path, ways: int) -> None:
    def is_enough(result: CheckResult) -> bool:
        planned = all(way in ways_hit(result, kind) for way, kind in CASES if kind)
        return planned and faults_hit(result, ways)

    figures = run_until(tmp_path, f"--nemesis {FAULTS}", is_enough)
    assert figures["overlaps"] == figures["overlaps_of_frozen_holders"] == 0
    assert figures["stale_tokens_rejected"] == 0


@pytest.mark.parametrize(
    ("others", "ways"),
    [
        pytest.param(" --nodes 1", 0, id="alone"),
        pytest.param(f",{FAULTS}", 1, id="mixed", marks=[pytest.mark.long, pytest.mark.gate]),
    ],
)
def test_the_stale_tokens_of_frozen_workers_are_rejected(
    tmp_path: Path, others: str, ways: int
) -> None:
    def is_enough(result: CheckResult) -> bool:
        return faults_hit(result, ways) and bool(ways_hit(result, "freeze"))

    figures = run_until(tmp_path, f"--hold 6:7 --nemesis agent-zombie:one{others}", is_enough)
    rejected = figures["stale_tokens_rejected"]
    assert 0 < rejected <= figures["overlaps_of_frozen_holders"]
    report = (tmp_path / "out" / "report.html").read_text(encoding="utf-8")
    assert f"stale tokens rejected {rejected}," in report


def test_an_early_release_is_caught(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "sitecustomize.py").write_text(EARLY_RELEASE)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    figures = run_until(tmp_path, "--nemesis none --nodes 1", lambda _: False, exit_code=1)
    assert figures["overlaps"] > 0
    assert "still ran when" in figures["anomalies"][0]
