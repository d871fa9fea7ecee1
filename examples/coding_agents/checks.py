"""The mistakes that the command can find before it starts a cluster or spends a token."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
from collections.abc import Iterator

# Each agent's program, its npm package, and the key that it needs.
AGENTS = {
    "claude": ("claude-agent-acp", "@agentclientprotocol/claude-agent-acp", "ANTHROPIC_API_KEY"),
    "codex": ("codex-acp", "@agentclientprotocol/codex-acp", "OPENAI_API_KEY"),
    "opencode": ("opencode", "opencode-ai", "ANTHROPIC_API_KEY"),
}


def problems(agent: str, repository: str, branch: str) -> Iterator[str]:
    """Yield one line for each mistake."""
    yield from _agent_problems(agent)
    if _git("check-ref-format", "--branch", branch).returncode:
        yield f"{branch!r} is not a valid branch name: pass another --branch"
    listed = _git("ls-remote", "--heads", "--", repository)
    if listed.returncode:
        cause = listed.stderr.strip().partition("\n")[0]
        yield f"cannot read the repository {repository}: {cause}"
    elif not listed.stdout:
        yield f"{repository} has no commits on any branch: create one first"
    elif os.path.isdir(repository):
        checkouts = _git("-C", repository, "worktree", "list", "--porcelain").stdout
        if f"branch refs/heads/{branch}" in checkouts.splitlines():
            yield f"{branch} is checked out, so git would refuse the push: pass another --branch"


def _agent_problems(agent: str) -> Iterator[str]:
    if agent in AGENTS:
        program, package, key = AGENTS[agent]
        if not os.getenv(key):
            yield f"set {key} for the model of {agent}"
        if not shutil.which(program):
            yield f"{program} is not on PATH: run `npm install -g {package}`"
        return
    if not (os.getenv("ANTHROPIC_API_KEY") or os.getenv("OPENAI_API_KEY")):
        yield "set ANTHROPIC_API_KEY or OPENAI_API_KEY for the agent's model"
    try:
        program, *_ = shlex.split(agent)
    except ValueError:
        yield f"--agent {agent!r} is not a command: check its quotes"
        return
    # A relative path refers to the job's checkout, which does not exist yet.
    is_in_checkout = "/" in program and not os.path.isabs(program)
    if not (agent == "scripted" or is_in_checkout or shutil.which(program)):
        yield f"{program} is not on PATH: install it, or pass one of {', '.join(AGENTS)} as --agent"


def _git(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(["git", *arguments], capture_output=True, text=True, check=False)
