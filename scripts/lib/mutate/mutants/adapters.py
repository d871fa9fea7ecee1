"""Bugs in the adapters for LangGraph, A2A and MCP. Their tests need the extras."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_SAVER: Final = "tests/adapters/langgraph_adapter/test_saver.py"
_RUN: Final = "tests/adapters/langgraph_adapter/test_run.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "stale-graph-writer-is-accepted",
        "coord/integrations/langgraph/checkpoints.py",
        "if not _may_follow(expected, config, checkpoint, metadata):",
        "if False:",
        _SAVER,
    ),
    mutant(
        "checkpoints-are-not-fenced",
        "coord/integrations/langgraph/storage.py",
        "failure, fence=self.fence)",
        "failure)",
        _SAVER,
    ),
    mutant(
        "retention-breaks-delta-channels",
        "coord/integrations/langgraph/retention.py",
        "return kept | _delta_ancestors(state.records, kept)",
        "return kept",
        _SAVER,
    ),
    mutant(
        "stale-writer-changes-a-delta-channel",
        "coord/integrations/langgraph/checkpoints.py",
        "needs_head = has_delta and not _is_branching(config)",
        "needs_head = False",
        f"{_SAVER}::test_a_stale_writer_adds_nothing_to_a_delta_channel",
    ),
    mutant(
        "one-answer-serves-two-interrupts",
        "coord/integrations/langgraph/run.py",
        "if self.ctx.attempt > 1 or self.was_paused or any(task.error for task in state.tasks):",
        "if False:",
        _RUN,
    ),
    mutant(
        "stale-a2a-replica-overwrites-a-task",
        "coord/integrations/a2a.py",
        "client.kv.txn([is_current], writes",
        "client.kv.txn([], writes",
        "tests/adapters/a2a_adapter/test_store.py",
    ),
    mutant(
        "read-only-mcp-server-can-write",
        "coord/integrations/mcp/tools.py",
        "tools.signal] if allow_writes else []",
        "tools.signal]",
        "tests/adapters/mcp_adapter/test_server.py",
    ),
)
