"""The fault, the figures and the targets of the scenario `slow-leader`."""

import pytest

from bench.errors import BenchError, NotAvailableError
from bench.harness.load import closed_loop
from bench.harness.slow_syncs import find_strace, slow_syncs
from bench.report.figures import Figures
from bench.report.report import ALL
from bench.report.results import Results, Sample
from bench.report.targets import judge
from bench.scenarios.degraded import slow_leader


def verdicts(*rounds, error=""):
    samples = [
        Sample(slow_leader.NAME, slow_leader.row(400), "coord", number, figures, error)
        for number, figures in enumerate(rounds)
    ]
    findings = judge(Figures(Results([], {}, samples=samples), ALL))
    return [one.met for one in findings if one.text.startswith("Slow syncs")]


def test_the_first_ten_seconds_of_the_fault_do_not_count():
    found = slow_leader.throughput([100] * 2 + [1] * 10 + [0] + [50] * 9)
    assert found == {"healthy_per_second": 100, "per_second": 45}


async def test_units_are_counted_in_the_second_in_which_they_end(monkeypatch):
    clock = [0.0]
    monkeypatch.setattr("bench.harness.load.now", lambda: clock[-1])
    ends = iter([0.5, 1.2, 1.9, 3.1, 4.0])

    async def operation(_):
        clock.append(next(ends))
        return 2

    assert (await closed_loop(operation, 1, 1, 3, lambda: None)).units_by_second == [4, 0, 2]


def test_a_loss_in_any_round_misses_the_target():
    good = {"of_follower": 0.8, "lost_leases": 0, "lost_locks": 0}
    assert verdicts(good) == [None, True, None, True, True]
    assert verdicts(good | {"of_follower": 0.79}) == [None, False, None, True, True]
    assert verdicts(good, good, good | {"lost_locks": 1}) == [None, True, None, True, False]
    assert verdicts({}, error="the holder failed")[-2:] == [False, False]


def test_a_missing_strace_is_explained(monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(NotAvailableError, match="apt-get install strace"):
        find_strace()


@pytest.mark.parametrize(
    ("script", "message"),
    [
        ("echo Operation not permitted", "permission to use ptrace"),
        ("echo Process attached; exec /bin/sleep 60", "delayed no sync"),
    ],
)
def test_a_fault_that_was_not_injected_fails_the_trial(monkeypatch, tmp_path, script, message):
    fake = tmp_path / "strace"
    fake.write_text(f"#!/bin/sh\n{script}\n")
    fake.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(BenchError, match=message), slow_syncs(0, 100, tmp_path / "log"):
        pass
