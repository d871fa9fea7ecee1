"""`scripts/example fixer` on a user's repository, with a mock of an OpenAI-compatible API."""

import io
import json
import os
import subprocess
import sys
import threading
from functools import partial
from http.server import BaseHTTPRequestHandler, HTTPServer
from unittest.mock import patch

import pytest

from examples.fixer.__main__ import main
from examples.playground import playground
from tests.support.repositories import ROOT, git, git_environment

pytestmark = [pytest.mark.integration, pytest.mark.slow]
KEY = "key-of-the-mock"
CALLS = [
    ("edit", '{"path": '),
    ("browse", "{}"),
    ("shell", json.dumps({"command": "env; seq 100000; mkdir .venv; touch .venv/a run.log"})),
    ("edit", json.dumps({"path": "answer.txt", "old": "41", "new": "42\x1b[2K"})),
    ("shell", json.dumps({"command": "git -c user.name=a -c user.email=a@b commit -am Fix"})),
]


class ChatApi(BaseHTTPRequestHandler):
    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.headers["Authorization"] != f"Bearer {KEY}":
            self.send_error(401)
            return
        self.server.requests.append(request)
        calls = [
            {"id": str(number), "type": "function", "function": {"name": name, "arguments": text}}
            for number, (name, text) in enumerate(CALLS)
        ]
        is_first = request["messages"][-1]["role"] == "user"
        reply = {"tool_calls": calls} if is_first else {"content": "It was off by one."}
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        body = {"choices": [{"message": {"role": "assistant", **reply}}]}
        self.wfile.write(json.dumps(body).encode())


@pytest.fixture
def api():
    with HTTPServer(("127.0.0.1", 0), ChatApi) as server:
        server.requests = []
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


def arguments_for(folder, api):
    """Create a project with a failing test, and return the arguments that fix it."""
    (project := folder / "my project").mkdir()
    (project / "answer.txt").write_bytes(b"caf\xe9\r\n41\r\n")
    (project / ".gitignore").write_text("*.log\n")
    for command in ("init", "add .", "commit -m Begin"):
        git(project, *command.split())
    options = ["--base-url", f"http://127.0.0.1:{api.server_port}/v1", "--model", "mock"]
    return [project.name, *options, "--test", "grep 42 answer.txt", "--out", "fixed"]


def test_a_model_fixes_a_git_repository(tmp_path, api):
    done = subprocess.run(
        [sys.executable, "-m", "examples", "fixer", *arguments_for(tmp_path, api)],
        cwd=tmp_path,
        env=git_environment() | {"PYTHONPATH": str(ROOT), "OPENAI_API_KEY": KEY},
        input="y",
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert "\n+42" in done.stdout
    assert "\x1b" not in done.stdout
    assert "It was off by one." in done.stdout
    delivered = {one.name: one.read_bytes() for one in (tmp_path / "fixed").iterdir()}
    assert delivered == {".gitignore": b"*.log\n", "answer.txt": b"caf\xe9\r\n42\x1b[2K\r\n"}
    assert b"41" in (tmp_path / "my project/answer.txt").read_bytes()

    first, second = api.requests  # the second worker has repeated neither
    assert first["model"] == "mock"
    assert [one["function"]["name"] for one in first["tools"]] == ["shell", "edit"]
    outputs = {one["tool_call_id"]: one["content"] for one in second["messages"][3:]}
    assert [name for name, text in outputs.items() if text.startswith("invalid")] == ["0", "1"]
    assert "[output truncated]" in outputs["2"]
    assert KEY not in outputs["2"]


@pytest.mark.parametrize(
    ("key", "reply", "words"),
    [(KEY, "", "not approved"), ("wrong", "y", "the model's name and OPENAI_API_KEY")],
)
def test_nothing_is_delivered_without_an_approved_fix(
    tmp_path, api, monkeypatch, capfd, key, reply, words
):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.stdin", io.StringIO(reply))
    monkeypatch.setattr("examples.fixer.__main__.playground", partial(playground, nodes=1))
    with patch.dict(os.environ, git_environment() | {"OPENAI_API_KEY": key}):
        assert main(arguments_for(tmp_path, api)) == 1
    out, err = capfd.readouterr()
    assert words in out + err
    assert "Traceback" not in err
    assert not (tmp_path / "fixed").exists()


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ("project", "pass --base-url and --model"),
        ("--model mock", "must be given together"),
        ("project --model mock --base-url unused", "needs --out"),
        ("--out .", "must name a new folder"),
        ("--test true --chaos", "must come first"),
    ],
)
def test_inconsistent_options_are_rejected(capsys, arguments, words):
    with pytest.raises(SystemExit):
        main(arguments.split())
    assert words in capsys.readouterr().err
