"""The time of `agentnode check`, compared with the time that its runs took."""

from __future__ import annotations

import sys
import time
from collections.abc import Mapping
from contextlib import ExitStack

from bench.apps.agent_work import QUEUE
from bench.errors import BenchError
from bench.harness.bench import Bench, Metrics
from bench.harness.workspace import ROOT, Child
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System
from coord.client import TaskSpec
from coord.client.sync import Client

NAME = "deploy-check"
_PATIENCE_S = 600.0


def row(runs: int) -> str:
    return f"{runs:,} runs of ten steps"


def _measure(bench: Bench, system: System) -> Mapping[str, Metrics]:
    runs, folder = bench.timing.checked_runs, bench.new_directory(NAME)
    with bench.fresh(system.another()) as own, ExitStack() as stack:
        endpoints = own.connect()["endpoints"]
        client = stack.enter_context(Client(endpoints, timeout_ms=60_000))

        def start(command: str, *options: str) -> Child:
            argv = [sys.executable, "-m", "agentnode", command, "bench.apps.checked_app", *options]
            env = {"COORD_ENDPOINTS": endpoints, "PYTHONPATH": str(ROOT)}
            child = Child(argv, folder / f"{command}.log", env=env)
            stack.callback(child.stop)
            return child

        specs = [TaskSpec(QUEUE, b"%d" % run, type="waiting_run") for run in range(runs)]
        client.tasks.submit_many(specs)
        began_s = time.monotonic()
        worker = start("run", "--slots", "500")
        worker.wait_until(
            lambda: client.queues.get(QUEUE).suspended == runs, "running", _PATIENCE_S
        )
        run_s = time.monotonic() - began_s
        worker.stop()
        began_s = time.monotonic()
        check = start("check")
        if check.wait(_PATIENCE_S) or f"{runs} would continue" not in check.last_words():
            raise BenchError(f"the check did not pass every run:\n{check.last_words()}")
        check_s = time.monotonic() - began_s
    return {row(runs): {"check_s": check_s, "run_s": run_s, "of_running": check_s / run_s}}


SCENARIO = Scenario(
    NAME,
    "Time to preview a deploy",
    "check_s",
    "s",
    ("run_s", "of_running"),
    (Point(NAME, _measure, frozenset({"agent_run"}), own=True, only=frozenset({"coord"})),),
    higher_is_better=False,
)
