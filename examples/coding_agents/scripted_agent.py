"""A minimal ACP agent with one tool, a shell. Like a real one, it calls a model at OPENAI_BASE_URL,
asks before it runs a command, and keeps its history in its home directory."""

from __future__ import annotations

import asyncio
import json
import os
import urllib.request
import uuid
from pathlib import Path
from typing import Any

import acp
from acp import schema

MODEL = "gpt-5-mini"
SHELL = {"type": "function", "function": {"name": "shell"}}
OPTIONS = [
    schema.PermissionOption(option_id="always", name="Always", kind="allow_always"),
    schema.PermissionOption(option_id="once", name="Once", kind="allow_once"),
]


class ScriptedAgent:
    def on_connect(self, client: acp.Client) -> None:
        self._client = client

    async def initialize(self, **_: Any) -> schema.InitializeResponse:
        offered = schema.AgentCapabilities(load_session=True)
        return schema.InitializeResponse(protocol_version=1, agent_capabilities=offered)

    async def new_session(self, **_: Any) -> schema.NewSessionResponse:
        _transcript(session_id := uuid.uuid4().hex).touch()
        return schema.NewSessionResponse(session_id=session_id)

    async def load_session(self, session_id: str, **_: Any) -> None:
        for one in _history(session_id):
            if one["role"] != "tool" and "content" in one:
                await self._report(session_id, one)

    async def prompt(self, session_id: str, prompt: list[Any], **_: Any) -> schema.PromptResponse:
        _append(session_id, {"role": "user", "content": prompt[0].text})
        while "tool_calls" in (reply := await asyncio.to_thread(_ask_model, session_id)):
            (call,) = reply["tool_calls"]
            arguments = json.loads(call["function"]["arguments"])
            asked = schema.ToolCallUpdate(
                tool_call_id=call["id"], title="shell", kind="execute", raw_input=arguments
            )
            decision = await self._client.request_permission(
                session_id=session_id, tool_call=asked, options=OPTIONS
            )
            if decision.outcome.outcome == "cancelled":
                return schema.PromptResponse(stop_reason="cancelled")
            output = await _run(arguments["command"])
            _append(session_id, reply)
            _append(session_id, {"role": "tool", "tool_call_id": call["id"], "content": output})
        _append(session_id, reply)
        await self._report(session_id, reply)
        return schema.PromptResponse(stop_reason="end_turn")

    async def _report(self, session_id: str, message: dict[str, Any]) -> None:
        text = schema.TextContentBlock(type="text", text=message["content"])
        if message["role"] == "user":
            update = schema.UserMessageChunk(session_update="user_message_chunk", content=text)
        else:
            update = schema.AgentMessageChunk(session_update="agent_message_chunk", content=text)
        await self._client.session_update(session_id=session_id, update=update)


def _transcript(session_id: str) -> Path:
    return Path.home() / f"{session_id}.jsonl"


def _history(session_id: str) -> list[dict[str, Any]]:
    return [json.loads(line) for line in _transcript(session_id).read_bytes().splitlines()]


def _append(session_id: str, message: dict[str, Any]) -> None:
    with _transcript(session_id).open("a", encoding="utf-8") as file:
        print(json.dumps(message), file=file)


def _ask_model(session_id: str) -> Any:
    body = {"model": MODEL, "messages": _history(session_id), "tools": [SHELL], "max_tokens": 1_000}
    request = urllib.request.Request(
        f"{os.environ['OPENAI_BASE_URL']}/chat/completions",
        json.dumps(body).encode(),
        {"Authorization": f"Bearer {os.environ['OPENAI_API_KEY']}"},
    )
    with urllib.request.urlopen(request) as response:
        return json.load(response)["choices"][0]["message"]


async def _run(command: str) -> str:
    pipes = asyncio.subprocess
    process = await asyncio.create_subprocess_shell(
        command, stdin=pipes.DEVNULL, stdout=pipes.PIPE, stderr=pipes.STDOUT
    )
    return (await process.communicate())[0].decode(errors="replace")


if __name__ == "__main__":
    asyncio.run(acp.run_agent(ScriptedAgent()))
