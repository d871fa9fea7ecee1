"""The check of `python -m bench.counts --check` on real processes, and that it finds a slowdown."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from bench.counts import budgets
from bench.counts.measure import WORKS, counted
from bench.counts.shapes import SHAPES
from bench.harness.workspace import ROOT

pytestmark = [pytest.mark.integration, pytest.mark.slow]

# On SIGURG, a process makes a method slower by as many calls as the file with its id says.
SLOWDOWN = """
import json, os, pkgutil, signal

def wasted():
    pass

def plant(*_):
    with open(os.path.join(os.path.dirname(__file__), f"{os.getpid()}.json")) as file:
        owner, name, calls = json.load(file)
    owner = pkgutil.resolve_name(owner)
    method = getattr(owner, name)

    def slower(*arguments):
        for _ in range(calls - 1):
            wasted()
        return method(*arguments)

    setattr(owner, name, slower)

signal.signal(signal.SIGURG, plant)
"""
# A class, its method, and how often that runs for a task.
IN_NODES = ("coord.node.runtime.state_machine:ReplicatedStateMachine", "apply", 2)
IN_CLIENTS = ("coord.client.tasks.batching:Batcher", "_deliver", 1)


@pytest.mark.timeout(300)
def test_the_budgets_are_met_and_catch_a_slowdown_of_five_percent(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One test, because starting the processes is a third of its cost."""
    committed = budgets.load(budgets.FOLDER)
    if mismatch := committed.mismatch():
        pytest.skip(mismatch)  # which fails CI
    hooks = tmp_path / "hooks"
    hooks.mkdir()
    (hooks / "sitecustomize.py").write_text(SLOWDOWN)
    monkeypatch.setenv("PYTHONPATH", str(hooks), prepend=os.pathsep)

    with counted(tmp_path) as running:
        measured = budgets.measure(running)
        findings = committed.compare(measured)
        if any(one.verdict == "over" for one in findings):
            pytest.fail(budgets.describe(findings), pytrace=False)

        role_of = {name: role for role, name in running.roles.items()}
        for name, pid in running.pids.items():
            role = role_of.get(name, "follower")
            *method, times = IN_CLIENTS if role in {"caller", "worker"} else IN_NODES
            calls = round(sum(measured["task", role].values()) * 0.05 / times)
            (hooks / f"{pid}.json").write_text(json.dumps([*method, calls]))
            os.kill(pid, signal.SIGURG)
        slower = budgets.measure(running, ["task"])
        leader = running.count(WORKS["write"])["leader"].figures()

    # Budgets with slack are allowed, so the slowdown is compared with this run.
    findings = budgets.Budgets(budgets.PYTHON, {}).updated(measured, "").compare(slower)
    assert {one.role: (one.verdict, one.grown[0].function) for one in findings} == dict.fromkeys(
        WORKS["task"].roles, ("over", "sitecustomize:wasted")
    )
    assert [one.change_percent for one in findings] == [pytest.approx(5, abs=2)] * 4
    assert (leader["entries"], leader["syncs"], leader["grpc_messages"]) == (1, 1, 1)


@pytest.mark.parametrize(
    ("planted", "verdict"),
    [("", 0), ("import agentnode.base.live_waits as w; w.MAX_RUNS = 0", 1)],
    ids=["as it is", "replaying at every wait"],
)
def test_the_budgets_of_long_runs(planted: str, verdict: int) -> None:
    if mismatch := budgets.load(budgets.FOLDER).mismatch():
        pytest.skip(mismatch)  # which fails CI
    works = ["sleep"] if planted else list(SHAPES)
    program = f"{planted}\nimport runpy; runpy.run_module('bench.counts', run_name='__main__')"
    argv = [sys.executable, "-c", program, "--check", *works]
    done = subprocess.run(argv, cwd=ROOT, capture_output=True, text=True, check=False)
    assert (done.returncode, "OVER BUDGET" in done.stdout) == (verdict, bool(verdict)), done
