"""Bugs in the removal of idle queues."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_SWEEP: Final = "coord/core/idle_queues/sweeping.py"
_TESTS: Final = "tests/unit/core/test_idle_queues.py"

_DEPENDENTS: Final = {
    "a-worker": "name in tasks.sessions.workers_by_queue",
    "an-idempotency-key": "queue.stones > count_extended_keys(tasks, queue)",
    "a-cached-result": "queue.cached_results",
    "a-declaration": "name in tasks.declared.ranked",
    "an-event-route": "name in tasks.events.routes",
    "a-kept-key": "count_kept_keys(tasks, name)",
}

MUTANTS: Final[tuple[Mutant, ...]] = (
    *[
        mutant(f"queue-with-{what}-is-dropped", _SWEEP, condition, "False", _TESTS)
        for what, condition in _DEPENDENTS.items()
    ],
    mutant(
        "sweep-misses-a-use-since-its-last-step",
        _SWEEP,
        "or not is_idle(tables, queue):",
        "or False:",
        _TESTS,
    ),
    mutant(
        "queues-are-dropped-right-after-the-upgrade",
        _SWEEP,
        "tables.tasks.settings.get(USE_RECORDED_SINCE) or 0",
        "0",
        _TESTS,
    ),
    mutant(
        "leaving-worker-is-no-use-of-its-queue",
        "coord/core/sessions/liveness.py",
        "tables.worker_left(ctx, session)",
        "pass",
        _TESTS,
    ),
    mutant(
        "restored-node-forgets-the-sweep",
        "coord/core/idle_queues/state.py",
        "tables.set_sweep(ctx, tables.sweep)",
        "pass",
        _TESTS,
    ),
)
