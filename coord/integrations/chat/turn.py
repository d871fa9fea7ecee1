"""What a chat handler is given."""

from __future__ import annotations

import importlib
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final

from agentnode import PermanentError
from agentnode.replay.calls.chat import shows_reasoning
from coord.integrations.agent_steps import async_context
from coord.integrations.chat.conversation import MAX_TEXT_CHARS
from coord.integrations.chat.parts import Exchange, File, text_of
from coord.integrations.chat.summaries import is_summary, summary_turn
from coord.integrations.chat.tools import setting

REPLACED_CHARS: Final = 200  # of a replaced message, by which a framework finds it in its state
_FRAMEWORKS: Final = {
    "pydantic_ai": "pydantic_ai",
    "agents": "openai_agents",
    "langgraph": "langgraph",
}


@dataclass(frozen=True)
class Turn:
    """The message that a chat handler answers. `user` is the name that `authorize` returned. Each
    of its `files` has a `name`, a `media_type`, its `data`, and that as a `data:` URL in `url`."""

    conversation: str
    text: str
    user: str = ""
    _earlier: Sequence[Exchange] = field(default=(), repr=False)
    files: Sequence[File] = field(default=(), kw_only=True)
    # The replaced turns, oldest first, with only their task IDs and the start of their text.
    _replaced: Sequence[Exchange] = field(default=(), repr=False, kw_only=True)
    _read_previous: Callable[[], Awaitable[list[Exchange]]] | None = field(
        default=None, repr=False, compare=False, kw_only=True
    )
    _store_summary: Callable[[str, str], Awaitable[None]] | None = field(
        default=None, repr=False, compare=False, kw_only=True
    )

    @property
    def messages(self) -> list[dict[str, Any]]:
        """The stored conversation and this message, each with `role` and `content`, as model APIs
        take it. The content is text or, for a message with files, a list of parts in the format of
        OpenAI's Chat Completions."""
        own = {"role": "user", "content": content_of(self.text, self.files)}
        return [*_messages(self._earlier), own]

    @property
    def _all_files(self) -> list[File]:
        return [*(file for one in self._earlier for file in one.files), *self.files]

    async def summarize(
        self, function: Callable[[list[dict[str, Any]]], Any], *, keep: int = 10
    ) -> Turn:
        """Replace all but the last `keep` earlier turns by a summary, and return this turn with the
        shorter history. Once it has completed, later turns get that history too. The user still
        sees every turn.

        `function(messages)` runs as a step and returns the summary's text. The messages begin with
        the previous summary, if there is one. If no turn is old enough, it is not called.
        """
        ctx = async_context("turn.summarize")
        if ctx is None or self._store_summary is None:
            raise RuntimeError("turn.summarize must be called inside a chat task")
        if keep < 0:
            raise PermanentError(f"keep must be a number of turns, not {keep}")
        old = self._earlier[: max(0, len(self._earlier) - keep)]
        if not old or is_summary(old[-1]):
            return self
        text = await ctx.step(function, _messages(old))
        if not isinstance(text, str) or not text.strip() or len(text) > MAX_TEXT_CHARS:
            raise PermanentError(
                f"the function of turn.summarize must return 1 to {MAX_TEXT_CHARS:,} characters of"
                " text. This turn has recorded its result, so fix it and use"
                " `coord task retry --from STEP` with that function's step"
            )
        await self._store_summary(text, through := old[-1].task_id)
        return replace(self, _earlier=[summary_turn(text, through), *self._earlier[len(old) :]])

    async def run(self, agent: Any, *, show_reasoning: bool = False, **options: Any) -> Any:
        """Answer with an agent of Pydantic AI or the OpenAI Agents SDK, or with a compiled
        LangGraph graph. It gets the conversation, and the user gets its text, tool calls and
        requests for approval. With `show_reasoning`, the user also gets the model's reasoning.

        The other options and the result are those of `agent.run`, `run_agent` or `run_graph`.
        """
        ctx = async_context("turn.run")
        if ctx is None:
            raise RuntimeError("turn.run must be called inside a chat task")
        for kind in type(agent).__mro__:
            if name := _FRAMEWORKS.get(kind.__module__.partition(".")[0]):
                glue = importlib.import_module(f"coord.integrations.chat.frameworks.{name}")
                with setting(shows_reasoning, show_reasoning):
                    return await glue.run(ctx, agent, self, options)
        raise PermanentError(
            "turn.run takes an agent of Pydantic AI or the OpenAI Agents SDK, or a compiled"
            f" LangGraph graph, not {type(agent).__module__}.{type(agent).__name__}"
        )


def content_of(text: str, files: Sequence[File]) -> str | list[dict[str, Any]]:
    """Return the content of a user's message, in the format of OpenAI's Chat Completions."""
    if not files:
        return text
    found: list[dict[str, Any]] = [{"type": "text", "text": text}] if text.strip() else []
    for one in files:
        if one.media_type.startswith("image/"):
            found.append({"type": "image_url", "image_url": {"url": one.url}})
        else:
            file = {"filename": one.name or "file.pdf", "file_data": one.url}
            found.append({"type": "file", "file": file})
    return found


def _messages(turns: Sequence[Exchange]) -> list[dict[str, Any]]:
    found = []
    for one in turns:
        if one.is_withheld:
            continue
        found.append({"role": "user", "content": content_of(one.text, one.files)})
        if answer := text_of(one.parts):
            found.append({"role": "assistant", "content": answer})
    return found
