"""A run of the whole suite uses pytest-xdist, with separate workers for each group of tests.

Each worker collects only its own group. With xdist's usual modes, every worker would collect and
import everything, and any mix of tests could run at the same time. `-n 0` turns the groups off."""

from __future__ import annotations

import fcntl
import itertools
import os
import signal
import sys
import time
from collections.abc import Generator, Iterator
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import pytest

from tests.support.suite import ROOT

_VARIABLE = "TEST_GROUP"
_TESTS = ROOT / "tests"
_CLEANUP_S = 60
_own = os.environ.pop(_VARIABLE, None)  # a test may start another pytest


@dataclass(frozen=True)
class Group:
    """The tests that match `patterns`, below `tests/`. They start when the group `after` ends."""

    workers: int
    patterns: str
    after: str = ""
    nice: int = 0


GROUPS = {
    # These inject faults under load, so few other tests run alongside them.
    "clusters": Group(2, "e2e compat"),
    # These do not depend on real time, and use the CPU time that the others leave.
    "computing": Group(
        2,
        "property scenario golden combination edit_search architecture unit/core unit/node/codec"
        " unit/storage/wal unit/workflow unit/chaos/test_broken.py unit/chaos/test_checker*.py"
        " unit/chaos/test_sim_*.py unit/replication/test_engine_*.py"
        " unit/replication/test_filter_*.py",
        nice=10,
    ),
    # No other process imports the agent frameworks.
    "adapters": Group(1, "adapters"),
    "services": Group(3, "ageing integration security web deploy typescript", after="clusters"),
    # The SDK searches the globals of all test modules in its process, so these are kept apart.
    "sdk": Group(1, "unit/agentnode planted", after="adapters"),
    "testing": Group(1, "unit/testing", after="clusters"),
    "units": Group(1, "", after="clusters"),
}
_REST = "units"


@cache
def _claimed() -> dict[Path, str]:
    return {
        path: name
        for name, group in GROUPS.items()
        for pattern in group.patterns.split()
        for path in _TESTS.glob(pattern)
    }


def group_of(path: Path) -> str:
    claimed = _claimed()
    return next((claimed[one] for one in (path, *path.parents) if one in claimed), _REST)


def uses_groups(config: pytest.Config) -> bool:
    """Return whether this is the main process of a run in groups."""
    return any(_VARIABLE in spec for spec in config.getoption("tx", ()))


def is_group_worker() -> bool:
    return _own is not None


@pytest.hookimpl(tryfirst=True)
def pytest_cmdline_main(config: pytest.Config) -> None:
    option = config.option
    if hasattr(config, "workerinput") or not config.pluginmanager.hasplugin("xdist"):
        return
    interactive = option.usepdb or option.trace or option.capture == "no" or option.collectonly
    whole = [Path(argument).absolute() for argument in config.args] in ([_TESTS], [ROOT])
    # These options continue from a failure, which only one of the groups would know.
    resumes = config.getoption("lf", False) or config.getoption("stepwise", False)
    if interactive or resumes or not whole or option.numprocesses is not None or option.tx:
        return
    option.dist, option.loadscopereorder = "loadfile", False  # `durations` orders the files
    option.maxworkerrestart = "0"  # xdist would repeat the test that has crashed its worker
    option.tx = [
        f"{group.workers}*popen//env:{_VARIABLE}={name}"
        + (f"//nice={group.nice}//env:PYTEST_TIMEOUT=900" if group.nice else "")
        for name, group in GROUPS.items()
    ]
    # The workers get the environment that scripts/test sets.
    if not option.long:
        os.environ.setdefault("PYTHONHASHSEED", "0")
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    os.environ.setdefault("PYTHONPYCACHEPREFIX", str(Path(sys.prefix, "bytecode")))


@pytest.hookimpl(wrapper=True)
def pytest_collection(session: pytest.Session) -> Generator[None, object, object]:
    """Let only as many workers collect concurrently as there are CPUs. In a fresh clone, workers
    that import a module at the same time each compile it, whereas later ones find it cached."""
    option = session.config.option
    # No test starts until all workers have collected, and importing the frameworks takes longest.
    is_exempt = _own is None or (_own == "adapters" and (option.all or option.long))
    with nullcontext() if is_exempt else _cpu_slot(Path(option.basetemp).parent):
        return (yield)


