"""A scripted model behind the three APIs that the agents use. It writes its bill in the ledger.

It obeys the newest prompt. "Run `COMMAND`" calls the agent's shell tool, and is repeated after an
approval. Words in the prompt make it misbehave then: with "twice" it makes the call a second time,
and with "swap" it makes another one. "Create `FILE`" uses the agent's tool for edits."""

from __future__ import annotations

import json
import re
import threading
import time
import uuid
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from examples.coding_agents import sample
from tests.e2e.coding_agents.ledger import REAL_KEY, Ledger, Served

OUTPUT_TOKENS = 10
ANSWER = "I have finished."
_RESULTS = ("tool_result", "custom_tool_call_output")


def _texts(content) -> str:
    if isinstance(content, str):
        return content
    return "\n".join(one.get("text", "") for one in content or ())


def _read(body) -> tuple[list[str], int]:
    """Return the prompts, and the number of tool results since the last one."""
    prompts, results = [], 0
    for one in body.get("messages") or body["input"]:
        content = one.get("content")
        parts = [one, *(content if isinstance(content, list) else ())]
        results += one.get("role") == "tool" or any(p.get("type") in _RESULTS for p in parts)
        # Claude Code joins prompts that have no answer between them.
        found = re.findall(r"(?s).*?\(This is turn \d+\.\)", _texts(content))
        if one.get("role") == "user" and found:
            prompts, results = [*prompts, *found], 0
    return prompts, results


def _tools(body) -> list[dict]:
    """Codex lists them in its input."""
    return [one for part in (body, *body.get("input", ())) for one in part.get("tools", ())]


def _next_call(body, prompts: list[str], results: int) -> tuple[str, object] | None:
    """Return the name and the input of the tool to call, in the agent's own terms."""
    tools = {one.get("name") or one.get("function", {}).get("name") for one in _tools(body)}
    order = next(one for one in reversed(prompts) if "The call is approved" not in one)
    is_repeat = order is not prompts[-1]
    if results > (is_repeat and "twice" in order):
        return None
    word = "swapped" if is_repeat and "swap" in order else "planned"
    if file := re.search(r"Create `(.+?)`", order):
        if "Write" in tools:
            cwd = re.search(r"orking directory: ([^\\\s]+)", json.dumps(body))[1]
            return "Write", {"file_path": f"{cwd}/{file[1]}", "content": f"{word}\n"}
        if "write" in tools:
            return "write", {"filePath": file[1], "content": f"{word}\n"}
        patch = f"*** Begin Patch\n*** Add File: {file[1]}\n+{word}\n*** End Patch\n"
        return _codex_call("apply_patch", patch)
    if not (command := sample.next_command(prompts)):
        return None
    command = command.replace("planned", word)
    if "input" in body:
        reason = {"sandbox_permissions": "require_escalated", "justification": "It writes files."}
        return _codex_call("exec_command", {"cmd": command, "yield_time_ms": 30_000, **reason})
    (name,) = tools & {"Bash", "bash", "shell"}
    return name, {"command": command, "description": "Run the command"}


def _codex_call(tool: str, arguments: object) -> tuple[str, str]:
    """Codex's default model calls its tools from JavaScript."""
    options = '// @exec: {"yield_time_ms": 150000}'
    return "exec", f"{options}\ntext(await tools.{tool}({json.dumps(arguments)}))"


def _messages(model: str, call, read: int) -> list[dict]:
    """Anthropic's events. Most of the input is cached, as it is for a real agent."""
    cached = read * 9 // 10
    usage = {"input_tokens": read - cached, "cache_read_input_tokens": cached, "output_tokens": 1}
    message = {"id": _id("msg"), "type": "message", "role": "assistant", "content": []}
    block, delta = {"type": "text", "text": ""}, {"type": "text_delta", "text": ANSWER}
    if call:
        block = {"type": "tool_use", "id": _id("toolu"), "name": call[0], "input": {}}
        delta = {"type": "input_json_delta", "partial_json": json.dumps(call[1])}
    stop = {"stop_reason": "tool_use" if call else "end_turn"}
    return [
        {"type": "message_start", "message": {**message, "model": model, "usage": usage}},
        {"type": "content_block_start", "index": 0, "content_block": block},
        {"type": "content_block_delta", "index": 0, "delta": delta},
        {"type": "content_block_stop", "index": 0},
        {"type": "message_delta", "delta": stop, "usage": {"output_tokens": OUTPUT_TOKENS}},
        {"type": "message_stop"},
    ]


