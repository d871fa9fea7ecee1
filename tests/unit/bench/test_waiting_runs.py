"""Real handlers resume the runs that the benchmark imitates and copies."""

import pytest

from bench.harness.bench import Bench, Timing
from bench.scenarios.concurrency import waiting_runs
from bench.systems.coord import CoordSystem
from coord.core.invariants import check_state
from coord.node.recovery.recover import count_missing_values
from coord.node.recovery.stopped import open_stopped


@pytest.mark.slow
def test_copied_runs_are_a_valid_state_and_resume(tmp_path, monkeypatch):
    copy_run, copied = waiting_runs.copy_run, []

    def checked(directory, *args):
        copied.extend(copy_run(directory, *args))
        with open_stopped(directory) as node:
            check_state(node.machine.state)
            assert count_missing_values(node) == 0
        return copied

    monkeypatch.setattr(waiting_runs, "_MOST_REPLICATED", 0)
    monkeypatch.setattr(waiting_runs, "copy_run", checked)
    bench = Bench(tmp_path, Timing(waiting_runs=200, waiting_s=0))
    assert waiting_runs._measure(bench, CoordSystem())  # raises unless each woken run replays
    assert len(copied) == 4
