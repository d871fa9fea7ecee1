"""Continuous backup: its cost in throughput and space, and the time and memory to roll forward."""

from __future__ import annotations

import time
from collections.abc import Mapping
from pathlib import Path
from statistics import mean, stdev

from bench.errors import BenchError
from bench.harness.bench import Bench, Metrics
from bench.harness.workspace import anonymous_bytes
from bench.scenarios.backup import CALLERS, run_coord
from bench.scenarios.base import Point, Scenario
from bench.scenarios.concurrency.lasting_load import deployed
from bench.state.probes import wait_for
from bench.sustained.memory import MB
from bench.systems.base import System
from bench.systems.coord import CoordSystem
from coord.storage.backup.encryption import create_key
from coord.storage.backup.listing import list_backups

COST, ROLL_FORWARD = "backup-log-cost", "roll-forward"
CYCLE, SHORT_LOG, LONG_LOG = f"{CALLERS} callers", "short log", "long log"
_INTERVAL_MS = 10_000
_PAIRS = 6
_TRIAL_DURATIONS = 4  # two intervals, by default
_AGENTS = 500
_RETENTION_PERIODS = 4  # in the long log
_STORED_S = 60.0


class _Backups:
    """An encrypted destination with one full backup, of the empty cluster, and the log after it."""

    def __init__(self, bench: Bench) -> None:
        self._folder = bench.new_directory("backups")
        self._place, self._key = self._folder / "destination", self._folder / "key"
        self._place.mkdir()
        create_key(self._key)

    def system(self, like: System, interval_ms: int) -> CoordSystem:
        assert isinstance(like, CoordSystem)
        settings = {
            "backup_destination": str(self._place),
            "backup_key_file": str(self._key),
            "backup_interval_ms": 31 * 86_400_000,
            "backup_log_interval_ms": interval_ms,
        }
        return CoordSystem(like.nodes, settings)

    def log_bytes(self) -> dict[int, int]:
        """Return the size of the log up to the end of each piece, by that Unix time in ms."""
        periods = [one for series in list_backups(self._place).periods.values() for one in series]
        if len(periods) != 1 or len(periods[0].backups) != 1 or not periods[0].pieces:
            raise BenchError("the destination does not hold one backup and an unbroken log")
        sizes, total = {}, 0
        for piece in periods[0].pieces:
            total += (self._place / piece.name).stat().st_size
            sizes[piece.until_ms] = total
        return sizes

    def roll_forward(self, from_ms: int, until_ms: int) -> Metrics:
        """Run the command. Its time includes the log before `from_ms`, and writing the backup."""
        memory, began = [0], time.monotonic()
        backup = run_coord(
            *("backup", "create", str(self._folder / "out"), "--from", str(self._place)),
            *("--until", str(until_ms), "--key-file", str(self._key)),
            sample=lambda pid: memory.append(anonymous_bytes(pid)),
        )
        seconds, load_s = time.monotonic() - began, (until_ms - from_ms) / 1000
        Path(backup["path"]).unlink()
        return {
            "times_real_time": load_s / seconds,
            "load_s": load_s,
            "seconds": seconds,
            "entries": backup["applied_index"],
            "command_mb": max(memory) / MB,
            "file_mb": backup["bytes"] / MB,
        }


def _cycles_per_second(bench: Bench, system: System, interval_ms: int) -> float:
    backups, duration_s = _Backups(bench), _TRIAL_DURATIONS * bench.timing.duration_s
    with bench.fresh(backups.system(system, interval_ms)) as own:
        job = bench.job(own, "cycle", callers=CALLERS, duration_s=duration_s)
        outcome, _ = bench.watch(own, job)
    if interval_ms:
        backups.log_bytes()  # a backup that failed would look cheap
    return outcome.per_second


def _measure_cost(bench: Bench, system: System) -> Mapping[str, Metrics]:
    """Compare new clusters in pairs, whose order alternates to cancel a drift of the machine."""
    rates: dict[int, list[float]] = {0: [], _INTERVAL_MS: []}
    for pair in range(_PAIRS):
        for interval_ms in sorted(rates, reverse=bool(pair % 2)):
            rates[interval_ms].append(_cycles_per_second(bench, system, interval_ms))
    ratios = [on / off for off, on in zip(*rates.values(), strict=True)]
    found = {
        "per_second": mean(rates[_INTERVAL_MS]),
        "without_per_second": mean(rates[0]),
        "of_throughput": mean(ratios),
        "standard_error": stdev(ratios) / _PAIRS**0.5,
    }
    return {CYCLE: found}


def _now_ms() -> int:
    return time.time_ns() // 1_000_000


def _measure_roll_forward(bench: Bench, system: System) -> Mapping[str, Metrics]:
    """The state stops growing after one retention period, which is where the short log ends."""
    backups, agents = _Backups(bench), max(bench.timing.active_agents, default=_AGENTS)
    with deployed(bench, backups.system(system, _INTERVAL_MS), agents) as deployment:
        with deployment.windows(_RETENTION_PERIODS, bench.timing.retention_s) as windows:
            began_ms = _now_ms()
            ends = {_now_ms(): window["per_second"] for window in windows}
        ended_ms = max(ends)
        try:
            wait_for("the log", lambda: max(backups.log_bytes()) > ended_ms or None, _STORED_S)
        except TimeoutError as error:
            raise BenchError(str(error)) from error
    sizes = {at: size for at, size in backups.log_bytes().items() if began_ms <= at <= ended_ms}
    if len(sizes) < 2:
        raise BenchError("the load was shorter than two intervals; raise --retention")
    first, last = min(sizes), max(sizes)
    short, long = (backups.roll_forward(began_ms, until_ms) for until_ms in (min(ends), ended_ms))
    long |= {
        "memory_of_short": long["command_mb"] / short["command_mb"],
        "runs_per_second": mean(ends.values()),
        "log_mb_per_hour": (sizes[last] - sizes[first]) / MB * 3_600_000 / (last - first),
    }
    return {SHORT_LOG: short, LONG_LOG: long}


_COORD = frozenset({"coord"})
SCENARIOS = (
    Scenario(
        COST,
        "The task cycle with continuous backup",
        "per_second",
        "tasks/s",
        ("without_per_second", "of_throughput", "standard_error"),
        (Point(COST, _measure_cost, frozenset({"cycle"}), own=True, only=_COORD),),
    ),
    Scenario(
        ROLL_FORWARD,
        "Rebuilding a moment from the log of active agents",
        "times_real_time",
        "x real time",
        (
            *("load_s", "seconds", "entries", "command_mb", "memory_of_short", "file_mb"),
            *("runs_per_second", "log_mb_per_hour"),
        ),
        (
            Point(
                ROLL_FORWARD, _measure_roll_forward, frozenset({"agent_run"}), own=True, only=_COORD
            ),
        ),
    ),
)
