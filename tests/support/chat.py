"""A chat endpoint without sockets, and a minimal client for its Vercel stream."""

from __future__ import annotations

import asyncio
import json
from typing import Any
from urllib.parse import unquote

from coord.integrations.chat import chat_app


class Call:
    """One request, whose response can be inspected, stalled or cut while it streams."""

    def __init__(
        self, app: Any, method: str, path: str, body: Any, kind: str, is_complete: bool = True
    ) -> None:
        self.status, self.text, self.content, self.headers = 0, "", b"", {}
        self.reading, self._grown = asyncio.Event(), asyncio.Event()
        self.reading.set()
        self._incoming: asyncio.Queue[dict] = asyncio.Queue()
        data = body if isinstance(body, bytes) else json.dumps(body).encode()
        self.send(data, is_complete=is_complete)
        path, _, query = path.partition("?")
        scope = {
            "type": "http",
            "method": method,
            "path": unquote(path),
            "query_string": query.encode(),
        }
        scope["headers"] = [(b"content-type", kind.encode()), (b"host", b"127.0.0.1")]
        self.task = asyncio.create_task(app(scope, self._incoming.get, self._send))

    async def _send(self, message: dict) -> None:
        await self.reading.wait()
        self.status = message.get("status", self.status)
        self.headers |= {
            name.decode(): value.decode() for name, value in message.get("headers", ())
        }
        self.content += message.get("body", b"")
        self.text += message.get("body", b"").decode(errors="replace")
        self._grown.set()

    def __await__(self):
        yield from asyncio.wait_for(self.task, 3_600).__await__()
        return self

    async def sees(self, text: str) -> None:
        async with asyncio.timeout(3_600):
            while text not in self.text:
                self._grown.clear()
                await self._grown.wait()

    def send(self, data: bytes, *, is_complete: bool) -> None:
        self._incoming.put_nowait(
            {"type": "http.request", "body": data, "more_body": not is_complete}
        )

    def disconnect(self) -> None:
        self._incoming.put_nowait({"type": "http.disconnect"})

    @property
    def events(self) -> list[dict]:
        return [json.loads(one[6:]) for one in self.text.split("\n\n") if one.startswith("data: {")]

    @property
    def shown(self) -> list[Any]:
        """The answer that these events leave, in the form of `brief`."""
        parts: dict[str, dict] = {}
        for event in self.events:
            kind, name = event["type"], event.get("id") or event.get("toolCallId")
            if kind == "reset-step":
                parts.clear()
            elif kind == "text-delta":
                parts.setdefault(name, {"type": "text", "text": ""})["text"] += event["delta"]
            elif kind == "tool-input-available":
                parts[name] = {**event, "type": f"tool-{event['toolName']}", "state": kind[5:]}
            elif kind == "tool-approval-request":
                parts[name]["state"] = "approval-requested"
            elif kind.startswith("tool-output"):
                parts[name] |= {**event, "type": parts[name]["type"], "state": kind[5:]}
            elif kind.startswith("data-"):
                parts[name] = event
        return [*map(brief, parts.values())]


def brief(part: dict) -> Any:
    """Return text as it is, data as (name, data), and a call as (name, input, output or state)."""
    kind, _, name = part["type"].partition("-")
    if kind == "tool":
        return name, part["input"], part.get("output", part["state"])
    return part["text"] if kind == "text" else (name, part["data"])


async def only_ada(request: Any, conversation: str) -> str | None:
    return "ada" if conversation.startswith("ada") else None


class Site:
    """One conversation of a chat task, or of an `app` that has the endpoint at `api`."""

    def __init__(self, task: Any = None, name: str = "ada", app: Any = None, api: str = "/vercel"):
        self.app = app or chat_app(task, authorize=only_ada)
        self.name, self.api = name, api

    def call(
        self, method: str, path: str, body: Any = None, kind: str = "application/json", **more: Any
    ) -> Call:
        return Call(self.app, method, path, body, kind, **more)

    def post(self, *messages: dict) -> Call:
        return self.call("POST", self.api, {"id": self.name, "messages": messages})

    def say(self, text: str, message_id: str = "") -> Call:
        parts = [{"type": "text", "text": text}]
        return self.post({"id": message_id or text, "role": "user", "parts": parts})

    def resume(self) -> Call:
        return self.call("GET", f"{self.api}/{self.name}/stream")

    def stop(self) -> Call:
        return self.call("DELETE", f"{self.api}/{self.name}/stream")

    async def messages(self) -> list[dict]:
        return json.loads((await self.call("GET", f"{self.api}/{self.name}")).text)

    async def answers(self) -> list[list[Any]]:
        return [[*map(brief, one["parts"])] for one in (await self.messages())[1::2]]

    async def decided(self, *verdicts: bool) -> dict:
        """Return the last message, with these answers to its first requests."""
        last = (await self.messages())[-1]
        asking = [one for one in last["parts"] if one.get("state") == "approval-requested"]
        for part, verdict in zip(asking[: len(verdicts)], verdicts, strict=True):
            part["state"], part["approval"]["approved"] = "approval-responded", verdict
        return last

    async def decide(self, *verdicts: bool) -> Call:
        return await self.post(await self.decided(*verdicts))
