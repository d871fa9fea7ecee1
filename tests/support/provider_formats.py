"""Responses in the formats of OpenAI, Anthropic and Gemini, for mock providers."""

from __future__ import annotations

import json
from typing import Any

WORDS = ("Hello", " there", ".")
TEXT = "".join(WORDS)


def respond(path: str, request: dict[str, Any], read: int, written: int) -> tuple[str, list[bytes]]:
    """Return the content type and the pieces of the answer to a request, with this usage."""
    if "enerateContent" in path:
        whole, events = _gemini(path.rpartition("/")[2].partition(":")[0], read, written)
    elif path.endswith("/messages"):
        whole, events = _anthropic(request["model"], read, written)
    elif path.endswith("/responses"):
        whole, events = _responses(request["model"], read, written)
    else:
        whole, events = _chat(request, read, written)
    if request.get("stream") or ":stream" in path:
        return "text/event-stream", [event(one) for one in events]
    return "application/json", [json.dumps(whole).encode()]


def event(data: dict[str, Any] | str) -> bytes:
    if isinstance(data, str):
        return f"data: {data}\n\n".encode()
    name = f"event: {data['type']}\n" if "type" in data else ""
    return f"{name}data: {json.dumps(data)}\n\n".encode()


def _chat(request: dict[str, Any], read: int, written: int) -> tuple[Any, list[Any]]:
    usage = {"prompt_tokens": read, "completion_tokens": written, "total_tokens": read + written}
    head = {"id": f"c{read}", "created": 1, "model": request["model"], "object": "chat.completion"}
    message = {"role": "assistant", "content": TEXT}
    whole = {**head, "choices": [{"index": 0, "message": message, "finish_reason": "stop"}]}
    choices = [{"index": 0, "delta": {**message, "content": one}} for one in WORDS]
    choices.append({"index": 0, "delta": {}, "finish_reason": "stop"})
    head["object"] = "chat.completion.chunk"
    events = [{**head, "choices": [one], "usage": None} for one in choices]
    if (request.get("stream_options") or {}).get("include_usage"):
        events.append({**head, "choices": [], "usage": usage})
    return {**whole, "usage": usage}, [*events, "[DONE]"]


def _responses(model: str, read: int, written: int) -> tuple[Any, list[Any]]:
    usage = {"input_tokens": read, "output_tokens": written, "total_tokens": read + written}
    usage["input_tokens_details"] = {"cached_tokens": 0, "cache_write_tokens": 0}
    usage["output_tokens_details"] = {"reasoning_tokens": 0}
    text = {"type": "output_text", "text": TEXT, "annotations": []}
    item = {"type": "message", "id": "m", "role": "assistant", "status": "completed"}
    head = {"id": f"r{read}", "object": "response", "created_at": 1, "model": model, "error": None}
    head |= {"tools": [], "tool_choice": "auto", "parallel_tool_calls": True}
    whole = {**head, "status": "completed", "output": [{**item, "content": [text]}], "usage": usage}
    place = {"item_id": "m", "output_index": 0, "content_index": 0, "logprobs": []}
    return whole, [
        {"type": "response.created", "response": {**head, "output": [], "usage": None}},
        *({"type": "response.output_text.delta", "delta": one, **place} for one in WORDS),
        {"type": "response.completed", "response": whole},
    ]


def _anthropic(model: str, read: int, written: int) -> tuple[Any, list[Any]]:
    head = {"id": f"m{read}", "type": "message", "role": "assistant", "model": model}
    whole = {**head, "content": [{"type": "text", "text": TEXT}], "stop_reason": "end_turn"}
    start = {**head, "content": [], "usage": {"input_tokens": read, "output_tokens": 1}}
    deltas = [{"type": "text_delta", "text": one} for one in WORDS]
    end = {"delta": {"stop_reason": "end_turn"}, "usage": {"output_tokens": written}}
    return {**whole, "usage": {"input_tokens": read, "output_tokens": written}}, [
        {"type": "message_start", "message": start},
        {"type": "content_block_start", "index": 0, "content_block": {"type": "text", "text": ""}},
        *({"type": "content_block_delta", "index": 0, "delta": one} for one in deltas),
        {"type": "content_block_stop", "index": 0},
        {"type": "message_delta", **end},
        {"type": "message_stop"},
    ]


def _gemini(model: str, read: int, written: int) -> tuple[Any, list[Any]]:
    def piece(text: str, so_far: int, **candidate: str) -> dict[str, Any]:
        content = {"role": "model", "parts": [{"text": text}]}
        usage = {"promptTokenCount": read, "candidatesTokenCount": so_far}
        candidates = [{"content": content, **candidate}]
        return {"candidates": candidates, "usageMetadata": usage, "modelVersion": model}

    running = [piece(one, 1) for one in WORDS[:-1]]
    last = piece(WORDS[-1], written, finishReason="STOP")
    return piece(TEXT, written, finishReason="STOP"), [*running, last]
