"""The handlers of the `strict-steps` scenario run in both modes, and their targets are judged."""

from __future__ import annotations

import pytest

from bench.apps import strict_steps_app
from bench.report.figures import Figures
from bench.report.results import Results, Sample
from bench.report.targets import judge
from bench.scenarios.strict_steps import NAME, ROWS, SCENARIO
from coord.testing import LocalCluster


@pytest.mark.slow
@pytest.mark.parametrize("handler", ROWS.values())
async def test_a_handler_is_measured_in_both_modes(handler, monkeypatch) -> None:
    monkeypatch.setattr(strict_steps_app, "RUNS", 1)
    monkeypatch.setattr(strict_steps_app, "STEPS", 2)
    async with LocalCluster() as cluster:
        figures = await strict_steps_app.measure(cluster.client, "steps", handler, pairs=1)
    assert figures["of_default"] == pytest.approx(figures["strict_us"] / figures["default_us"])


def test_a_slower_strict_step_misses_its_target() -> None:
    ratios = dict(zip(ROWS, (1.2, 1.0, 1.4, 0.5), strict=True))
    samples = [Sample(NAME, row, "coord", 0, {"of_default": one}) for row, one in ratios.items()]
    findings = judge(Figures(Results([], {}, samples=samples), (SCENARIO,)))
    assert [one.met for one in findings if one.met is not None] == [True, True, False, True]
