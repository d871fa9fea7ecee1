"""A turn with Pydantic AI, whose own Vercel adapter converts the history and the tool events."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterable, Sequence
from typing import Any

from pydantic_ai import DeferredToolResults, ToolDenied
from pydantic_ai.capabilities import HandleDeferredToolCalls, ReinjectSystemPrompt
from pydantic_ai.messages import FunctionToolCallEvent, FunctionToolResultEvent
from pydantic_ai.ui.vercel_ai import VercelAIAdapter, VercelAIEventStream
from pydantic_ai.ui.vercel_ai.request_types import UIMessage

from agentnode import Context, PermanentError
from coord.integrations.chat.frameworks.history import for_model
from coord.integrations.chat.parts import Exchange
from coord.integrations.chat.protocols.vercel import Vercel
from coord.integrations.chat.tools import ToolCalls, rejection
from coord.integrations.pydantic_ai import CoordDurability


async def run(
    ctx: Context, agent: Any, earlier: Sequence[Exchange], text: str, options: dict[str, Any]
) -> Any:
    durability = CoordDurability.from_agent(agent)
    if durability is None or not durability._streams:
        raise PermanentError(
            "turn.run needs an agent with capabilities=[CoordDurability(stream=True)]"
        )
    calls, converter = ToolCalls(ctx), VercelAIEventStream()

    async def show(_: Any, events: AsyncIterable[Any]) -> None:
        async for event in events:  # the model's step has already emitted the text
            if isinstance(event, FunctionToolCallEvent | FunctionToolResultEvent):
                async for chunk in converter.handle_event(event):
                    _show(calls, chunk)

    async def decide(call: Any) -> Any:
        calls.begin(call.tool_call_id, call.tool_name, call.args_as_dict())
        reason = await rejection(ctx, call.tool_name, call.args_as_dict())
        if reason is not None:
            calls.end(call.tool_call_id, None, failed=True)
        return call.tool_call_id, reason is None or ToolDenied(reason)

    async def ask(_: Any, requests: Any) -> Any:
        decisions = dict(await asyncio.gather(*map(decide, requests.approvals)))
        return DeferredToolResults(approvals=decisions) if decisions else None

    own = [HandleDeferredToolCalls(ask), ReinjectSystemPrompt()]
    options["capabilities"] = [*options.get("capabilities", ()), *own]
    options.setdefault("message_history", _history(earlier))
    return await agent.run(text, event_stream_handler=show, **options)


def _show(calls: ToolCalls, chunk: Any) -> None:
    if chunk.type == "tool-input-available":
        calls.begin(chunk.tool_call_id, chunk.tool_name, chunk.input)
    elif chunk.type == "tool-output-available":
        calls.end(chunk.tool_call_id, chunk.output)
    elif chunk.type == "tool-output-error":
        calls.end(chunk.tool_call_id, None, failed=True)


def _history(earlier: Sequence[Exchange]) -> Any:
    messages = [one for one in Vercel.messages(for_model(earlier)) if one["parts"]]
    for message in messages:
        message.pop("metadata", None)
        for part in message["parts"]:
            part.pop("providerExecuted", None)  # here it would mean a tool of the model's provider
    return VercelAIAdapter.load_messages([UIMessage.model_validate(one) for one in messages])
