"""Bugs on the way of output from handlers to readers, and in the reuse of results."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_LEADER: Final = "tests/unit/node/runtime/test_task_output.py"
_MODEL: Final = "tests/property/test_output_model.py"
_NODE: Final = "tests/integration/test_node_output.py"
_DURABLE: Final = "tests/unit/agentnode/replay/test_durable_output.py"
_CACHE: Final = "tests/unit/testing/test_result_cache.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "step-is-recorded-without-its-output",
        "agentnode/replay/execution/output.py",
        "if self._draft.steps or self._unsent:",
        "if False:",
        _DURABLE,
    ),
    mutant(
        "reader-keeps-replaced-output",
        "coord/node/rpc/services/tasks/stored_output.py",
        "if at < 0 or segments[at].entry.token != token:",
        "if at < 0:",
        _DURABLE,
    ),
    mutant(
        "cache-ignores-the-age-that-a-task-accepts",
        "coord/core/tasks/cache/hits.py",
        "min(entry.expires_at_ms, entry.stored_ms + task.options.cache_ms)",
        "entry.expires_at_ms",
        _CACHE,
    ),
    mutant(
        "cache-mixes-versions",
        "coord/core/tasks/cache/hits.py",
        "(version == wanted or is_live) and ",
        "",
        _CACHE,
    ),
    mutant(
        "chunk-that-comes-again-is-kept-twice",
        "coord/node/runtime/output/kept.py",
        "if number > self.last:",
        "if number:",
        "tests/unit/node/runtime/test_output_kept.py",
    ),
    mutant(
        "output-of-a-dead-attempt-is-shown",
        "coord/node/runtime/output/task_output.py",
        "if task.token > reader.token:",
        "if not reader.token:",
        _LEADER,
    ),
    mutant(
        "new-leader-says-that-there-was-no-output",
        "coord/node/runtime/output/task_output.py",
        "return 0 if is_kept and not self._has_missed(task) else None",
        "return 0",
        _LEADER,
    ),
    mutant(
        "output-taken-from-whoever-sends-it",
        "coord/node/rpc/services/tasks/output.py",
        "        if refused is None:\n            chunks",
        "        if True:\n            chunks",
        f"{_NODE}::test_only_the_current_token_may_write",
    ),
    mutant(
        "output-of-an-earlier-term-taken",
        "coord/node/rpc/services/tasks/output.py",
        "if request.term != self._backend.leadership.term:",
        "if not request.term:",
        f"{_NODE}::test_a_request_of_an_earlier_term_changes_nothing",
    ),
    mutant(
        "another-leader-gets-no-earlier-output",
        "coord/client/tasks/emitted.py",
        "self._waiting, self._taken = self._taken, _Chunks()",
        "self._taken = _Chunks()",
        _MODEL,
    ),
    mutant(
        "missing-chunks-without-a-gap",
        "coord/client/tasks/output_position.py",
        "        if missing:\n",
        "        if missing < 0:\n",
        _MODEL,
    ),
    mutant(
        "task-ends-before-its-last-chunk",
        "coord/client/tasks/work.py",
        "await self._emitter.flush(keys, deadline.remaining_s / 2)",
        "await asyncio.sleep(0)",
        "tests/integration/test_client_output.py::"
        "test_what_is_emitted_at_once_comes_before_the_end",
    ),
)
