"""A turn with the OpenAI Agents SDK."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from datetime import timedelta
from typing import Any

from agents import RunHooks

from agentnode import Context
from coord.integrations.chat.frameworks.history import for_model
from coord.integrations.chat.parts import Exchange, to_json
from coord.integrations.chat.tools import ToolCalls, rejection
from coord.integrations.openai_agents import run_agent
from coord.integrations.openai_agents.approvals import Decider
from coord.integrations.openai_agents.tools import _IS_ERROR


async def run(
    ctx: Context, agent: Any, earlier: Sequence[Exchange], text: str, options: dict[str, Any]
) -> Any:
    calls = ToolCalls(ctx)
    options["hooks"] = _Hooks(calls, options.get("hooks") or RunHooks())
    options.setdefault("on_approval", _User(ctx, calls))
    history = () if options.get("session") is not None else _history(earlier)
    items = [*history, {"role": "user", "content": text}]
    return await run_agent(agent, items, stream=True, **options)


class _User(Decider):
    def __init__(self, ctx: Context, calls: ToolCalls) -> None:
        self._ctx, self._calls = ctx, calls

    async def rejection(self, item: Any, timeout_ms: int | timedelta | None) -> str | None:
        arguments = _parsed(item.arguments)
        self._calls.begin(item.call_id, item.name, arguments)
        reason = await rejection(self._ctx, item.name, arguments, timeout_ms)
        if reason is not None:
            self._calls.end(item.call_id, None, failed=True)
        return reason


class _Hooks(RunHooks):
    """Shows the tool calls, and passes every event on to the caller's hooks."""

    def __init__(self, calls: ToolCalls, inner: Any) -> None:
        self._calls, self._inner = calls, inner
        for name in dir(inner):
            if name.startswith("on_") and name not in vars(_Hooks):
                setattr(self, name, getattr(inner, name))

    async def on_tool_start(self, context: Any, agent: Any, tool: Any) -> None:
        self._calls.begin(context.tool_call_id, tool.name, _parsed(context.tool_arguments))
        await self._inner.on_tool_start(context, agent, tool)

    async def on_tool_end(self, context: Any, agent: Any, tool: Any, result: Any) -> None:
        self._calls.end(context.tool_call_id, result, failed=getattr(context, _IS_ERROR, False))
        await self._inner.on_tool_end(context, agent, tool, result)


def _parsed(arguments: str | None) -> Any:
    try:
        return json.loads(arguments or "{}")
    except ValueError:
        return arguments


def _history(earlier: Sequence[Exchange]) -> Iterator[dict[str, Any]]:
    for turn in for_model(earlier):
        yield {"role": "user", "content": turn.text}
        for part in turn.parts:
            if part.kind == "text":
                yield {"role": "assistant", "content": part.value}
                continue
            call = {"call_id": part.id, "name": part.name, "arguments": to_json(part.value)}
            yield {"type": "function_call", **call}
            yield {"type": "function_call_output", "call_id": part.id, "output": part.output_text}
