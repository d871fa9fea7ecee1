"""A pytest plugin for CI and the release gate: with `--no-skips`, a skipped test fails the run,
unless no installation could have prevented the skip."""

from __future__ import annotations

import pytest

# How the reasons of those skips begin.
UNAVOIDABLE = (
    # The test does not apply to this run.
    "full-length test",
    "this run uses other seeds",
    # It depends on the user's privileges or on the kernel.
    "root reads everything",
    "root bypasses filesystem permissions",
    "network namespaces need root",
    "needs a PID namespace",
    "tracing another process needs root",
    "needs disk images",
    "a small file system cannot be mounted here",
    "this machine has neither netem nor TAP devices",
)


class SkipGuard:
    def __init__(self) -> None:
        self._forbidden: dict[str, str] = {}  # the first test or module for each reason

    def pytest_runtest_logreport(self, report):
        if report.skipped and not hasattr(report, "wasxfail"):
            reason = report.longrepr[2].removeprefix("Skipped: ")
            if not reason.startswith(UNAVOIDABLE):
                self._forbidden.setdefault(reason, report.nodeid)

    pytest_collectreport = pytest_runtest_logreport

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self, session):
        passing = (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED)
        if self._forbidden and session.exitstatus in passing:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter):
        if self._forbidden:
            terminalreporter.section("skips that fail this run", red=True)
            for reason, name in self._forbidden.items():
                terminalreporter.line(f"{name}: {reason}")
            terminalreporter.line(
                "Install what is missing, and add it to .ci/run. If no installation can help, "
                "add the reason to tests/support/suite/skips.py."
            )


def pytest_addoption(parser):
    parser.addoption(
        "--no-skips",
        action="store_true",
        help="fail if a test is skipped because a program or package is missing",
    )


def pytest_configure(config):
    # The workers of xdist send their reports to the main process.
    if config.getoption("--no-skips") and not hasattr(config, "workerinput"):
        config.pluginmanager.register(SkipGuard())
