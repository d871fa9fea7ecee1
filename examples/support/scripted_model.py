"""A server for OpenAI's chat completions API whose answers follow a script, so that the example
needs no account. It counts words as tokens."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import AsyncIterator, Callable
from typing import Any

from starlette.applications import Starlette
from starlette.requests import ClientDisconnect, Request
from starlette.responses import JSONResponse, Response, StreamingResponse
from starlette.routing import Route

from examples.support.model import Message

# How an answer begins, depending on the tone that the prompt asks for.
BRIEF = "Thank you for your patience."
WARM = "We are so glad that you wrote."


def create_app(
    word_delay_s: float = 0, bill: Callable[[str, int, int], object] | None = None
) -> Starlette:
    """`bill` gets the user, the input tokens and the output tokens of each accepted request."""

    async def complete(request: Request) -> Response:
        try:
            body = await request.json()
        except ClientDisconnect:  # its worker was killed
            return Response(status_code=400)
        reply = {"role": "assistant", **reply_to(body)}
        read, written = (len(json.dumps(one).split()) for one in (body["messages"], reply))
        if bill is not None:
            bill(body.get("user", ""), read, written)
        usage = {
            "prompt_tokens": read,
            "completion_tokens": written,
            "total_tokens": read + written,
        }
        header = {"id": "scripted", "created": 0, "model": body["model"]}
        if body.get("stream"):
            events = chunks(header, reply["content"], usage)
            return StreamingResponse(events, media_type="text/event-stream")
        reason = "tool_calls" if "tool_calls" in reply else "stop"
        choices = [{"index": 0, "message": reply, "finish_reason": reason}]
        return JSONResponse(
            {**header, "object": "chat.completion", "choices": choices, "usage": usage}
        )

    async def chunks(header: Message, text: str, usage: Message) -> AsyncIterator[str]:
        def event(**fields: Any) -> str:
            return (
                f"data: {json.dumps({**header, 'object': 'chat.completion.chunk', **fields})}\n\n"
            )

        for word in re.findall(r"\s*\S+", text):
            await asyncio.sleep(word_delay_s)
            yield event(choices=[{"index": 0, "delta": {"content": word}}])
        yield event(choices=[{"index": 0, "delta": {}, "finish_reason": "stop"}], usage=usage)
        yield "data: [DONE]\n\n"

    return Starlette(routes=[Route("/chat/completions", complete, methods=["POST"])])


def reply_to(body: dict[str, Any]) -> Message:
    """Tell the desk's three kinds of request apart by their options, and answer accordingly."""
    messages = body["messages"]
    questions = [one["content"] for one in reversed(messages) if one["role"] == "user"]
    number = re.search(r"\d+", " ".join(questions))  # the order that was mentioned last
    if "response_format" in body:
        return {"content": json.dumps({"topic": "order" if number else "other"})}
    if "tools" in body:
        last = messages[-1]
        if number and last["role"] == "user":
            return tool_call("look_up_order", number[0])
        if number and number[0] in questions[0] and last["content"].endswith("is lost."):
            return tool_call("request_refund", number[0])
        return {"content": "Done."}
    facts = messages[0]["content"].partition("Facts: ")[2]
    if facts.startswith("Order"):
        return {"content": f"{WARM if 'warmly' in messages[0]['content'] else BRIEF} {facts}"}
    return {"content": "Sorry to hear that. What is the number of your order?"}


def tool_call(name: str, order: str) -> Message:
    function = {"name": name, "arguments": json.dumps({"order": int(order)})}
    return {"tool_calls": [{"id": f"call_{name}", "type": "function", "function": function}]}
