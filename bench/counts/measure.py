"""The counted work: three nodes, a worker and a caller, each a real process under `probe`.

Their clocks stand still, so heartbeats, snapshots and the batches for the follower outside the
quorum are left out. Concurrent runs start together, and so their steps share log entries in the
same way every time.
"""

from __future__ import annotations

import json
import os
import re
import signal
import statistics
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import psutil

from bench.harness.bench import ClientProcess, client
from bench.harness.workspace import Child
from bench.state.probes import REPORT, ask_probe
from coord.localcluster import LocalCluster, free_base_port

APP: Final = "bench.apps.counted_app"
STEPS: Final = 10
_PATIENCE_S: Final = 40.0
_LOOK_S: Final = 0.02
_CLIENTS: Final = ("caller", "worker")
_TIMED_ROUNDS: Final = 3
_ROW: Final = re.compile(r"^ *(\d+) (\w+)$", re.MULTILINE)  # of strace's summary
# No election may begin on a busy machine, or while one clock after the other is stopped.
_SETTINGS: Final[dict[str, str | int]] = {"log_level": "warning", "election_timeout_ms": 3_000}


@dataclass(frozen=True, slots=True)
class Work:
    """A sample is `rounds` times `in_flight` operations. A run has ten steps, and a task has none.

    The counts are the medians of `samples` samples, because the order in which the processes
    happen to run changes a few calls now and then.
    """

    label: str
    operation: str
    size: int
    in_flight: int
    rounds: int
    samples: int = 1

    @property
    def roles(self) -> tuple[str, ...]:
        """The roles that take part in the work."""
        worker = ("worker",) if self.operation in {"task", "run"} else ()
        return ("caller", *worker, "leader", "follower")

    @property
    def units(self) -> int:
        """The number of writes, locks, tasks, batches or steps in a sample."""
        return self.in_flight * self.rounds * (STEPS if self.operation == "run" else 1)


WORKS: Final = {
    "write": Work("one write", "write", 100, 1, 32, samples=5),
    "lock": Work("one lock and unlock", "lock", 100, 1, 16, samples=5),
    "task": Work("one task without steps", "task", 100, 1, 8, samples=5),
    "batch": Work("one batch of 32 tasks", "batch", 100, 1, 2, samples=5),
    "step": Work("a step of one run", "run", 100, 1, 4, samples=5),
    "steps": Work("a step of 64 runs", "run", 100, 64, 2),
    "large": Work("a 32 KB step of 64 runs", "run", 32_768, 64, 1),
}


@dataclass(frozen=True, slots=True)
class Counts:
    """What one process did for each unit of work. Of the `totals`, `sleeps` is how often one of
    its threads had to wait and be woken."""

    functions: dict[str, float]
    totals: dict[str, float]

    def figures(self) -> dict[str, float]:
        return {
            "calls": sum(self.functions.values()),
            "entries": self._calls_of("ReplicatedStateMachine.apply"),
            "syncs": self._calls_of("LogWriter.sync"),
            "peer_messages": self._calls_of("Outbox.transmit"),
            "grpc_messages": self._calls_of("._next_batch", "._next_message", "._next_request"),
            "sleeps": self.totals["sleeps"],
        }

    def _calls_of(self, *names: str) -> float:
        return sum(count for name, count in self.functions.items() if name.endswith(names))