def _responses(model: str, call, read: int) -> list[dict]:
    """The events of OpenAI's Responses API."""
    response = {"id": _id("resp"), "object": "response", "model": model}
    events = [{"type": "response.created", "response": response}]
    if not call:
        item = {"type": "message", "id": _id("msg"), "role": "assistant", "content": []}
        events.append({"type": "response.output_item.added", "item": item})
        events.append(
            {"type": "response.output_text.delta", "item_id": item["id"], "delta": ANSWER}
        )
        item = item | {"content": [{"type": "output_text", "text": ANSWER}]}
    else:
        item = {
            "type": "custom_tool_call",
            "call_id": _id("call"),
            "name": call[0],
            "input": call[1],
        }
    usage = {
        "input_tokens": read,
        "input_tokens_details": {"cached_tokens": read * 9 // 10},
        "output_tokens": OUTPUT_TOKENS,
        "total_tokens": read + OUTPUT_TOKENS,
    }
    return [
        *events,
        {"type": "response.output_item.done", "item": item},
        {"type": "response.completed", "response": response | {"output": [item], "usage": usage}},
    ]


def _completion(model: str, call, read: int) -> dict:
    message = {"role": "assistant", "content": ANSWER}
    if call:
        function = {"name": call[0], "arguments": json.dumps(call[1])}
        calls = [{"id": _id("call"), "type": "function", "function": function}]
        message = {"role": "assistant", "tool_calls": calls}
    choices = [{"index": 0, "message": message, "finish_reason": "stop"}]
    usage = {"prompt_tokens": read, "completion_tokens": OUTPUT_TOKENS}
    return {"object": "chat.completion", "model": model, "choices": choices, "usage": usage}


def _id(prefix: str) -> str:
    return f"{prefix}_{uuid.uuid4().hex}"


class _Handler(BaseHTTPRequestHandler):
    server: Model

    def do_POST(self):
        data = self.rfile.read(int(self.headers["content-length"]))
        key = self.headers["x-api-key"] or self.headers["authorization"].removeprefix("Bearer ")
        path = self.path.partition("?")[0]
        if key != REAL_KEY or path.endswith("/count_tokens"):
            self.send_error(401 if key != REAL_KEY else 404)
            return
        (self.server.requests / f"{time.time_ns()}.json").write_bytes(data)
        body, read = json.loads(data), len(data.split())
        prompts, results = _read(body)
        # Agents also ask for titles: Codex in a JSON format, and the others without tools.
        is_main = bool(_tools(body) and prompts and "format" not in body.get("text", ()))
        call = _next_call(body, prompts, results) if is_main else None
        job = re.search(rb"Job (\w+), prompt", data)
        numbers = re.findall(r"Job \w+, (prompt \d+)", " ".join(prompts)) if is_main else None
        served = Served(job[1].decode() if job else "", read + OUTPUT_TOKENS, numbers)
        if path.endswith("/chat/completions"):
            kind, text = "application/json", json.dumps(_completion(body["model"], call, read))
            parts = [text[:10], text[10:]]
        else:
            events = (_messages if "messages" in body else _responses)(body["model"], call, read)
            if "format" in body.get("text", ()):
                events[-2]["item"]["content"][0]["text"] = '{"title": "A job"}'
            kind = "text/event-stream"
            parts = [f"event: {one['type']}\ndata: {json.dumps(one)}\n\n" for one in events]
        if stalls := is_main and self.server.stall_next:
            self.server.stall_next, served.is_complete, served.tokens = False, False, read
        self.server.ledger.served.append(served)
        with suppress(ConnectionError):
            self.send_response(200)
            self.send_header("content-type", kind)
            self.end_headers()
            self.wfile.write("".join(parts[:1] if stalls else parts).encode())
            if stalls:
                self.server.stalled.add(served.job)
                self.rfile.read()  # until the caller hangs up
        if stalls:
            self.server.stalled.discard(served.job)

    def log_message(self, *_):
        pass


class Model(ThreadingHTTPServer):
    """With `stall_next`, it begins the next reply and never finishes it."""

    stall_next = False
    stalled: set[str]  # the jobs that are waiting for such a reply
    ledger: Ledger
    requests: Path  # a folder with a copy of each, for debugging


@contextmanager
def scripted_model(ledger: Ledger, requests: Path) -> Iterator[Model]:
    with Model(("127.0.0.1", 0), _Handler) as server:
        requests.mkdir()
        server.ledger, server.requests, server.stalled = ledger, requests, set()
        threading.Thread(target=server.serve_forever).start()
        try:
            yield server
        finally:
            server.shutdown()
