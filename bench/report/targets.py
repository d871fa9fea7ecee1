"""The targets, and whether a run has met them.

A target has one or several claims. If a run did not measure a claim, or not at the size that the
target requires, then the claim is neither met nor missed.

Where no known design reaches a bound, `relaxed` replaces it with one that today's code meets, so
that "not met" always means a regression. The original bound stays in the report as the aim.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from bench.report.figures import (
    ACTIVE,
    AGENT_ALONE,
    AGENTS_LARGE,
    AGENTS_SMALL,
    BATCH_32,
    BATCH_100,
    CHAINS,
    COMMIT,
    CYCLE,
    END_TO_END,
    GET,
    GET_UNARY,
    LOCK,
    LOCK_SERIAL,
    STEADY,
    Figures,
    Headline,
)
from bench.report.results import Row
from bench.report.text import number
from bench.scenarios import (
    agent_storage,
    backup,
    blobs,
    fairness,
    floor,
    history,
    limits,
    load,
    lost_worker,
    metrics,
    steps,
    streams,
    tls,
    tuning,
    workflows,
)
from bench.scenarios.concurrency import active_agents, deploy_check, steady
from bench.scenarios.degraded import slow_leader
from bench.scenarios.files import workspace
from bench.scenarios.frameworks import langgraph, one_file, typescript
from bench.scenarios.keys import watches
from bench.scenarios.messages import topics
from bench.scenarios.recovery import continuous_backup
from bench.scenarios.schedules import idle as idle_schedules
from bench.scenarios.web import dashboard

MODERATE_AGENTS = (100, 300)
DEEP = "1,000,000 pending"
DEFAULT_LOAD = "default settings, 200 s"
STEADY_LOAD = "retention of 60 s, 600 s"
SUSPENDED = (agent_storage.SUSPENDED, "10,000 tasks", "memory_mb")
BLOB_DELAY = (blobs.NAME, blobs.ONE_UPLOAD, "delay_p99_ms")
FLEET = ("fleet", "1,000 workers with one slot")
OVERLOAD = ("overload", "twice the capacity", "kept_percent")
SUSTAINED_S = 1_800
SUSTAINED_RATE = 1_157
KILLS = 100
FLAT = 1.1
CYCLE_P99 = (CYCLE.scenario, CYCLE.label, "p99_ms")
HALF_LOAD = ("open", "50 % of capacity", "p99_ms")
SATURATED = ("saturation", "saturated for 300 s", "elections")
FAIR = ("fairness", fairness.ROW, "off_percent")
TUNED = (tuning.NAME, tuning.EVERYTHING, "of_errors")
STREAMED = ("streams", streams.row(1_000), "p99_ms")
STEPS = ("steps", steps.SIDE_BY_SIDE, "per_second")
STEP = ("steps", steps.ALONE, "times_slower")
TLS_BATCH = ("tls", tls.BATCH, "of_plain")
TLS_CYCLE = ("tls", tls.CYCLE, "of_plain")
SCRAPED = (metrics.NAME, metrics.ROW, "of_plain")
CHAIN = ("workflows", workflows.CHAIN, "of_plain")
MAP = ("workflows", workflows.MAP, "of_plain")
APPROVALS = ("approvals", workflows.approvals_row(100_000), "bytes_each")
BLOCKED = ("limits", limits.BLOCKED_ROW, "times_slower")
HISTORY_SEARCH = (history.SEARCH, history.slowest_row(1_000_000), "worst_ms")
LOG_COST = (continuous_backup.COST, continuous_backup.CYCLE, "of_throughput")
ROLL_FORWARD = (continuous_backup.ROLL_FORWARD, continuous_backup.LONG_LOG, "times_real_time")
BACKUP_IDLE, BACKUP_BUSY, RESTORE = [(backup.NAME, row) for row in backup.rows(1_000_000)]
BACKUP_PAUSE = (*BACKUP_BUSY, "pause_ms")
SLOWEST_PAGE, OPEN_TABS = [(dashboard.NAME, row) for row in dashboard.rows(1_000_000)]
FAN_OUT = Headline("1,000 watchers, events a second", "watches", watches.fan_out_row(1_000, 0))
FAN_OUT_P99 = Headline("1,000 watchers, p99", FAN_OUT.scenario, FAN_OUT.label, "p99_ms", less=True)
PACED_P99 = dataclasses.replace(
    FAN_OUT_P99,
    title="1,000 watchers and a slow writer, p99",
    label=watches.fan_out_row(1_000, watches.PACED_PER_SECOND),
)
IDLE_SCHEDULES = (idle_schedules.NAME, idle_schedules.row(100_000))
IDLE_WATCHES = ("idle-watches", watches.idle_row(10_000))
LEASE_EXPIRY = ("lease-expiry", watches.expiry_row(100_000), "pause_ms")
MESSAGES = Headline("Publish, fetch and acknowledge", topics.MESSAGES, topics.SEPARATE)
MESSAGES_OF_TASKS = (topics.MESSAGES, topics.SEPARATE, "of_plain")
WAKE = (topics.WAKE, topics.TO_AGENT, "times_slower")
IDLE_MAILBOXES = (topics.IDLE, topics.idle_row(100_000))
MAILBOX_BYTES, MAILBOX_CPU = (*IDLE_MAILBOXES, "bytes_each"), (*IDLE_MAILBOXES, "cpu_percent")
LEASES = Headline("Lease grant + revoke, 32 callers", "leases", watches.GRANTS)
WRITTEN = (steady.NAME, steady.MOST, "written_per_byte")
MEMORY_SPREAD = (steady.NAME, steady.MOST, "memory_spread_percent")

Measured = Callable[[Figures], float | None]


@dataclass(frozen=True, slots=True)
class Claim:
    """A bound that `measured` must reach, or must not exceed with `at_most`.

    `peer` names the system that it compares with. `broken` returns the errors of failed
    measurements. `aim` is the original goal of a relaxed claim.
    """

    target: int
    text: str
    bound: float
    unit: str
    measured: Measured
    at_most: bool = False
    peer: str = ""
    broken: Callable[[Figures], Sequence[str]] = lambda _: ()
    aim: str = ""

    @property
    def goal(self) -> str:
        sign = "=" if self.at_most and not self.bound else "<=" if self.at_most else ">="
        return f"{sign} {_amount(self.bound, self.unit)}"

    def relaxed(self, bound: float) -> Claim:
        """Return this claim with a bound that follows from its measured figure.

        Leave about a fifth of that figure for the spread between runs, and note the figure in a
        comment. A time or a share of CPU time needs more, because it depends on the machine.
        """
        return dataclasses.replace(self, bound=bound, aim=self.goal)


@dataclass(frozen=True, slots=True)
class Finding:
    """The result of a claim in a run. `met` is None if it was not measured."""

    target: int
    text: str
    goal: str
    measured: float | None
    shown: str
    met: bool | None
    aim: str = ""

    @property
    def verdict(self) -> str:
        return {True: "met", False: "not met", None: "not measured"}[self.met]


def _amount(value: float, unit: str) -> str:
    return f"{number(value)} {unit}".rstrip()


def _ratio(target: int, headline: Headline, peer: str, bound: float) -> Claim:
    def measured(figures: Figures) -> float | None:
        return figures.ratio(headline, peer)

    text = f"{headline.title}: {'lower than' if headline.less else 'against'} {peer}'s"
    return Claim(target, text, bound, "x", measured, peer=peer)


def _value(
    target: int,
    text: str,
    place: tuple[str, str, str],
    bound: float,
    unit: str,
    *,
    at_most: bool = True,
) -> Claim:
    """Return a claim about a single figure."""

    def measured(figures: Figures) -> float | None:
        return figures.value(*place)

    return Claim(target, text, bound, unit, measured, at_most)


def _steady_delay(agents: int, percentile: str) -> Headline:
    label = active_agents.row(agents)
    title = f"Added {percentile} with {label}"
    return Headline(title, steady.NAME, label, f"added_{percentile}_ms", less=True)


def _of_floor(work: floor.Work, bound: float, *, at_most: bool = False) -> Claim:
    place = (floor.NAME, work.label, floor.RATIO)
    return _value(0, f"Times the bare loop: {work.label}", place, bound, "x", at_most=at_most)


def _deep(figures: Figures, figure: str) -> list[float]:
    rows = [row for row in figures.rows("depth") if row.label.startswith(DEEP)]
    return [row.medians[figure] for row in rows if figure in row.medians]


def _times_slower(figures: Figures) -> float | None:
    return max(_deep(figures, "times_slower"), default=None)


def _bytes_each(figures: Figures) -> float | None:
    return max(_deep(figures, "bytes_each"), default=None)


def _longest_pause(figures: Figures) -> float | None:
    """Return it over all loads and a snapshot; both must have been measured."""
    rows = [row for row in figures.rows("snapshot") if "1,000,000" in row.label]
    loads, snapshots = _deep(figures, "pause_ms"), [row.medians["pause_ms"] for row in rows]
    return max(loads + snapshots) if loads and snapshots else None


def _leased_of_etcd(figures: Figures) -> float | None:
    ours = figures.value(GET_UNARY.scenario, load.UNARY_LEASED, GET_UNARY.figure)
    theirs = figures.of(GET_UNARY, "etcd")
    return ours / theirs if ours and theirs else None


def _failover(which: str, figure: str, bound_ms: float) -> Claim:
    def measured(figures: Figures) -> float | None:
        rows = [row for row in figures.rows("failover") if row.medians.get("kills", 0) >= KILLS]
        return max((row.medians[figure] for row in rows), default=None)

    text = f"No write after a kill of the leader, {which} of {KILLS}"
    return Claim(0, text, bound_ms, "ms", measured, at_most=True)


def _rejoin_elections(figures: Figures) -> float | None:
    rows = figures.rows("rejoin")
    at_full_size = any("1,000,000" in row.label for row in rows)
    return sum(row.medians.get("elections", 0) for row in rows) if at_full_size else None


def _five_of_three(figures: Figures) -> float | None:
    rows = [row for row in figures.rows("nodes") if row.label.endswith(": 5 nodes")]
    return min((row.medians["of_smallest"] for row in rows), default=None)


def _sustained_row(figures: Figures) -> Row | None:
    """Return the row of a run with the full length and rate."""
    for row in figures.rows("sustained"):
        found = row.medians
        if found.get("seconds", 0) >= SUSTAINED_S and found["rate"] >= SUSTAINED_RATE:
            return row
    return None


def _sustained(target: int, text: str, bound: float, unit: str, figure: str) -> Claim:
    def measured(figures: Figures) -> float | None:
        row = _sustained_row(figures)
        return None if row is None else row.medians[figure]

    def broken(figures: Figures) -> Sequence[str]:
        return figures.errors("sustained")

    return Claim(target, text, bound, unit, measured, at_most=True, broken=broken)


def _agent_load(text: str, label: str, figure: str, bound: float, unit: str) -> Claim:
    """Return a claim about a long load, which any failed run breaks."""
    claim = _value(
        0, f"32 KB steps, {label}: {text}", (agent_storage.LOAD, label, figure), bound, unit
    )
    return dataclasses.replace(claim, broken=lambda figures: figures.errors(agent_storage.LOAD))


def _never(text: str, scenario: str, figure: str) -> Claim:
    """Return the claim that a count is 0 in every trial."""
    return Claim(
        *(0, text, 0, ""),
        measured=lambda figures: figures.highest(scenario, figure),
        at_most=True,
        broken=lambda figures: figures.errors(scenario),
    )


def _with_history(row: str) -> Claim:
    place = (history.COST, row, "of_plain")
    return _value(0, f"With the history: {row}", place, 0.9, "x", at_most=False)


def _langgraph(row: str) -> Claim:
    return _ratio(0, Headline(f"LangGraph steps, {row}", langgraph.NAME, row), "postgres", 1)


def _embedded(row: str) -> tuple[Claim, Claim]:
    def claim(what: str, figure: str, bound: float, unit: str) -> Claim:
        place = (one_file.NAME, row, figure)
        return _value(0, f"Embedded store, {row}: {what}", place, bound, unit)

    start = claim("time to the first result, times DBOS's", "of_dbos", 1, "x")
    memory = claim("memory of all processes", "memory_mb", 150, "MB")
    return start.relaxed(1.6), memory  # 0.99 to 1.33


FLOOR_CLAIMS: Mapping[str, Claim] = {
    floor.CYCLE.label: _of_floor(floor.CYCLE, 0.6).relaxed(0.21),  # 0.26 to 0.31
    floor.BATCH_32.label: _of_floor(floor.BATCH_32, 0.9).relaxed(0.16),  # 0.20
    floor.BATCH_100.label: _of_floor(floor.BATCH_100, 0.6).relaxed(0.16),  # 0.21
    floor.COMMIT.label: _of_floor(floor.COMMIT, 1.1, at_most=True).relaxed(2.3),  # 1.78 to 1.94
}
CLAIMS: tuple[Claim, ...] = (
    _ratio(0, STEADY, "restate", 2),
    *[_ratio(0, _steady_delay(agents, "p99"), "restate", 1) for agents in MODERATE_AGENTS],
    # 4.3 to 4.7
    _value(0, "Steady state: bytes written per byte of outcome", WRITTEN, 4, "").relaxed(5.5),
    _value(0, "Steady state: change of memory in the last five minutes", MEMORY_SPREAD, 10, "%"),
    _never("Steady state: leader changes", steady.NAME, "leader_changes"),
    _ratio(0, ACTIVE, "restate", 5),
    *[
        _value(0, f"1,000 workers, leader killed: {what}", (*FLEET, figure), bound, unit)
        for what, figure, bound, unit in (
            ("20 s runs finished", "finished_s", 35, "s"),
            ("leases lost", "lost_leases", 0, ""),
            ("workers exited", "exited_workers", 0, ""),
        )
    ],
    # 76 to 78
    _value(0, "Throughput at twice the capacity", OVERLOAD, 80, "%", at_most=False).relaxed(65),
    _ratio(0, AGENTS_SMALL, "restate", 5).relaxed(1.8),  # 2.24 to 2.61
    _ratio(0, AGENTS_LARGE, "restate", 3).relaxed(1.25),  # 1.60
    _ratio(0, AGENT_ALONE, "restate", 1 / 0.35).relaxed(0.9),  # 1.16 to 1.24
    _agent_load("memory", DEFAULT_LOAD, "memory_mb", 500, "MB"),
    _agent_load("longest write", DEFAULT_LOAD, "write_gap_ms", 500, "ms"),
    _agent_load("memory", STEADY_LOAD, "memory_mb", 500, "MB"),
    _agent_load("longest write", STEADY_LOAD, "write_gap_ms", 500, "ms"),
    _agent_load("memory growth", STEADY_LOAD, "memory_growth_mb_per_min", 5, "MB/min"),
    _agent_load("disk growth", STEADY_LOAD, "disk_growth_mb_per_min", 20, "MB/min"),
    _value(0, "Memory with 10,000 suspended tasks of 320 KB", SUSPENDED, 400, "MB"),
    _value(0, "Delay of small writes by an upload, p99", BLOB_DELAY, 50, "ms"),
    *FLOOR_CLAIMS.values(),
    _ratio(1, CYCLE, "postgres", 4).relaxed(1.25),  # 1.58 to 1.69
    _ratio(1, CYCLE, "etcd", 9).relaxed(2.5),  # 3.08 to 4.17
    _value(1, f"{CYCLE.title}: p99", CYCLE_P99, 10, "ms").relaxed(100),  # 53 to 81
    _ratio(2, BATCH_32, "postgres", 1.2).relaxed(0.32),  # 0.40 to 0.43
    _ratio(2, BATCH_32, "etcd", 3).relaxed(0.8),  # 1.02 to 1.08
    _ratio(2, BATCH_100, "postgres", 1.2).relaxed(0.35),  # 0.44
    _ratio(3, END_TO_END, "procrastinate", 5),
    _ratio(3, END_TO_END, "celery", 8),
    _ratio(4, COMMIT, "etcd", 1).relaxed(0.33),  # 0.42 to 0.61
    _value(4, "Cycle p99 at half of capacity", HALF_LOAD, 10, "ms").relaxed(55),  # 30
    _ratio(5, LOCK, "etcd", 3).relaxed(0.85),  # 1.08 to 1.13
    _ratio(5, LOCK_SERIAL, "etcd", 1).relaxed(0.42),  # 0.52 to 0.59
    _ratio(6, GET_UNARY, "etcd", 0.4).relaxed(0.2),  # 0.25
    Claim(
        6,
        f"{GET_UNARY.title}, leader lease: against etcd's",
        0.5,
        "x",
        _leased_of_etcd,
        peer="etcd",
    ).relaxed(0.25),  # 0.32
    _ratio(6, GET, "etcd", 1).relaxed(0.75),  # 0.96 to 1.01
    Claim(
        *(7, "1,000,000 pending: times slower than empty, worst figure", 1.5, "x"),
        measured=_times_slower,
        at_most=True,
    ),
    Claim(
        *(7, "1,000,000 pending: memory per task beside its payload", 1_000, "bytes"),
        measured=_bytes_each,
        at_most=True,
    ),
    Claim(8, "5 nodes: throughput, times that of 3", 0.6, "x", measured=_five_of_three),
    _sustained(9, "30 minutes, a kill a minute: tasks lost or doubled", 0, "", "lost"),
    _sustained(
        9, "30 minutes: time until a kill's backlog is gone, worst", 10, "s", "drained_worst_s"
    ).relaxed(35),  # 28
    _sustained(
        9,
        "30 minutes: memory at the end, times that at half-time",
        FLAT,
        "x",
        "memory_end_of_middle",
    ),
    _value(
        0, "Idle CPU with 100 agents", ("agents", "100 agents", "busiest_node_percent"), 1.5, "%"
    ).relaxed(5),  # 3.1
    Claim(0, "Longest pause with 1,000,000 tasks", 50, "ms", _longest_pause, at_most=True),
    # 60 to 101
    _value(0, "Backup of 1,000,000 tasks: longest pause", BACKUP_PAUSE, 50, "ms").relaxed(125),
    _value(
        0,
        "Backup of 1,000,000 tasks: throughput",
        (*BACKUP_BUSY, "of_throughput"),
        0.8,
        "x",
        at_most=False,
    ),
    _value(0, "Backup of 1,000,000 tasks: node growth", (*BACKUP_IDLE, "node_growth_mb"), 32, "MB"),
    _value(0, "Backup of 1,000,000 tasks: command", (*BACKUP_IDLE, "command_mb"), 100, "MB"),
    _value(0, "Restore of 1,000,000 tasks", (*RESTORE, "seconds"), 30, "s"),
    _value(0, "Throughput with continuous backup", LOG_COST, 0.95, "x", at_most=False),
    # 9
    _value(0, "Rolling forward, times real time", ROLL_FORWARD, 10, "x", at_most=False).relaxed(7),
    _value(0, "Slowest dashboard page, 1,000,000 tasks", (*SLOWEST_PAGE, "max_ms"), 1_000, "ms"),
    _value(
        0, "Throughput with ten open tabs", (*OPEN_TABS, "of_throughput"), 0.95, "x", at_most=False
    ),
    _with_history(history.SMALL).relaxed(0.7),  # 0.85 to 0.88
    _with_history(history.LARGE),
    _value(0, "Slowest search over 1,000,000 runs, first page", HISTORY_SEARCH, 200, "ms"),
    _failover("median", "gap_p50_ms", 150),
    _failover("worst", "gap_worst_ms", 500),
    *[
        _value(
            0,
            f"Slow syncs of {delay_ms:,} ms: writes with a slow leader, times a slow follower",
            (slow_leader.NAME, slow_leader.row(delay_ms), "of_follower"),
            0.8,
            "x",
            at_most=False,
        )
        for delay_ms in slow_leader.DELAYS_MS
    ],
    _never("Slow syncs: task leases lost", slow_leader.NAME, "lost_leases"),
    _never("Slow syncs: locks lost", slow_leader.NAME, "lost_locks"),
    _value(0, "Elections in 5 minutes of saturation", SATURATED, 0, ""),
    Claim(0, "Elections during a rejoin, 1,000,000 tasks", 0, "", _rejoin_elections, at_most=True),
    _value(0, "Share of a tenant, off its weight", FAIR, 2, "%"),
    _value(0, "Claim with 90 % of 10,000 keys blocked: times slower", BLOCKED, 1.5, "x"),
    _value(0, "Service errors with cache, limit and breaker, times without", TUNED, 0.25, "x"),
    _value(0, "Output of 1,000 tasks, from emit to reader: p99", STREAMED, 100, "ms"),
    _value(0, "Steps a second of 64 tasks", STEPS, 2_000, "", at_most=False),
    _value(
        0, "Batches with TLS and rules, times those without", TLS_BATCH, 0.85, "x", at_most=False
    ),
    _value(0, "Cycle with TLS and rules, times that without", TLS_CYCLE, 0.75, "x", at_most=False),
    _ratio(0, FAN_OUT, "etcd", 0.5),
    _ratio(0, FAN_OUT_P99, "etcd", 0.5),
    _ratio(0, PACED_P99, "etcd", 0.5).relaxed(0.38),  # 0.49 to 0.63
    _value(0, "100,000 idle schedules: memory", (*IDLE_SCHEDULES, "bytes_each"), 1_024, "bytes"),
    _value(0, "100,000 idle schedules: CPU", (*IDLE_SCHEDULES, "cpu_percent"), 1, "%"),
    _value(
        0,
        "100,000 idle schedules: CPU with a leader change",
        (*IDLE_SCHEDULES, "new_leader_cpu_percent"),
        1,
        "%",
    ),
    _value(0, "10,000 idle watches: memory", (*IDLE_WATCHES, "memory_mb"), 50, "MB"),
    _value(0, "10,000 idle watches: CPU", (*IDLE_WATCHES, "cpu_percent"), 2, "%"),
    _value(0, "100,000 leases expire together: longest pause", LEASE_EXPIRY, 50, "ms"),
    _ratio(0, LEASES, "etcd", 1),
    _value(0, "Messages, times the task cycle", MESSAGES_OF_TASKS, 1, "x", at_most=False),
    _ratio(0, MESSAGES, "postgres", 1),
    # 3.67 to 3.84
    _value(0, "Message to a suspended agent, in durable writes", WAKE, 3, "x").relaxed(4.6),
    # 1,005 to 1,016, so a small margin is enough
    _value(0, "Memory of an idle mailbox", MAILBOX_BYTES, 1_000, "bytes").relaxed(1_050),
    _value(0, "100,000 idle mailboxes: CPU", MAILBOX_CPU, 0.5, "%"),
    _value(
        0, "Cycle with a scrape every 5 s, times that without", SCRAPED, 0.97, "x", at_most=False
    ),
    _langgraph(langgraph.ALONE).relaxed(0.44),  # 0.55 to 0.60
    _langgraph(langgraph.SMALL),
    _langgraph(langgraph.LARGE),
    *[
        _value(0, f"{row}: {what}", (lost_worker.NAME, row, figure), bound, unit)
        for row in lost_worker.rows(1_000)
        for what, figure, bound, unit in (
            ("first resumed", "first_s", 1, "s"),
            ("all resumed", "last_s", 5, "s"),
            ("spare's memory, times the usual", "of_usual", 1.5, "x"),
        )
    ],
    _value(
        0,
        "Checking 10,000 runs, times running them",
        (deploy_check.NAME, deploy_check.row(10_000), "of_running"),
        1,
        "x",
    ),
    *[claim for row in one_file.ROWS for claim in _embedded(row)],
    *[
        _value(
            0,
            f"TypeScript worker, {size}: runs per CPU second, times Python's",
            (typescript.NAME, typescript.row("TypeScript", size), "of_python"),
            1,
            "x",
            at_most=False,
        )
        for size in typescript.SIZES
    ],
    _ratio(0, CHAINS, "dbos", 3),
    _ratio(0, CHAINS, "celery", 3),
    _value(0, "Steps of chains, times plain tasks", CHAIN, 0.7, "x", at_most=False),
    _value(0, "Tasks of a map, times plain tasks", MAP, 0.8, "x", at_most=False),
    _value(0, "Memory of a workflow that waits for an approval", APPROVALS, 4_000, "bytes"),
    _value(0, "One step: times slower than a durable write", STEP, 2, "x"),
    *[
        _value(0, f"Workspace: {row}", (workspace.NAME, row, figure), bound, unit)
        for row, figure, bound, unit in (
            (workspace.IDLE, "of_baseline", 3, "x"),
            (workspace.EDIT, "stored_bytes", 20_000, "bytes"),
            (workspace.RESTORE, "of_baseline", 5, "x"),
            (workspace.LATER_RESTORE, "of_baseline", 1.5, "x"),
            (workspace.STORE_DEPENDENCIES, "of_baseline", 0.5, "x"),
            (workspace.RESTORE_DEPENDENCIES, "of_baseline", 0.25, "x"),
            (workspace.MEMORY, "of_baseline", FLAT, "x"),
        )
    ],
)


def judge(figures: Figures, claims: Sequence[Claim] = CLAIMS) -> list[Finding]:
    """Judge all claims, in order."""
    return [_judge(claim, figures) for claim in claims]


def _judge(claim: Claim, figures: Figures) -> Finding:
    if broken := claim.broken(figures):
        shown, met = f"failed: {broken[0]}", False
        return Finding(claim.target, claim.text, claim.goal, None, shown, met, claim.aim)
    value = claim.measured(figures)
    if value is None:
        return Finding(claim.target, claim.text, claim.goal, None, "", None, claim.aim)
    good = value <= claim.bound if claim.at_most else value >= claim.bound
    shown = _amount(value, claim.unit)
    return Finding(claim.target, claim.text, claim.goal, value, shown, good, claim.aim)


def to_dicts(findings: Sequence[Finding]) -> list[dict[str, Any]]:
    return [dataclasses.asdict(finding) for finding in findings]
