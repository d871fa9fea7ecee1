"""The prompts and replies of a graph's model calls, for agents that record inputs."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from langchain_core.callbacks import BaseCallbackHandler
from langchain_core.messages import AIMessage, HumanMessage, SystemMessage, ToolMessage

from agentnode import AsyncTaskContext
from agentnode.handler.adapters import EndCall, observe

_ROLES: Final = {
    HumanMessage: "user",
    AIMessage: "assistant",
    SystemMessage: "system",
    ToolMessage: "tool",
}
# Each provider chooses what else it reports about a call or a hosted tool, even credentials.
_SETTINGS: Final = (
    *("temperature", "top_p", "top_k", "max_tokens", "max_completion_tokens", "stop", "seed"),
    *("tool_choice", "reasoning", "reasoning_effort", "thinking", "response_format"),
)
_OF_TOOLS: Final = ("type", "name", "description", "parameters", "input_schema")


class PromptRecorder(BaseCallbackHandler):
    """Adds a journal entry for each model call when it ends."""

    run_inline = True

    def __init__(self, ctx: AsyncTaskContext) -> None:
        self._ctx = ctx
        self._running: dict[object, EndCall | None] = {}

    def on_chat_model_start(
        self, serialized: Any, messages: Any, *, run_id: object, **about: Any
    ) -> None:
        self._running[run_id] = observe(self._ctx, "model", partial(_input, messages[0], about))

    def on_llm_start(self, serialized: Any, prompts: Any, **about: Any) -> None:
        self.on_chat_model_start(serialized, [[HumanMessage(one) for one in prompts]], **about)

    def on_llm_end(self, response: Any, *, run_id: object, **_: Any) -> None:
        if end := self._running.pop(run_id, None):
            end(partial(_reply, response))

    def on_llm_error(self, error: BaseException, *, run_id: object, **_: Any) -> None:
        if end := self._running.pop(run_id, None):
            end(error)


def _input(messages: list[Any], about: dict[str, Any]) -> dict[str, Any]:
    given, metadata = about.get("invocation_params") or {}, about.get("metadata") or {}
    return {
        "model": metadata.get("ls_model_name") or given.get("_type"),
        "node": metadata.get("langgraph_node"),
        "tools": [_tool(one) for one in given.get("tools") or ()],
        "settings": {name: given[name] for name in _SETTINGS if given.get(name) is not None},
        "messages": [_message(one) for one in messages],
    }


def _tool(tool: Any) -> dict[str, Any]:
    if not isinstance(tool, dict):
        return {"name": getattr(tool, "name", type(tool).__name__)}
    fields = tool.get("function", tool)
    return {name: fields[name] for name in _OF_TOOLS if name in fields}


def _reply(response: Any) -> dict[str, Any]:
    first = response.generations[0][0]
    return _message(getattr(first, "message", None) or AIMessage(first.text))


def _message(message: Any) -> dict[str, Any]:
    roles = (role for kind, role in _ROLES.items() if isinstance(message, kind))
    found = {
        "role": next(roles, getattr(message, "role", message.type)),
        "content": message.content,
    }
    for name in "name", "tool_call_id", "tool_calls", "invalid_tool_calls":
        if value := getattr(message, name, None):
            found[name] = value
    return found
