"""The recorded cost of each test file, in `tests/durations.txt`.

A run in groups starts the longest files first, so that a group's workers finish together. It ends
with the time of each group, and names the files that have become slower. These are hints: time
never fails a run. `--all --record-durations` rewrites the record."""

from __future__ import annotations

import os
import time
from collections import defaultdict
from dataclasses import dataclass
from functools import cache

import pytest

from tests.support.suite import ROOT
from tests.support.suite.groups import GROUPS, group_of, is_group_worker, uses_groups
from tests.support.suite.selection import includes_slow, is_filtered, is_slow

RECORD = ROOT / "tests/durations.txt"
_HEADER = """\
# Seconds for each test file: wall time, CPU time with child processes, and CPU time of its quick
# tests. Files under half a second are left out. Rewrite with: scripts/test --all --record-durations
"""
_SHORTEST_S = 0.5
_GROWTH, _GROWTH_S = 1.5, 3.0  # a file is named if it has grown by both


@dataclass
class Cost:
    wall_s: float = 0.0
    cpu_s: float = 0.0
    quick_cpu_s: float = 0.0


@cache
def recorded() -> dict[str, Cost]:
    rows = (line.split() for line in RECORD.read_text(encoding="utf-8").splitlines())
    return {row[3]: Cost(*map(float, row[:3])) for row in rows if row and row[0] != "#"}


def grown(before: dict[str, float], now: dict[str, float]) -> dict[str, float]:
    """Return the expected time of each file that took much longer, on a machine of this speed."""
    known = [name for name in now if before.get(name)]
    ratios = sorted(now[name] / before[name] for name in known if before[name] >= _SHORTEST_S)
    speed = ratios[len(ratios) // 2] if ratios else 1.0
    expected = {name: before.get(name, 0.0) * speed for name in now}
    return {name: s for name, s in expected.items() if now[name] > max(s * _GROWTH, s + _GROWTH_S)}


def _cpu_s() -> float:
    return time.process_time() + sum(os.times()[2:4])  # with the children that have been reaped


class Meter:
    """Adds each test's CPU time to its last report, in a worker."""

    _began = 0.0
    _ended: float | None = None

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items):
        costs = recorded()
        items.sort(key=lambda item: -costs.get(item.nodeid.partition("::")[0], Cost()).wall_s)

    def pytest_runtest_logstart(self):
        self._began = _cpu_s()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_teardown(self, nextitem):
        if nextitem is None:  # the last test would be charged for the session's shared clusters
            self._ended = _cpu_s()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item):
        report = yield
        if report.when == "teardown":
            report.cpu_s = (self._ended or _cpu_s()) - self._began
            report.is_quick = not is_slow(item)
        return report


class Summary:
    """Adds up the reports, in the main process."""

    def __init__(self) -> None:
        self._files: dict[str, Cost] = defaultdict(Cost)
        self._spans: dict[str, tuple[float, float]] = {}

    def pytest_runtest_logreport(self, report):
        name = report.nodeid.partition("::")[0]
        cost = self._files[name]
        cost.wall_s += report.duration
        if hasattr(report, "cpu_s"):
            cost.cpu_s += report.cpu_s
            cost.quick_cpu_s += report.cpu_s * report.is_quick
            self._spans[name] = self._spans.get(name, (report.start,))[0], report.stop

    def pytest_terminal_summary(self, terminalreporter, config):
        terminalreporter.section("times")
        for group in GROUPS:
            if names := [one for one in self._spans if group_of(ROOT / one) == group]:
                starts, stops = zip(*(self._spans[one] for one in names), strict=True)
                cpu_s = sum(self._files[one].cpu_s for one in names)
                wall_s = max(stops) - min(starts)
                terminalreporter.line(f"{group:10} {wall_s:5.0f} s, {cpu_s:5.0f} s of CPU time")
        if config.option.long:
            return
        figure = "cpu_s" if includes_slow(config) else "quick_cpu_s"
        before, now = (
            {name: getattr(cost, figure) for name, cost in costs.items()}
            for costs in (recorded(), self._files)
        )
        for name, expected_s in sorted(grown(before, now).items()):
            terminalreporter.line(
                f"slower than recorded: {name} took {now[name]:.0f} s of CPU time, "
                f"not {expected_s:.0f} s",
                yellow=True,
            )

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self, session):
        if session.config.option.record_durations and session.exitstatus == pytest.ExitCode.OK:
            rows = (
                f"{one.wall_s:5.1f} {one.cpu_s:5.1f} {one.quick_cpu_s:4.1f} {name}\n"
                for name, one in sorted(self._files.items())
                if one.wall_s >= _SHORTEST_S
            )
            RECORD.write_text(_HEADER + "".join(rows), encoding="utf-8")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--record-durations",
        action="store_true",
        help="with --all, rewrite tests/durations.txt if the run passes",
    )


def pytest_configure(config: pytest.Config) -> None:
    option = config.option
    if is_group_worker():
        config.pluginmanager.register(Meter())
    elif uses_groups(config):
        recorded()  # before this run rewrites it
        config.pluginmanager.register(Summary())
    whole = option.all and option.changed is None and not (option.long or is_filtered(config))
    if option.record_durations and not (whole and (uses_groups(config) or is_group_worker())):
        raise pytest.UsageError("--record-durations needs --all, and no other choice of tests")
