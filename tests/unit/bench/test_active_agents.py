"""The search for the most active agents, its figures and its plot."""

from xml.etree import ElementTree

import pytest

from bench.errors import NotAvailableError
from bench.harness.job import Outcome
from bench.report.delay_plot import delays_svg
from bench.report.results import Results, Sample
from bench.scenarios.concurrency import active_agents as active
from bench.systems.checkout import CheckoutSystem


def figures(p99_ms, **more):
    return {"added_p99_ms": p99_ms, "unfinished": 0, **more}


@pytest.mark.parametrize(
    ("capacity", "most"), [(10, 0), (60, 50), (1_150, 1_100), (1_600, 1_600), (10**9, 12_800)]
)
def test_the_search_approaches_the_capacity_from_below(capacity, most):
    trials = active.search(lambda n: figures(999 if n <= capacity else 1_000, agents=n))
    assert max((one["agents"] for one in trials if active.keeps_up(one)), default=0) == most


@pytest.mark.parametrize(
    ("delays", "best"), [([900], 1), ([3_000, 2_000, 900], 3), ([3_000, 2_000, 2_500], 2)]
)
def test_workers_are_added_while_they_are_needed_and_help(delays, best):
    found = active.with_best_workers(lambda n: figures(delays[n - 1], workers=n), range(1, 9))
    assert found["workers"] == best


@pytest.mark.parametrize(("unfinished", "p99_ms"), [(0, 300), (1, 300), (50, 10_000)])
def test_unfinished_runs_fail_a_trial(unfinished, p99_ms):
    outcome = Outcome(0, 20, 1_000, {"p50_ms": 10_100, "p99_ms": 10_300}, unfinished=unfinished)
    found = active.added_delay(outcome, 10)
    assert (found["added_p50_ms"], found["added_p99_ms"]) == (100, p99_ms)
    assert active.keeps_up(found) == (unfinished == 0)


def test_equal_loads_are_not_shown_as_equal_speeds():
    samples = [
        Sample(active.NAME, label, system, 1, figures(p99_ms, agents=agents))
        for system, most, p99_ms in (("coord", 400, 100), ("other", 100, 20_000))
        for label, agents in ((active.MOST, most), (active.row(200), 200))
    ]
    rows = Results([], {}, samples=samples).rows(active.SCENARIO)
    assert [row.ratio for row in rows if row.system == "other"] == [4, None]


def test_the_plot_has_a_rising_curve_for_each_system():
    samples = [
        Sample(active.NAME, active.row(agents), system, 1, figures(agents, agents=agents))
        for system in ("coord", "<other>")
        for agents in (400, 200)
    ]
    svg = delays_svg(Results([], {}, samples=samples).rows(active.SCENARIO))
    _, curve = ElementTree.fromstring(svg).findall("{*}polyline")
    x1, y1, x2, y2 = map(float, curve.get("points").replace(",", " ").split())
    assert x1 < x2
    assert y1 > y2
    assert delays_svg([]) is None


def test_a_directory_without_the_product_is_not_measured_as_this_version(tmp_path):
    with pytest.raises(NotAvailableError, match="not a checkout"):
        CheckoutSystem(tmp_path).check()


def test_a_caller_that_finishes_nothing_fails_the_trial():
    fast = Outcome(50, 20, 100, {"p50_ms": 10_100, "p99_ms": 10_400})
    slow = Outcome(50, 20, 100, {"p50_ms": 10_300, "p99_ms": 10_800})
    stuck = Outcome(0, 20, 0, {}, unfinished=100)
    assert active.added_delay(active.combined([fast, slow]), 10) == figures(600, added_p50_ms=200)
    assert not active.keeps_up(active.added_delay(active.combined([fast, stuck]), 10))
