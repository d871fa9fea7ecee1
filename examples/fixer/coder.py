"""The agent. It works in an ordinary directory, which follows the run from worker to worker."""

from __future__ import annotations

import json
import os
import shutil
import sys
import tempfile
from pathlib import Path

from agentnode import Agent, PermanentError, Retry, TaskContext, current_context, minutes
from examples.fixer.model import TOOLS, ask_model, is_scripted

TEST_COMMAND = "python -m unittest"
MAX_TURNS = 40
MAX_OUTPUT_CHARS = 20_000
COMMAND_MINUTES = 10

agent = Agent(queue="fixer")


@agent.task(retry=Retry(backoff_max_ms=2_000))
def fix_tests(
    ctx: TaskContext, repository: str, destination: str, test_command: str = TEST_COMMAND
) -> str:
    """Fix the tests of a repository. If a person approves the diff, deliver the fixed copy."""
    with ctx.workspace() as root:
        original = ctx.step(check_out, root, repository)
        report = ctx.step(shell, root, test_command)
        if has_passed(report):
            raise PermanentError(f"there is nothing to fix: `{test_command}` already passes")
        messages = [{"role": "user", "content": f"Make `{test_command}` pass:\n{report}"}]
        for _ in range(MAX_TURNS):
            reply = ctx.step(ask_model, messages)
            if "tool_calls" not in reply:
                break
            messages = [*messages, reply]
            for call in reply["tool_calls"]:
                output = ctx.step(use_tool, root, call["function"])
                answer = {"role": "tool", "tool_call_id": call["id"], "content": output}
                messages = [*messages, answer]
        report = ctx.step(shell, root, test_command)
        if not has_passed(report):
            raise PermanentError(f"the model has not fixed the tests: {report[-1_000:]}")
        # No worker is needed during this wait, and any worker may continue after it.
        ctx.approve("diff", ctx.step(diff, root, original))
        ctx.once(deliver, root, destination, key="deliver", repeatable=True)
        return str(reply.get("content", ""))


def has_passed(report: str) -> bool:
    return report.startswith("exit code 0\n")


def use_tool(root: Path, call: dict[str, str]) -> str:
    """Tools need not be idempotent, because the changes of an interrupted step are taken back."""
    try:
        match call["name"], json.loads(call["arguments"]):
            case "shell", {"command": str(command)} if "\0" not in command:
                return shell(root, command)
            case "edit", {"path": str(path), "old": str(old), "new": str(new)}:
                return edit(root, path, old, new)
    except (ValueError, PermissionError) as error:  # such as invalid JSON, which the model can fix
        return f"invalid call: {error}"
    return f"invalid call: the tools and their string parameters are {TOOLS}"


def shell(root: Path, command: str) -> str:
    """A workspace is no sandbox. With a real model, run this in a container that mounts `root`."""
    limit = minutes(COMMAND_MINUTES)
    try:
        done = _context().exec(command, cwd=root, env=_environment(), timeout_ms=limit)
    except TimeoutError:
        return f"the command timed out after {COMMAND_MINUTES} minutes"
    output, half = done.stdout_excerpt + done.stderr_excerpt, MAX_OUTPUT_CHARS // 2
    if len(output) > MAX_OUTPUT_CHARS:
        output = f"{output[:half]}\n[output truncated]\n{output[-half:]}"
    return f"exit code {done.returncode}\n{output}"


def edit(root: Path, name: str, old: str, new: str) -> str:
    """Work on bytes, so that the file keeps its encoding and its line endings."""
    path = (root / name).resolve()
    if not (path.is_relative_to(root.resolve()) and path.is_file()):
        return f"the repository has no file {name}"
    content = path.read_bytes()
    if (count := content.count(old.encode())) != 1:
        return f"the old text appears {count} times in {name}, and must appear once"
    path.write_bytes(content.replace(old.encode(), new.encode()))
    return f"edited {name}"


def check_out(root: Path, repository: str) -> str:
    """Clone a git repository or copy a plain folder, and return the ID of its tree."""
    source = Path(repository)
    is_git = (source / ".git").exists() or (source / "HEAD").is_file()
    if source.is_dir() and not is_git:
        store = shutil.ignore_patterns(".coord")  # its sockets cannot be copied
        shutil.copytree(source, root, symlinks=True, ignore=store, dirs_exist_ok=True)
        _git(root, "init")
    else:
        # Only this command gets the worker's environment, for SSH agents and credential helpers.
        env = {**os.environ, "GIT_TERMINAL_PROMPT": "0"}
        _git(root, "clone", "--no-local", "--origin=origin", "--", repository, ".", env=env)
        _git(root, "remote", "remove", "origin")
    (root / ".git/info").mkdir(exist_ok=True)
    (root / ".git/info/exclude").write_text(".venv/\nnode_modules/\n", "utf-8")
    _git(root, "add", "--all")
    return _git(root, "write-tree").strip()


def diff(root: Path, original: str) -> str:
    _git(root, "add", "--all")
    return _git(root, "diff-index", "--cached", "--patch", original)


def deliver(root: Path, destination: str) -> None:
    """Export the files that `diff` has staged. Like a push, this is atomic and safe to repeat."""
    target = Path(destination).absolute()
    with tempfile.TemporaryDirectory(prefix=".", dir=target.parent) as staging:
        _git(root, "checkout-index", "--all", f"--prefix={staging}/copy/")
        if not target.exists():
            os.rename(Path(staging, "copy"), target)


def _git(root: Path, *arguments: str, env: dict[str, str] | None = None) -> str:
    done = _context().exec(["git", *arguments], cwd=root, env=env or _environment())
    if done.returncode:
        raise PermanentError(f"git {arguments[0]} failed: {done.stderr_excerpt.strip()}")
    return done.stdout


def _environment() -> dict[str, str]:
    """Leave out the worker's secrets. Only the scripted model prefers this Python."""
    own, inherited = os.path.dirname(sys.executable), os.get_exec_path()
    path = [own, *inherited] if is_scripted() else [*inherited, own]
    home = os.path.expanduser("~")
    return {"PATH": os.pathsep.join(path), "HOME": home, "PYTHONDONTWRITEBYTECODE": "1"}


def _context() -> TaskContext:
    ctx = current_context()
    assert isinstance(ctx, TaskContext)
    return ctx
