"""The windows of a long load, their summary, plot and targets."""

import asyncio
from xml.etree import ElementTree

import pytest

from bench.cli import parse
from bench.errors import BenchError
from bench.harness.job import Job
from bench.harness.windows import window_latencies, windowed_loop
from bench.harness.workspace import idle_seconds, stolen_seconds
from bench.report.figures import Figures
from bench.report.report import ALL
from bench.report.results import Results, Sample
from bench.report.steady_plot import PANELS, over_time_svg
from bench.report.targets import judge
from bench.scenarios.concurrency import starved, steady
from bench.scenarios.concurrency.active_agents import keeps_up


def window(minute, **figures):
    usual = {"added_p50_ms": 100, "added_p99_ms": 200, "per_second": 50, "failed": 0}
    costs = {"total_us": 900, "written_per_byte": 3, "memory_mb": 200, "disk_mb": 1}
    costs |= {"steal_percent": 0, "idle_percent": 50}
    return {"agents": 500, "minute": minute, "over_budget": 0, **usual, **costs, **figures}


def reported(operation):
    job = Job("", "", "", rate=1_000, warmup_s=0, duration_s=0.06, window_s=0.02)
    windows = []
    asyncio.run(windowed_loop(operation, job, lambda: None, windows.append))
    return windows


def test_a_run_that_never_finishes_counts_with_its_age():
    assert window_latencies([10.0] * 50, [2.0, 30.0])["p99_ms"] == 30_000
    assert window_latencies([10.0] * 50, [2.0] * 500)["p50_ms"] == 10_000


def test_failed_runs_are_counted_and_a_wrong_result_ends_the_load():
    async def refused(_):
        raise ConnectionError

    async def wrong(_):
        raise BenchError("wrong text")

    windows = reported(refused)
    assert [one["operations"] for one in windows] == [0, 0, 0]
    assert sum(one["failed"] for one in windows) > 0
    with pytest.raises(BenchError, match="wrong text"):
        reported(wrong)


@pytest.mark.parametrize("bad", [{"added_p99_ms": 1_000}, {"failed": 1}, {"over_budget": 1}])
@pytest.mark.parametrize("minute", [3, 20])
def test_one_bad_minute_fails_a_trial(bad, minute):
    windows = [window(number) for number in range(1, 21)]
    assert keeps_up(steady.summary(windows, 20))
    windows[minute - 1] |= bad
    assert not keeps_up(steady.summary(steady.until_behind(windows, 1_000), 20))


def test_one_slow_minute_sets_the_p99_but_not_the_median():
    found = steady.summary([window(1), window(2, added_p50_ms=700, added_p99_ms=900), window(3)], 3)
    assert (found["added_p50_ms"], found["added_p99_ms"]) == (100, 900)


def test_costs_are_those_of_the_second_half():
    windows = [
        window(number, written_per_byte=9 if number > 10 else 2, memory_mb=10 * number)
        for number in range(1, 21)
    ]
    found = steady.summary(windows, 20)
    assert (found["written_per_byte"], found["memory_spread_percent"]) == (9, 25)


def test_the_plot_has_a_curve_for_each_system_in_each_panel():
    samples = [
        Sample(steady.NAME, label, system, 1, figures)
        for system in ("coord", "<other>")
        for label, figures in steady.window_rows([window(1), window(2)]).items()
    ]
    svg = over_time_svg("title", Results([], {}, samples=samples).rows(steady.SCENARIO))
    assert len(ElementTree.fromstring(svg).findall("{*}polyline")) == 2 * len(PANELS)
    assert over_time_svg("title", []) is None


def test_targets_compare_the_delay_under_a_moderate_load():
    delays = {"coord": (100, 300), "restate": (90, 150)}
    samples = [
        Sample(steady.NAME, "100 agents", system, 1, window(1, added_p50_ms=p50, added_p99_ms=p99))
        for system, (p50, p99) in delays.items()
    ]
    findings = judge(Figures(Results([], {}, samples=samples), ALL))
    judged = [(one.measured, one.met) for one in findings if one.met is not None]
    assert judged == [(0.5, False)]


def test_steal_and_idle_time_are_those_of_an_average_core(tmp_path):
    stat = tmp_path / "stat"
    stat.write_text("cpu  1 2 3 400 200 6 7 800 0 0\ncpu0 0\ncpu1 0\nintr 9\n")
    assert stolen_seconds(stat) == 4
    assert idle_seconds(stat) == 3


def test_a_trial_reports_the_idle_time_of_its_busiest_window():
    windows = [window(1), window(2, idle_percent=20), window(3)]
    assert steady.summary(windows, 3)["idle_percent"] == 20


def test_a_long_scenario_has_one_round_unless_more_are_requested():
    assert parse(["--scenario", "steady"]).rounds == 1
    assert parse(["--scenario", "steady", "--rounds", "2"]).rounds == 2
    assert not steady.SCENARIO.points[0].once


def test_long_scenarios_run_only_if_named():
    assert steady.NAME not in parse([]).scenarios
    assert parse(["--scenario", "steady"]).scenarios == (steady.NAME,)


@pytest.mark.parametrize(("late", "recovered_s"), [((), 0), ((3, 5), 180), ((6,), None)])
def test_a_starved_cluster_has_recovered_after_its_last_late_window(late, recovered_s):
    after = [window(one, added_p99_ms=5_000 if one in late else 200) for one in range(3, 7)]
    found = starved.summary(50, [window(1)], [window(2, per_second=10)], after)
    assert (found["kept_percent"], found.get("recovered_s")) == (20, recovered_s)