@contextmanager
def _cpu_slot(folder: Path) -> Iterator[None]:
    """Hold one of the lock files that the workers of a run share, of which each CPU has one."""
    for number in itertools.cycle(range(os.process_cpu_count() or 1)):
        with (folder / f"collection-{number}.lock").open("w") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                time.sleep(0.02)
                continue
            try:
                yield
            finally:
                fcntl.flock(file, fcntl.LOCK_UN)  # a forked child would keep the lock
            return


def pytest_ignore_collect(collection_path: Path) -> bool | None:
    if _own is None or group_of(collection_path) == _own:
        return None
    below = (path for path, name in _claimed().items() if name == _own)
    return None if any(collection_path in path.parents for path in below) else True


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log):
    if not uses_groups(config):
        return None
    signal.signal(signal.SIGTERM, _interrupt)
    scheduler = GroupScheduling(config, log)
    config.pluginmanager.register(scheduler)
    return scheduler


def _interrupt(*_: object) -> None:
    """Do what Ctrl-C does, so that the workers stop the processes of their tests."""
    import psutil

    for worker in psutil.Process().children():
        worker.send_signal(signal.SIGINT)
    raise KeyboardInterrupt


class GroupScheduling:
    """xdist's `Scheduling` protocol, by one of its `loadfile` schedulers for each group."""

    def __init__(self, config: pytest.Config, log) -> None:
        from xdist.scheduler import LoadFileScheduling

        self._session = config.pluginmanager.getplugin("session")
        self._groups = {name: LoadFileScheduling(config, log) for name in GROUPS}
        self._waiting = set(GROUPS)
        self._counts: dict[str, int] = {}
        self._completed = 0
        for name, scheduler in self._groups.items():
            scheduler.numnodes = GROUPS[name].workers

    @property
    def nodes(self) -> list:
        return [node for one in self._groups.values() for node in one.nodes]

    @property
    def collection_is_completed(self) -> bool:
        return all(one.collection_is_completed for one in self._groups.values())

    @property
    def has_pending(self) -> bool:
        return any(one.has_pending for one in self._groups.values())

    @property
    def tests_finished(self) -> bool:
        return not self._waiting and all(one.tests_finished for one in self._groups.values())

    def add_node(self, node) -> None:
        self._of(node).add_node(node)

    def add_node_collection(self, node, ids, *more) -> None:
        self._of(node).add_node_collection(node, ids, *more)
        self._counts[node.gateway.spec.env[_VARIABLE]] = len(ids)
        self._session.testscollected = sum(self._counts.values())

    def schedule(self) -> None:
        """Start each group that has nothing left to wait for, unless the run is being stopped."""
        for name, group in GROUPS.items():
            if name in self._waiting and (not group.after or self._has_finished(group.after)):
                self._waiting.remove(name)
                scheduler = self._groups[name]
                if scheduler.nodes and not any(one.shutting_down for one in scheduler.nodes):
                    scheduler.schedule()

    def mark_test_complete(self, node, index: int, duration: float = 0) -> None:
        self._of(node).mark_test_complete(node, index, duration)
        self._completed += 1
        self.schedule()

    def remove_node(self, node) -> str | None:
        return self._of(node).remove_node(node)

    def pytest_keyboard_interrupt(self) -> None:
        """Wait for the workers to clean up, which xdist would cut short after five seconds."""
        deadline = time.monotonic() + _CLEANUP_S
        for node in self.nodes:
            with suppress(Exception):  # execnet's errors for a timeout or a dead worker
                node.channel.waitclose(max(0, deadline - time.monotonic()))

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """If a worker dies outside a test, xdist ends the run without counting a failure."""
        is_complete = not self._waiting and self._completed == session.testscollected
        passing = (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED)
        if not is_complete and session.exitstatus in passing:
            session.exitstatus = pytest.ExitCode.INTERNAL_ERROR
            print("\nFAILED: a worker has crashed, so not all tests have run.")

    def _of(self, node):
        return self._groups[node.gateway.spec.env[_VARIABLE]]

    def _has_finished(self, name: str) -> bool:
        return name not in self._waiting and not self._groups[name].has_pending
