"""The runner for many seeds, on several processes, and the account of their results."""

from __future__ import annotations

import gc
import logging
import multiprocessing
import signal
import time
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from multiprocessing.pool import AsyncResult
from typing import Any

import structlog

from chaos.sim.plan import HARDENED, RAFT, SimPlan
from chaos.sim.promises import combined_digest
from chaos.sim.raft.world import RaftWorld
from chaos.sim.rare_states import RareState
from chaos.sim.world import SimResult, World

_PLANS_PER_JOB = 16  # queued, so that one slow seed does not leave the other processes idle


@dataclass(frozen=True, slots=True)
class SeedReport:
    """The result of a run in the account. `digest` is the SHA-256 of its history."""

    plan: SimPlan
    failure: str | None
    digest: str
    simulated_s: float
    operations: int
    acknowledged: int
    messages: int
    restores: int
    witnesses: tuple[str, ...] = ()
    states: frozenset[RareState] = frozenset()


@dataclass(slots=True)
class Account:
    """The totals of all runs of one call. Only failing runs are kept, since a search may last for
    days."""

    failures: list[SeedReport] = field(default_factory=list)
    digests: list[str] = field(default_factory=list)
    counts: Counter[str] = field(default_factory=Counter)
    states: Counter[RareState] = field(default_factory=Counter)  # the runs that reached each
    simulated_s: float = 0.0
    began: float = field(default_factory=time.monotonic)

    @property
    def seconds(self) -> float:
        """The real time so far."""
        return time.monotonic() - self.began

    def add(self, report: SeedReport) -> None:
        """Count a run. Runs must be added in the order of their seeds."""
        if report.failure is not None:
            self.failures.append(report)
        self.digests.append(report.digest)
        self.states.update(report.states)
        self.simulated_s += report.simulated_s
        self.counts.update(
            operations=report.operations,
            acknowledged=report.acknowledged,
            faults=len(report.plan.faults),
            messages=report.messages,
            snapshots_restored=report.restores,
        )

    def to_json(self) -> dict[str, Any]:
        """Return the account for `--json`. Only `seconds` and `simulated_per_second` depend on the
        machine."""
        simulated_s = self.simulated_s
        failing = [
            {
                "seed": report.plan.seed,
                "profile": report.plan.profile,
                "failure": report.failure,
                "defects": list(report.witnesses),
                "replay": report.plan.replay(),
            }
            for report in self.failures
        ]
        return {
            "valid": not failing,
            "seeds": len(self.digests),
            "failing": failing,
            "simulated_s": round(simulated_s, 3),
            **self.counts,
            "states_reached": {
                one.value: self.states[one] for one in RareState if self.states[one]
            },
            "states_not_reached": [one.value for one in RareState if not self.states[one]],
            "history_sha256": combined_digest(self.digests),
            "seconds": round(self.seconds, 1),
            "simulated_per_second": round(simulated_s / self.seconds, 1) if self.seconds else None,
        }


def simulate(plan: SimPlan) -> SimResult:
    """Run a plan."""
    if plan.profile == RAFT:
        with _collected_afterwards(generation=0):  # these runs are too short for a full collection
            return RaftWorld(plan).run()
    with _collected_afterwards():
        if plan.engine == HARDENED:
            return World(plan).run()
        from chaos.sim.nodes.stock_files import library_on_simulation

        with library_on_simulation():
            return World(plan).run()


@contextmanager
def _collected_afterwards(generation: int = 2) -> Iterator[None]:
    """Turn the garbage collector off during the run, and collect its garbage at the end.

    A world has many reference cycles. With the collector on, a node that loads a snapshot would
    freeze them, as it does in its own process.
    """
    enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        gc.collect(generation)
        if enabled:
            gc.enable()


def run_one(plan: SimPlan) -> SeedReport:
    """Run a plan. Return the report, without the history."""
    with silent_nodes():
        result = simulate(plan)
    return SeedReport(
        plan=plan,
        failure=result.failure,
        digest=result.digest,
        simulated_s=result.simulated_s,
        operations=result.operations,
        acknowledged=result.acknowledged,
        messages=result.messages,
        restores=result.restores,
        witnesses=result.witnesses,
        states=result.states,
    )


def run_or_report(plan: SimPlan) -> SeedReport:
    """Run a plan. An exception counts as its failure, so that a search names the seed and
    continues."""
    try:
        return run_one(plan)
    except Exception as error:
        return SeedReport(plan, f"the simulation raised {error!r}", "", 0.0, 0, 0, 0, 0)


def run_many(
    plans: Iterable[SimPlan], jobs: int, run: Callable[[SimPlan], SeedReport] = run_one
) -> Iterator[SeedReport]:
    """Yield the reports in the order of the plans, which are drawn only shortly before they run."""
    if jobs <= 1:
        yield from map(run, plans)
        return
    handler = signal.signal(signal.SIGINT, signal.SIG_IGN)  # inherited, so only we see Ctrl-C
    try:
        pool = multiprocessing.get_context("spawn").Pool(jobs)
    finally:
        signal.signal(signal.SIGINT, handler)
    with pool:
        started: deque[AsyncResult[SeedReport]] = deque()
        for plan in plans:
            started.append(pool.apply_async(run, (plan,)))
            if len(started) >= jobs * _PLANS_PER_JOB:
                yield started.popleft().get()
        for result in started:
            yield result.get()


@contextmanager
def silent_nodes() -> Iterator[None]:
    """Suppress the logs of simulated nodes."""
    before = structlog.get_config()
    quiet = structlog.make_filtering_bound_logger(logging.CRITICAL)
    structlog.configure(wrapper_class=quiet)
    try:
        yield
    finally:
        structlog.configure(**before)
