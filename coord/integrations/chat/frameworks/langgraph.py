"""A turn with LangGraph. The answer is what the graph adds to `messages` in its state.

After a crash, the graph continues from a checkpoint, and the output of its finished nodes is lost.
So streamed tokens are only drafts, which the state confirms, replaces or retracts. A restarted
handler emits all messages of the state again, and readers ignore those that they have."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from langchain_core.messages import AIMessage, HumanMessage, ToolMessage, convert_to_messages

from agentnode import Context, PermanentError
from agentnode.replay.chat import mark
from coord.client.durations import Duration
from coord.integrations.agent_steps import agent_run, digest
from coord.integrations.chat.frameworks.history import for_model
from coord.integrations.chat.parts import Exchange
from coord.integrations.chat.tools import ToolCalls, rejection
from coord.integrations.langgraph.run import Audience, run_graph

_CHUNK_CHARS: Final = 4_000


async def run(
    ctx: Context, graph: Any, earlier: Sequence[Exchange], text: str, options: dict[str, Any]
) -> Any:
    if "messages" not in getattr(graph, "output_channels", ()):
        raise PermanentError("turn.run needs a compiled graph whose state has `messages`")
    configured = (options.get("config") or {}).get("configurable") or {}
    has_thread = options.get("thread_id") or configured.get("thread_id")
    history = [] if has_thread else list(_history(earlier))
    question = HumanMessage(text, id=await ctx.step(agent_run, "graph", ""))
    options["stream"] = _User(ctx, question.id, {one.id for one in history})
    given = {**options.pop("input", {}), "messages": [*history, question]}
    return await run_graph(ctx, graph, given, **options)


class _User(Audience):
    def __init__(self, ctx: Context, question: str, earlier: set[str]) -> None:
        self._ctx, self._question = ctx, question
        self._calls = ToolCalls(ctx)
        self._drafts: dict[str, list[str]] = {}
        self._seen = earlier

    def show(self, namespace: tuple[str, ...], mode: str, data: Any) -> None:
        if mode == "messages":
            message = data[0]
            if isinstance(message, AIMessage) and message.id and message.id not in self._seen:
                self._draft(message.id, str(message.text))
        elif mode == "values" and not namespace:
            self._show_state(convert_to_messages(data.get("messages", ())))

    def _show_state(self, messages: list[Any]) -> None:
        ids = [one.id or f"{self._question} {number}" for number, one in enumerate(messages)]
        if self._question in ids:
            self._seen.update(ids[: ids.index(self._question)])
        for name in [one for one in self._drafts if one not in ids]:
            self._end_draft("retract", name)
        for name, message in zip(ids, messages, strict=True):
            if name not in self._seen:
                self._seen.add(name)
                self._show_message(name, message)

    def _show_message(self, name: str, message: Any) -> None:
        if isinstance(message, ToolMessage):
            self._calls.end(message.tool_call_id, message.content, failed=message.status == "error")
        elif isinstance(message, AIMessage):
            if "".join(self._drafts.get(name, ())) != str(message.text):
                self._end_draft("retract", name)
                self._draft(name, str(message.text))
            self._end_draft("confirm", name)
            for call in message.tool_calls:
                key = digest(f"{name} {call['id']}")
                self._calls.begin(call["id"], call["name"], call["args"], key)

    def _draft(self, name: str, text: str) -> None:
        for start in range(0, len(text), _CHUNK_CHARS):
            piece = text[start : start + _CHUNK_CHARS]
            self._drafts.setdefault(name, []).append(piece)
            mark(self._ctx._run, "draft", key=digest(name), text=piece)

    def _end_draft(self, how: str, name: str) -> None:
        if self._drafts.pop(name, None):
            mark(self._ctx._run, how, key=digest(name))

    async def answer(self, question: Mapping[str, Any], timeout_ms: Duration | None) -> Any:
        ctx = self._ctx
        match question["value"]:
            case {"action_requests": [*actions]}:  # LangChain's HumanInTheLoopMiddleware
                asks = [rejection(ctx, one["name"], one["args"], timeout_ms) for one in actions]
                decisions = [
                    {"type": "approve"} if reason is None else {"type": "reject", "message": reason}
                    for reason in await asyncio.gather(*asks)
                ]
                return {"decisions": decisions}
        if question.get("response_schema", {"type": "boolean"}).get("type") != "boolean":
            raise PermanentError(
                "a chat answers an interrupt with True or False: remove its response_schema"
            )
        return await rejection(ctx, "interrupt", question["value"], timeout_ms) is None


def _history(earlier: Sequence[Exchange]) -> Iterator[Any]:
    for turn in for_model(earlier):
        yield HumanMessage(turn.text, id=f"{turn.task_id}-user")
        for part in turn.parts:
            if part.kind == "text":
                yield AIMessage(part.value, id=part.id)
            else:
                call = {"id": part.id, "name": part.name, "args": part.value}
                yield AIMessage("", id=part.id, tool_calls=[call])
                yield ToolMessage(part.output_text, id=f"{part.id}-output", tool_call_id=part.id)
