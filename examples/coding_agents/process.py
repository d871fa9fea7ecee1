"""How each coding agent is started. It inherits only PATH from the worker."""

from __future__ import annotations

import asyncio
import io
import json
import os
import shlex
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path

from agentnode import Context, PermanentError
from examples.coding_agents.proxy import Proxy

EXIT_TIMEOUT_S = 10
CACHES = ["/home/.cache/", "/home/.npm/", "/home/.codex/tmp/"]  # not worth storing

CODEX_CONFIG = """\
model_provider = "coord"
allow_login_shell = false
check_for_update_on_startup = false
analytics = {{ enabled = false }}
feedback = {{ enabled = false }}
features = {{ apps = false, plugins = false, shell_snapshot = false }}

[model_providers.coord]
name = "coord"
base_url = "{url}/v1"
env_key = "OPENAI_API_KEY"
"""


def configure(agent: str, home: Path, proxy: Proxy) -> tuple[list[str], dict[str, str]]:
    """Return an agent's command and its whole environment. The settings send its requests to the
    proxy, make it ask before it changes anything, and turn off its telemetry and updates."""
    env = {
        "PATH": os.environ["PATH"],
        "HOME": str(home),
        "ANTHROPIC_BASE_URL": proxy.url,
        "ANTHROPIC_API_KEY": proxy.key,
        "OPENAI_BASE_URL": f"{proxy.url}/v1",
        "OPENAI_API_KEY": proxy.key,
        "NO_BROWSER": "1",
    }
    match agent:
        case "scripted":
            return [sys.executable, "-I", str(Path(__file__).with_name("scripted_agent.py"))], env
        case "claude":
            # Its default mode would edit files without asking.
            asks = ["Bash", "Edit", "NotebookEdit", "WebFetch", "Write"]
            settings = {"permissions": {"defaultMode": "default", "ask": asks}}
            _write(home / ".claude/settings.json", json.dumps(settings))
            off = "CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC DISABLE_TELEMETRY DISABLE_AUTOUPDATER"
            return ["claude-agent-acp"], env | dict.fromkeys(off.split(), "1")
        case "codex":
            _write(home / ".codex/config.toml", CODEX_CONFIG.format(url=proxy.url))
            # Codex replays its history from this index, but its model gets the transcript. With
            # the index rebuilt, a replay shows what the transcript has lost.
            for index in home.glob(".codex/thread_history_*.sqlite*"):
                index.unlink()
            return ["codex-acp"], env | {"INITIAL_AGENT_MODE": "read-only"}
        case "opencode":
            config = {
                "model": "anthropic/claude-sonnet-4-5",
                "enabled_providers": ["anthropic"],
                "provider": {"anthropic": {"options": {"baseURL": f"{proxy.url}/v1"}}},
                "permission": {"bash": "ask", "edit": "ask", "webfetch": "ask"},
                "share": "disabled",
            }
            for one in ("AUTOUPDATE", "DEFAULT_PLUGINS", "LSP_DOWNLOAD", "MODELS_FETCH"):
                env[f"OPENCODE_DISABLE_{one}"] = "1"
            env |= {"OPENCODE_CONFIG_CONTENT": json.dumps(config), "npm_config_offline": "true"}
            return ["opencode", "acp"], env
    return shlex.split(agent), env


def _write(path: Path, text: str) -> None:
    path.parent.mkdir(exist_ok=True)
    path.write_text(text, "utf-8")


@asynccontextmanager
async def agent_process(
    ctx: Context, tasks: asyncio.TaskGroup, agent: str, root: Path, proxy: Proxy
) -> AsyncIterator[tuple[asyncio.StreamWriter, asyncio.StreamReader]]:
    """Run the agent, and yield its standard input and output.

    `ctx.exec` ends the whole process tree after a cancellation or a crash of the worker. It does
    not stream, so a shell connects the agent to two named pipes."""
    command, env = configure(agent, root / "home", proxy)

    async def run(folder: str, stdin: asyncio.StreamWriter) -> None:
        redirected = ["sh", "-c", 'exec "$@" < "$0/stdin" > "$0/stdout"', folder, *command]
        done = await ctx.exec(redirected, cwd=root / "repo", env=env)
        log = done.stderr_excerpt.strip()[-1_000:]
        if done.returncode in (126, 127):  # the shell's codes for a command that cannot start
            raise PermanentError(f"install {command[0]} on the worker: {log}")
        if not stdin.is_closing():
            raise RuntimeError(f"{agent} exited with code {done.returncode}: {log}")

    async with _named_pipes() as (folder, stdin, stdout):
        process = tasks.create_task(run(folder, stdin))
        try:
            yield stdin, stdout
            stdin.close()  # the agent saves its session and exits
            await asyncio.wait([process], timeout=EXIT_TIMEOUT_S)
        finally:
            process.cancel()


@asynccontextmanager
async def _named_pipes() -> AsyncIterator[tuple[str, asyncio.StreamWriter, asyncio.StreamReader]]:
    loop, reader = asyncio.get_running_loop(), asyncio.StreamReader()
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        stdin, stdout = Path(folder, "stdin"), Path(folder, "stdout")
        os.mkfifo(stdin)
        os.mkfifo(stdout)
        # Opening one end of a pipe blocks until the other is open, so we also hold the other ends.
        stack.callback(os.close, os.open(stdin, os.O_RDONLY | os.O_NONBLOCK))
        outgoing, protocol = await loop.connect_write_pipe(
            lambda: asyncio.StreamReaderProtocol(asyncio.StreamReader()), io.FileIO(stdin, "w")
        )
        stack.callback(outgoing.close)
        incoming, _ = await loop.connect_read_pipe(
            lambda: asyncio.StreamReaderProtocol(reader), io.FileIO(stdout, "r+")
        )
        stack.callback(incoming.close)
        yield folder, asyncio.StreamWriter(outgoing, protocol, None, loop), reader
