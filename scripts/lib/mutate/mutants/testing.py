"""Bugs in the cluster in memory, with which tests of users would miss bugs of their own."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_CLUSTER: Final = "tests/unit/testing/test_local_cluster.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "killed-handler-goes-on",
        "coord/testing/lives.py",
        "if life.over:",
        "if False:",
        f"{_CLUSTER}::test_a_killed_handler_gets_no_further_turn",
    ),
    mutant(
        "session-of-a-killed-worker-lives-on",
        "coord/testing/workers.py",
        "await self._end_session(session_id)",
        "return",
        f"{_CLUSTER}::test_the_locks_of_a_crashed_worker_are_released",
    ),
    mutant(
        "clock-runs-ahead-of-threads",
        "coord/testing/virtual_time.py",
        "if self._threads > 0:",
        "if False:",
        f"{_CLUSTER}::test_time_stands_still_while_threads_compute",
    ),
    mutant(
        "lease-counts-from-before-the-wait",
        "coord/common/clock.py",
        "return answered_s if sure_contact_ms else asked_s",
        "return asked_s",
        f"{_CLUSTER}::test_a_lease_starts_when_an_idle_worker_gets_its_task",
    ),
)
