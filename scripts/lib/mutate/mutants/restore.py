"""Bugs in the safety rules of a restore."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_SCENARIOS: Final = "tests/scenario/test_core_scenarios.py"
_DISASTER: Final = "tests/integration/test_disaster.py"
_CLUSTER: Final = "tests/integration/test_restored_cluster.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "second-restore-issues-the-same-ids",
        "coord/core/restore.py",
        "first_revision(ctx.revision, state_wall_ms, ctx.wall_ms)",
        "ctx.revision + _MARGIN",
        _DISASTER,
    ),
    mutant(
        "restore-uses-up-an-attempt",
        "coord/core/tasks/attempts/leases.py",
        "if how is SessionEnd.RESTORED:\n        take_back(ctx, tables, serial, _RESTORED)",
        "if how is SessionEnd.RESTORED:\n        _lose_lease(ctx, tables, serial, Cause(1))",
        _SCENARIOS,
    ),
    mutant(
        "tasks-assigned-on-hold",
        "coord/core/tasks/queues/reserving.py",
        " or ctx.on_hold or tables.declared",
        " or tables.declared",
        _SCENARIOS,
    ),
    mutant(
        "time-on-hold-counts",
        "coord/core/base/context.py",
        "self.held_ms = max(self.held_ms, stamp_ms - self.now_ms)",
        "pass",
        _SCENARIOS,
    ),
    mutant(
        "served-before-the-revision-is-raised",
        "coord/node/rpc/gate.py",
        "has_caught_up and not state.ctx.restoring",
        "has_caught_up",
        _CLUSTER,
    ),
    mutant(
        "nodes-of-two-restores-connect",
        "coord/replication/epoch.py",
        "if own.epoch == peer.epoch:",
        "if True:",
        "tests/unit/replication/test_epoch.py",
    ),
)
