"""What a chat handler is given."""

from __future__ import annotations

import importlib
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from agentnode import PermanentError
from coord.integrations.agent_steps import async_context
from coord.integrations.chat.parts import Exchange, text_of

_FRAMEWORKS: Final = {
    "pydantic_ai": "pydantic_ai",
    "agents": "openai_agents",
    "langgraph": "langgraph",
}


@dataclass(frozen=True)
class Turn:
    """The message that a chat handler answers. `user` is the name that `authorize` returned."""

    conversation: str
    text: str
    user: str = ""
    _earlier: Sequence[Exchange] = field(default=(), repr=False)

    @property
    def messages(self) -> list[dict[str, Any]]:
        """The text of the stored conversation and of this message, each with `role` and `content`,
        as model APIs take it."""
        found = []
        for one in self._earlier:
            found.append({"role": "user", "content": one.text})
            if answer := text_of(one.parts):
                found.append({"role": "assistant", "content": answer})
        return [*found, {"role": "user", "content": self.text}]

    async def run(self, agent: Any, **options: Any) -> Any:
        """Answer with an agent of Pydantic AI or the OpenAI Agents SDK, or with a compiled
        LangGraph graph. It gets the conversation, and the user gets its text, tool calls and
        requests for approval.

        The options and the result are those of `agent.run`, `run_agent` or `run_graph`.
        """
        ctx = async_context("turn.run")
        if ctx is None:
            raise RuntimeError("turn.run must be called inside a chat task")
        for kind in type(agent).__mro__:
            if name := _FRAMEWORKS.get(kind.__module__.partition(".")[0]):
                glue = importlib.import_module(f"coord.integrations.chat.frameworks.{name}")
                return await glue.run(ctx, agent, self._earlier, self.text, options)
        raise PermanentError(
            "turn.run takes an agent of Pydantic AI or the OpenAI Agents SDK, or a compiled"
            f" LangGraph graph, not {type(agent).__module__}.{type(agent).__name__}"
        )
