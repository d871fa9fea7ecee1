"""The agent. It works in an ordinary directory, which follows the run from worker to worker."""

from __future__ import annotations

import difflib
import os
import shutil
import sys
import tempfile
from pathlib import Path

from agentnode import Agent, PermanentError, Retry, TaskContext, current_context
from examples.fixer.scripted import ask_model

TEST_COMMAND = "python -m unittest"
MAX_TURNS = 20

agent = Agent(queue="fixer", strict=True)


@agent.task(retry=Retry(backoff_max_ms=2_000))
def fix_tests(ctx: TaskContext, repository: str, destination: str) -> str:
    """Fix the tests of a repository. If a person approves the diff, deliver the fixed copy."""
    with ctx.workspace() as root:
        ctx.step(check_out, root, repository)
        failure = ctx.step(shell, root, TEST_COMMAND)
        messages = [{"role": "user", "content": f"Fix this failure:\n{failure}"}]
        for _ in range(MAX_TURNS):
            reply = ctx.step(ask_model, messages)
            if "tool" not in reply:
                break
            output = ctx.step(use_tool, root, reply)
            messages = [*messages, reply, {"role": "tool", "content": output}]
        if not ctx.step(tests_pass, root):
            raise PermanentError("the model has not fixed the tests")
        # No worker is needed during this wait, and any worker may continue after it.
        ctx.approve("diff", ctx.step(diff, root, repository))
        ctx.once(deliver, root, destination, key="deliver", repeatable=True)
        return reply["content"]


def use_tool(root: Path, call: dict[str, str]) -> str:
    """Tools need not be idempotent, because the changes of an interrupted step are taken back."""
    if call["tool"] == "shell":
        return shell(root, call["command"])
    return edit(root, call["path"], call["old"], call["new"])


def shell(root: Path, command: str) -> str:
    """A workspace is no sandbox. With a real model, run this in a container that mounts `root`."""
    path = os.pathsep.join([os.path.dirname(sys.executable), *os.get_exec_path()])
    environment = {"PATH": path, "PYTHONDONTWRITEBYTECODE": "1"}  # none of the worker's secrets
    ctx = current_context()
    assert isinstance(ctx, TaskContext)
    done = ctx.exec(command, cwd=root, env=environment)
    return f"exit code {done.returncode}\n{done.stdout}{done.stderr}"


def edit(root: Path, name: str, old: str, new: str) -> str:
    path = (root / name).resolve()
    if not (path.is_relative_to(root.resolve()) and path.is_file()):
        return f"the repository has no file {name}"
    text = path.read_text("utf-8")
    if text.count(old) != 1:
        return f"the old text appears {text.count(old)} times in {name}, and must appear once"
    path.write_text(text.replace(old, new), "utf-8")
    return f"edited {name}"


def tests_pass(root: Path) -> bool:
    return shell(root, TEST_COMMAND).startswith("exit code 0\n")


def check_out(root: Path, repository: str) -> None:
    """Real code would run `git clone` here."""
    shutil.copytree(repository, root, dirs_exist_ok=True)


def diff(root: Path, repository: str) -> str:
    old, new = _lines_by_file(Path(repository)), _lines_by_file(root)
    lines: list[str] = []
    for name in sorted(old.keys() | new.keys()):
        lines += difflib.unified_diff(
            old.get(name, []), new.get(name, []), f"a/{name}", f"b/{name}"
        )
    return "".join(lines)


def deliver(root: Path, destination: str) -> None:
    """Real code would run `git push`. Like a push, this is atomic and safe to repeat."""
    target = Path(destination)
    with tempfile.TemporaryDirectory(prefix=".", dir=target.parent) as staging:
        copy = shutil.copytree(root, Path(staging, "copy"))
        if not target.exists():
            os.rename(copy, target)


def _lines_by_file(folder: Path) -> dict[str, list[str]]:
    return {
        str(path.relative_to(folder)): path.read_text("utf-8", "replace").splitlines(keepends=True)
        for path in folder.rglob("*")
        if path.is_file()
    }
