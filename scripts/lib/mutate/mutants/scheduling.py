"""Bugs in scheduling: the order of tasks, keys, limits, resources, fairness."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_SCENARIOS: Final = "tests/scenario/test_core_scenarios.py"
_MODEL: Final = "tests/property/test_scheduling_model.py"
_LIMITS: Final = "tests/unit/core/test_named_limits.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "one-task-too-many-of-a-key",
        "coord/core/scheduling/lanes.py",
        "max(0, gate.amount - self.running)",
        "max(0, gate.amount - self.running + 1)",
        _MODEL,
    ),
    mutant(
        "strategy-cancels-while-the-key-has-room",
        "coord/core/tasks/lifecycle/creation.py",
        "keyed.count(key, kind) >= needs.concurrency_limit",
        "keyed.count(key, kind) > 0",
        _SCENARIOS,
    ),
    mutant(
        "newest-task-makes-way",
        "coord/core/tasks/queues/indexes.py",
        "return min(",
        "return max(",
        _SCENARIOS,
    ),
    mutant(
        "limit-taken-by-a-handler-outlives-its-lease",
        "coord/core/tasks/transitions.py",
        "if lease.uses:",
        "if False:",
        _SCENARIOS,
    ),
    mutant(
        "class-stays-first-in-a-claim",
        "coord/core/scheduling/picking.py",
        "elif place != noted:",
        "elif place < noted:",
        _MODEL,
    ),
    mutant(
        "fairness-before-priority-among-lanes",
        "coord/core/scheduling/lanes.py",
        "place = (rank >> MAJOR_SHIFT, self._passed(tenant), rank)",
        "place = (0, self._passed(tenant), rank)",
        _MODEL,
    ),
    mutant(
        "idle-tenant-saves-up-turns",
        "coord/core/scheduling/tenants.py",
        "if account.passed < floor:",
        "if False:",
        _SCENARIOS,
    ),
    mutant(
        "new-weight-misses-the-backlog",
        "coord/core/scheduling/tenants.py",
        "(account.passed - floor) * account.weight // weight",
        "(account.passed - floor)",
        _SCENARIOS,
    ),
    mutant(
        "restored-node-keeps-idle-accounts",
        "coord/core/scheduling/backlog.py",
        "self.tenants.depart_all_but(self.has_tenant)",
        "pass",
        _MODEL,
    ),
    mutant(
        "limit-gives-back-one-slot-whatever-the-cost",
        "coord/core/scheduling/admission.py",
        "left = tables.in_use[at] - cost",
        "left = tables.in_use[at] - 1",
        _MODEL,
    ),
    mutant(
        "key-of-a-limit-forgets-what-runs",
        "coord/core/scheduling/limits/keys.py",
        "limits.room(key.limit, Moment(key.seen_ms, 0), key.in_use, cost)",
        "limits.room(key.limit, Moment(key.seen_ms, 0), 0, cost)",
        _SCENARIOS,
    ),
    mutant(
        "limit-with-another-label-lets-tasks-through-early",
        "coord/core/scheduling/limits/keys.py",
        "return rest is not None and not rest.before == rest.after == limit.by",
        "return False",
        _SCENARIOS,
    ),
    mutant(
        "claims-sleep-while-a-key-opens",
        "coord/node/runtime/task_supply.py",
        "held_by.update(_with_keys(tables, namespace, demands))\n            continue",
        "continue",
        "tests/integration/test_node_limit_keys.py",
    ),
    mutant(
        "gang-begins-although-its-tasks-share-a-key",
        "coord/core/scheduling/gangs.py",
        "wanted[gate] = wanted.get(gate, 0) + len(lane.ranks)",
        "wanted[gate] = len(lane.ranks)",
        "tests/unit/core/test_limit_keys.py",
    ),
    mutant(
        "new-offer-forgets-what-runs",
        "coord/core/scheduling/commands.py",
        "worker.free[name] = worker.free.get(name, 0) - amount",
        "pass",
        _SCENARIOS,
    ),
    mutant(
        "rate-loses-fractions",
        "coord/core/scheduling/limits/rates.py",
        "max(rate.arrival, now_ms * rate.count) + cost * rate.period_ms",
        "max(rate.arrival, now_ms * rate.count) + cost * rate.period_ms + 1",
        _LIMITS,
    ),
    mutant(
        "budget-knows-no-reservations",
        "coord/core/scheduling/limits/budgets.py",
        "spent_at(budget, wall_ms) - reserved",
        "spent_at(budget, wall_ms)",
        _SCENARIOS,
    ),
    mutant(
        "half-open-breaker-lets-all-through",
        "coord/core/scheduling/limits/breakers.py",
        "breaker.opens_at_ms <= now_ms and not breaker.probe",
        "breaker.opens_at_ms <= now_ms",
        _SCENARIOS,
    ),
)
