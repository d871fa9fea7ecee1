"""Bugs with which a wrong clock ends something for good, or lets an expired token in."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_MAJORITY: Final = "coord/replication/raft/vitals/clock.py"
_AUTHENTICATION: Final = "coord/node/rpc/authentication.py"
_TABLE: Final = "tests/unit/replication/test_vitals.py::test_the_time_that_lasts"
_NODES: Final = "tests/integration/test_disputed_time.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "disputed-time-follows-the-own-clock",
        _MAJORITY,
        "earliest_ms = min(clocks) if",
        "earliest_ms = own_ms if",
        _TABLE,
    ),
    mutant(
        "minority-of-clocks-advances-the-time",
        _MAJORITY,
        "if self._has_heard_majority(times) or not logged_ms else 0",
        "if True else 0",
        _TABLE,
    ),
    mutant(
        "clock-that-is-behind-takes-the-log-back",
        "coord/node/runtime/cluster_clock.py",
        "reached_ms(own_ms, self.extrapolated_wall_ms())",
        "reached_ms(own_ms, 0)",
        _NODES,
    ),
    mutant(
        "token-outlives-the-leaders-clock",
        _AUTHENTICATION,
        "return grants.user if is_exempt else None",
        "return grants.user",
        _NODES,
    ),
    mutant(
        "no-login-works-while-the-time-is-disputed",
        _AUTHENTICATION,
        "return grants.user if is_exempt else None",
        "return None",
        _NODES,
    ),
    mutant(
        "idle-log-misses-the-confirmed-time",
        "coord/node/runtime/timekeeper.py",
        "if may_lag and clock.wall_ms()",
        "if False and clock.wall_ms()",
        "tests/unit/node/runtime/test_time_catches_up.py",
    ),
)
