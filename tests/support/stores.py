"""An embedded store for a test, and the processes that use it."""

from __future__ import annotations

import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import psutil

from tests.support.waiting import eventually

ROOT = Path(__file__).resolve().parents[2]


class Site:
    """`path` is the store's directory. `hooks` is on the import path of its nodes."""

    def __init__(self, path: Path, hooks: Path, stack: ExitStack) -> None:
        self.path = path
        self._hooks = hooks
        self._stack = stack

    def node(self) -> psutil.Process:
        return psutil.Process(int((self.path / "node.lock").read_text()))

    def patch_nodes(self, source: str) -> None:
        """Run this code in each node that the test's own process starts from now on."""
        (self._hooks / "sitecustomize.py").write_text(source)

    def python(self, *arguments: str) -> subprocess.Popen[str]:
        process = subprocess.Popen(
            [sys.executable, *arguments],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return process

    def user(self, *arguments: str) -> subprocess.Popen[str]:
        return self.python("-m", "tests.support.store_user", *arguments)


def line_of(process: subprocess.Popen[str]) -> str:
    line = process.stdout.readline().strip()
    assert line, f"the process exited with {process.wait()}"
    return line


async def until_ended(process: psutil.Process) -> None:
    def has_ended() -> bool:
        try:
            return process.status() == psutil.STATUS_ZOMBIE
        except psutil.NoSuchProcess:
            return True

    await eventually(has_ended, what="the end of the node")
