"""Bugs in the adapters for Pydantic AI and the OpenAI Agents SDK. Their tests need those extras."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_RUNS: Final = "tests/adapters/openai_agents_adapter/test_run_agent.py"
_SESSIONS: Final = "tests/adapters/openai_agents_adapter/test_session.py"
_PYDANTIC_AI: Final = "tests/adapters/pydantic_ai_adapter/test_durability.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "replayed-session-write-repeats",
        "coord/integrations/openai_agents/session.py",
        "conditions = [*conditions, Compare.missing(self._mark)]",
        "pass",
        f"{_RUNS}::test_an_agent_that_crashes_at_every_point_refunds_once",
    ),
    mutant(
        "session-writers-overwrite-each-other",
        "coord/integrations/openai_agents/session.py",
        "self._commit([Compare.missing(key)],",
        "self._commit([],",
        f"{_SESSIONS}::test_concurrent_adds_and_pops_hand_over_each_item_once",
    ),
    mutant(
        "unfinished-payment-becomes-a-tool-output",
        "coord/integrations/openai_agents/tools.py",
        "passing_errors_on(tool).on_invoke_tool",
        "tool.on_invoke_tool",
        f"{_RUNS}::test_the_model_is_not_told_what_the_operator_must_know",
    ),
    mutant(
        "old-answer-approves-a-later-call",
        "coord/integrations/pydantic_ai/decisions.py",
        "answer-{digest(key)}",
        "answer-{digest('')}",
        f"{_PYDANTIC_AI}::test_a_repeated_answer_does_not_approve_the_next_call",
    ),
)
