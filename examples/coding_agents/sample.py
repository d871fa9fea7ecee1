"""Three jobs that conflict in a changelog, and a scripted model for them. The project is that of
examples/fixer, so the first job to be merged must also fix a failing test."""

from __future__ import annotations

import json
import re
import shlex
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

from examples.fixer.scripted import create_repository as create_project

TEST = f"{shlex.quote(sys.executable)} -Bm unittest"
PROMPTS = [
    f"Add {name}. Run `echo '{code}' > {name}.py && echo '- Add {name}.' >> CHANGELOG.md`"
    for name, code in [("tips", "PERCENT = 15"), ("taxes", "PERCENT = 7"), ("fees", "CENTS = 30")]
]
REPAIRS = {
    "Resolve the merge conflicts": "grep -v '^[<=>]' CHANGELOG.md > both && mv both CHANGELOG.md",
    "Fix the tests": "echo 'def split(c, n): return [(c + n - 1 - i) // n for i in range(n)]'"
    " > bills.py",
}


def create_repository(folder: Path) -> None:
    create_project(folder)
    git = ["git", "-c", "user.name=Sample", "-c", "user.email=sample@example.invalid"]
    for command in ("init --quiet", "add --all", "commit --quiet --no-gpg-sign --message=Begin"):
        subprocess.run([*git, *command.split()], cwd=folder, check=True)


def next_command(prompts: list[str]) -> str | None:
    """Return the command that the newest prompt asks for."""
    for prompt in reversed(prompts):
        if "The call is approved" in prompt:
            continue  # repeat the one before
        if found := re.search(r"Run `(.+?)`", prompt):
            return found[1]
        return next((command for words, command in REPAIRS.items() if words in prompt), None)
    return None


def complete(body: dict[str, Any]) -> dict[str, Any]:
    """Answer a request to OpenAI's chat completions API. Words count as tokens."""
    messages = body["messages"]
    reply: dict[str, Any] = {"role": "assistant", "content": "Done."}
    command = next_command([one["content"] for one in messages if one["role"] == "user"])
    if command and messages[-1]["role"] == "user":
        function = {"name": "shell", "arguments": json.dumps({"command": command})}
        call = {"id": f"call-{len(messages)}", "type": "function", "function": function}
        reply = {"role": "assistant", "tool_calls": [call]}
    read, written = (len(json.dumps(one).split()) for one in (messages, reply))
    usage = {"prompt_tokens": read, "completion_tokens": written, "total_tokens": read + written}
    choice = {"index": 0, "message": reply, "finish_reason": "stop"}
    completion = {"object": "chat.completion", "model": body["model"], "choices": [choice]}
    return completion | {"usage": usage}


class _Model(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["content-length"])))
        self.send_response_only(200)
        self.send_header("content-type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(complete(body)).encode())


@contextmanager
def model_server() -> Iterator[str]:
    """Serve the scripted model during the block, and yield its URL."""
    with HTTPServer(("127.0.0.1", 0), _Model) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