class Counted:
    """The running processes. Each one writes its reports to the folder that has its name."""

    def __init__(self, caller: ClientProcess, pids: dict[str, int], directory: Path) -> None:
        self.pids = pids
        self.roles = {name: name for name in _CLIENTS}  # the name of the process in each role
        self._caller = caller
        self._directory = directory
        self._totals: dict[str, dict[str, float]] = {name: {} for name in pids}

    def carry_out(self, work: Work, rounds: int) -> None:
        """Do the work, and return when all processes are idle again."""
        self._caller.send(json.dumps([work.operation, work.size, work.in_flight, rounds]))
        self._caller.expect("done", _PATIENCE_S)
        while not all(_is_idle(pid) for pid in self.pids.values()):
            time.sleep(_LOOK_S)

    def count(self, work: Work) -> dict[str, Counts]:
        """Return the counts of each role."""
        self.carry_out(work, 1)
        self.take(1)
        samples = [self._sample(work) for _ in range(work.samples)]
        return {
            role: Counts(
                _medians([sample[role].functions for sample in samples]),
                _medians([sample[role].totals for sample in samples]),
            )
            for role in self.roles
        }

    def _sample(self, work: Work) -> dict[str, Counts]:
        self.carry_out(work, work.rounds)
        found = self.take(work.units)
        nodes = sorted(found.keys() - _CLIENTS, key=lambda name: found[name].figures()["calls"])
        self.roles.update(leader=nodes[-1], follower=nodes[-2])
        return {role: found[name] for role, name in self.roles.items()}

    def cpu_us(self, work: Work) -> dict[str, float]:
        """Return the CPU time of each role. Call it after `count`."""
        self.take(1, signal.SIGUSR2)
        samples = work.samples * _TIMED_ROUNDS
        self.carry_out(work, work.rounds * samples)
        found = self.take(work.units * samples)
        return {role: found[name].totals["cpu_us"] for role, name in self.roles.items()}

    def system_calls(self, work: Work) -> dict[str, dict[str, float]]:
        """Return the system calls of each role, by name. Call it after `count`."""
        files = {role: self._directory / f"{role}.strace" for role in self.roles}
        with ExitStack() as stack:
            for role, file in files.items():
                stack.enter_context(_traced(self.pids[self.roles[role]], file))
            self.carry_out(work, work.rounds * work.samples)
        units = work.units * work.samples
        return {
            role: {name: int(count) / units for count, name in _ROW.findall(file.read_text())}
            for role, file in files.items()
        }

    def take(self, units: int, what: signal.Signals = signal.SIGUSR1) -> dict[str, Counts]:
        """Return the counts since the last call, by process. The first call stops the clocks."""
        found = {}
        for name, pid in self.pids.items():
            report = ask_probe(pid, self._directory / name, what)
            before, self._totals[name] = self._totals[name], report["totals"]
            found[name] = Counts(
                {function: count / units for function, count in report["calls"].items()},
                {key: (now - before.get(key, 0)) / units for key, now in report["totals"].items()},
            )
        return found


def _medians(samples: Sequence[Mapping[str, float]]) -> dict[str, float]:
    names = sorted({name for sample in samples for name in sample})
    return {name: statistics.median(one.get(name, 0) for one in samples) for name in names}


@contextmanager
def _traced(pid: int, file: Path) -> Iterator[None]:
    argv = ["strace", "-f", "-c", "-U", "calls,name", "-o", str(file), "-p", str(pid)]
    tracer = Child(argv, file.with_suffix(f".{time.monotonic_ns()}"), stop_signal=signal.SIGINT)
    try:
        tracer.wait_until(lambda: "attached" in tracer.last_words(), "attaching")
        yield
    finally:
        tracer.stop()


def _is_idle(pid: int) -> bool:
    threads = psutil.Process(pid).threads()
    with_work = (psutil.STATUS_RUNNING, psutil.STATUS_DISK_SLEEP)
    try:
        return all(psutil.Process(one.id).status() not in with_work for one in threads)
    except psutil.NoSuchProcess:  # a thread has ended, or this system does not show threads
        return True


def _probed(folder: Path, module: str, *arguments: str) -> list[str]:
    folder.mkdir(exist_ok=True)
    probe = Path(__file__).with_name("probe.py")
    return [sys.executable, str(probe), str(folder / REPORT), "-m", module, *arguments]


@contextmanager
def counted(directory: Path, base_port: int | None = None) -> Iterator[Counted]:
    """Run the processes within the context, with their clocks stopped."""
    cluster = LocalCluster(
        directory,
        3,
        base_port or free_base_port(3),
        settings=_SETTINGS,
        node_command=lambda file: _probed(file.parent, "coord.cli", "serve", "--config", str(file)),
    )
    with ExitStack() as stack:
        stack.callback(lambda: cluster.exists and cluster.down(0))
        cluster.up()
        leader = next(one.client_address for one in cluster.status() if one.role == "leader")
        options = ("--slots", "64", "--lease-ttl-ms", "600000", "--log-level", "warning")
        run = "run", f"{APP}:agent", "--no-pin-releases"  # the budgets are those of unpinned runs
        argv = _probed(directory / "worker", "agentnode", *run, *options)
        worker = Child(argv, directory / "worker.log", env={"COORD_ENDPOINTS": leader})
        stack.callback(worker.kill)
        has_lease_keeper = psutil.Process(worker.pid).children
        worker.wait_until(lambda: bool(has_lease_keeper()), "connecting", _PATIENCE_S)
        argv = _probed(directory / "caller", APP, leader)
        caller = stack.enter_context(client(argv, directory / "caller.log"))
        stack.callback(os.kill, caller.pid, signal.SIGKILL)  # without timers, it may never end
        running = Counted(
            caller, {"caller": caller.pid, "worker": worker.pid, **cluster.pids}, directory
        )
        running.carry_out(WORKS["step"], 1)
        running.take(1)
        yield running
