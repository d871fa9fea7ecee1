"""A pytest plugin that runs a long suite in parts. `--resume FILE` lists each test that passes in
FILE and each that fails in FILE.failed, and runs neither again.

A recorded failure fails every later run that selects its test, so repeating a run cannot hide a
flaky test. The caller uses another FILE once the code has changed."""

from __future__ import annotations

from pathlib import Path

import pytest


def _read(path: Path) -> set[str]:
    return set(path.read_text(encoding="utf-8").splitlines()) if path.exists() else set()


def _append(path: Path, name: str) -> None:
    with path.open("a", encoding="utf-8") as file:
        print(name, file=file)


class Progress:
    def __init__(self, path: Path, records: bool) -> None:
        self._passes, self._failures = path, path.with_name(f"{path.name}.failed")
        self._records = records
        self._passed, self._failed = _read(self._passes), _read(self._failures)
        self._called: set[str] = set()

    def pytest_collection_modifyitems(self, config, items):
        done = self._passed - self._failed
        config.hook.pytest_deselected(items=[one for one in items if one.nodeid in done])
        items[:] = [one for one in items if one.nodeid not in done]

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item):
        if item.nodeid in self._failed:
            pytest.fail(
                f"this test has already failed on the same code (see {self._failures}). "
                "Fix the cause, even if the test passes when repeated.",
                pytrace=False,
            )

    def pytest_runtest_logreport(self, report):
        name = report.nodeid
        if not self._records or name in self._failed:
            return
        if report.failed:
            self._failed.add(name)
            _append(self._failures, name)
        elif report.passed and report.when == "call":
            self._called.add(name)
        elif report.passed and report.when == "teardown" and name in self._called:
            _append(self._passes, name)

    def pytest_sessionfinish(self, session):
        if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and self._passed:
            session.exitstatus = pytest.ExitCode.OK


def pytest_addoption(parser):
    parser.addoption(
        "--resume",
        type=Path,
        metavar="FILE",
        help="record outcomes in this file and in FILE.failed, and run no test a second time",
    )


def pytest_configure(config):
    if path := config.getoption("--resume"):
        # The workers of xdist send their reports to the main process.
        records = not hasattr(config, "workerinput")
        config.pluginmanager.register(Progress(path.absolute(), records))
