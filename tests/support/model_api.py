"""A provider's API for the real `openai` client, without sockets."""

from __future__ import annotations

import json
from typing import Any

import httpx2
import openai

from agentnode import service

BASE_URL = "http://127.0.0.1:9/v1"  # never connected to
USAGE = {"prompt_tokens": 100, "completion_tokens": 20, "total_tokens": 120}


def openai_client(transport: httpx2.AsyncBaseTransport, url: str = BASE_URL) -> openai.AsyncOpenAI:
    http = httpx2.AsyncClient(transport=transport)
    return openai.AsyncOpenAI(base_url=url, api_key="dummy", max_retries=0, http_client=http)


def rate_limited(seconds: int) -> httpx2.Response:
    error = {"message": "slow down", "type": "tokens", "code": "rate_limit_exceeded"}
    return httpx2.Response(429, headers={"retry-after": str(seconds)}, json={"error": error})


@service
class ChatApi:
    """Answers chat completions in turn, each with a response or with the words of a text."""

    def __init__(self, *script: httpx2.Response | str) -> None:
        self.requests: list[dict[str, Any]] = []
        self.client = openai_client(httpx2.MockTransport(self._answer))
        self._script = list(script)

    def _answer(self, request: httpx2.Request) -> httpx2.Response:
        body = json.loads(request.content)
        self.requests.append(body)
        text = self._script.pop(0)
        if isinstance(text, httpx2.Response):
            return text
        header = {"id": "c1", "created": 1, "model": body["model"], "object": "chat.completion"}
        if not body.get("stream"):
            message = {"role": "assistant", "content": text}
            choice = {"index": 0, "message": message, "finish_reason": "stop"}
            return httpx2.Response(200, json={**header, "choices": [choice], "usage": USAGE})
        chunks = [{"choices": [{"index": 0, "delta": {"content": one}}]} for one in text.split("|")]
        chunks.append({"choices": [{"index": 0, "delta": {}, "finish_reason": "stop"}]})
        if body.get("stream_options", {}).get("include_usage"):
            chunks.append({"choices": [], "usage": USAGE})
        header["object"] = "chat.completion.chunk"
        return event_stream("".join(f"data: {json.dumps(header | one)}\n\n" for one in chunks))


def event_stream(text: str) -> httpx2.Response:
    return httpx2.Response(200, headers={"content-type": "text/event-stream"}, text=text)
