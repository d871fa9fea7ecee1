"""Bugs in task functions, and in the processes of those that compute."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_FUNCTIONS: Final = "tests/unit/agentnode/sdk/test_agent.py"
_NODE: Final = "tests/integration/test_agentnode_sdk.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "no-key-is-a-key-too",
        "agentnode/sdk/keys.py",
        "    if value is None:\n        return",
        "    if value == 0:\n        return",
        _FUNCTIONS,
    ),
    mutant(
        "options-of-one-call-stay",
        "agentnode/sdk/function.py",
        "changed = copy.copy(self)",
        "changed = self",
        _FUNCTIONS,
    ),
    mutant(
        "bytes-read-as-json",
        "agentnode/sdk/signature.py",
        "if isinstance(value, bytes) and not self.result_type.is_raw:",
        "if False:",
        _FUNCTIONS,
    ),
    mutant(
        "rate-replaces-the-slots-of-a-limit",
        "coord/core/scheduling/commands.py",
        "Limit(old.name, old.slots,",
        "Limit(old.name, None,",
        f"{_NODE}::test_a_rate_is_a_limit_that_the_first_task_sets",
    ),
    mutant(
        "handler-that-does-not-stop-goes-on",
        "agentnode/runners/process_pool.py",
        "await asyncio.sleep(self._kill_after_s)",
        "await asyncio.Future()",
        f"{_NODE}::test_handlers_that_compute_run_in_processes_that_stay",
    ),
    mutant(
        "output-of-one-task-among-that-of-the-next",
        "agentnode/runners/process_main.py",
        "self._held.clear()",
        "self._held.copy()",
        "tests/unit/agentnode/test_process_pool.py",
    ),
)
