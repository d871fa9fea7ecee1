"""Recognizes chat messages in recorded JSON, so that a page can show them as a conversation.

It knows the shapes of OpenAI's two APIs, Anthropic, Gemini, pydantic-ai and LangChain. An item or
part of any other shape is kept as JSON, so a conversation never looks shorter than it was."""

from __future__ import annotations

import json
from typing import Any, Final, NamedTuple

_MAX_DEPTH: Final = 4
_WRAPPERS: Final = ("messages", "choices", "candidates", "message", "output", "response", "content")
_ROLES: Final = {
    "human": "user",
    "ai": "assistant",
    "system": "system",
    "tool": "tool",
    "model": "assistant",
}
_ROLE_OF_PART: Final = {"system-prompt": "system", "tool-return": "tool"}
_CALLS: Final = ("function", "function_call", "tool_use", "tool_call", "tool-call")
_RESULTS: Final = ("function_call_output", "tool_result", "tool-return")
_THOUGHTS: Final = ("thinking", "reasoning")


class Part(NamedTuple):
    """A piece of a message. `kind` is text, thinking, call, result or data. `name` is a tool's."""

    kind: str
    text: str
    name: str = ""


class Message(NamedTuple):
    role: str
    parts: list[Part]


def said(role: str, text: str) -> Message:
    """Return a message of plain text."""
    return Message(role, [Part("text", text)])


def parsed(data: bytes) -> Any:
    """Return a value as JSON, or None if it is something else."""
    try:
        return json.loads(data)
    except ValueError, RecursionError:
        return None


def as_text(value: Any) -> str:
    """Return text as it is, and anything else as JSON."""
    try:
        return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    except RecursionError:
        return "(nested too deeply to show)"


def messages_in(value: Any, depth: int = _MAX_DEPTH) -> list[Message]:
    """Return the messages of a prompt or a response; none if the value is neither."""
    if not depth:
        return []
    if isinstance(value, list):
        found = [messages_in(one, depth - 1) for one in value]
        if not any(found):
            return []
        pairs = zip(value, found, strict=True)
        return [one for item, known in pairs for one in known or [Message("other", _parts(item))]]
    if not isinstance(value, dict):
        return []
    inner = (messages_in(value[name], depth - 1) for name in _WRAPPERS if name in value)
    return _messages_of(value) or next(filter(None, inner), [])


def _messages_of(item: dict[str, Any]) -> list[Message]:
    kind, parts = item.get("type"), item.get("parts")
    if item.get("kind") in ("request", "response") and isinstance(parts, list):  # pydantic-ai
        if item["kind"] == "response":
            return [Message("assistant", _parts(parts))]
        first = [said("system", as_text(text))] if (text := item.get("instructions")) else []
        return first + [
            Message(_ROLE_OF_PART.get(_kind(one), "user"), _parts(one)) for one in parts
        ]
    is_flat_part = "role" in item and kind in ("tool-call", "tool-return", "thinking")
    if kind in ("function_call", "function_call_output", "reasoning") or is_flat_part:
        return [Message("tool" if kind in _RESULTS else "assistant", _parts(item))]
    role = item.get("role") or _ROLES.get(_kind(item))
    names = [name for name in ("content", "parts", "refusal", "tool_calls") if name in item]
    if not isinstance(role, str) or not names:
        return []
    return [Message(_ROLES.get(role, role), [one for name in names for one in _parts(item[name])])]


def _parts(content: Any) -> list[Part]:
    items = content if isinstance(content, list) else [content]
    return [_part(one) for one in items if one not in (None, "")]


def _kind(item: Any) -> str:
    kind = _first(item, "part_kind", "type") if isinstance(item, dict) else ""
    return kind if isinstance(kind, str) else ""


def _part(item: Any) -> Part:
    if not isinstance(item, dict):
        return Part("text" if isinstance(item, str) else "data", as_text(item))
    kind, inner = _kind(item), _first(item, "function", "function_call", "functionCall")
    tool = inner if isinstance(inner, dict) else item
    name = as_text(_first(tool, "name", "tool_name"))
    if kind in _CALLS or tool is inner:
        return Part("call", as_text(_first(tool, "arguments", "args", "input")), name)
    if kind in _RESULTS:
        return Part("result", as_text(_first(item, "content", "output")), name)
    text = _first(item, "text", "content", "thinking", "summary", "refusal")
    if kind in _THOUGHTS:
        return Part("thinking", as_text(text or ""))
    return Part("text", text) if text and isinstance(text, str) else Part("data", as_text(item))


def _first(item: dict[str, Any], *names: str) -> Any:
    return next((item[name] for name in names if item.get(name) is not None), "")
