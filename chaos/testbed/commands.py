"""A user's shell command, which runs under `chaos.testbed.supervisor`."""

from __future__ import annotations

import asyncio
import contextlib
import os
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

from coord.common.escapes import escape_line

POLL_S = 0.02
KILL_WITHIN_S = 15.0
TAIL_BYTES = 16 * 1024
TAIL_LINES = 20
LINE_LENGTH = 300


class UserCommand:
    """A running command whose output is appended to `log`. Call `kill` in the end, even if it has
    exited."""

    def __init__(self, command: str, log: Path, environment: Mapping[str, str]) -> None:
        with log.open("ab") as output:
            self._process = subprocess.Popen(
                [sys.executable, "-P", "-m", "chaos.testbed.supervisor", command],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=output,
                bufsize=0,
                env=environment,
                start_new_session=True,  # Ctrl-C is for the harness, which stops things in order
            )
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._orders, self._replies = self._process.stdin, self._process.stdout

    @property
    def root(self) -> int:
        """The ID of the process above all processes of the command."""
        return self._process.pid

    @property
    def exit_code(self) -> int | None:
        """None while any process of the command is left."""
        return self._process.poll()

    async def wait(self, within_s: float) -> int | None:
        """Return the exit code, or None if the command still runs after `within_s` seconds."""
        return await exit_code_of(self._process, within_s)

    async def freeze(self) -> None:
        """Stop all processes with SIGSTOP, and wait until they have stopped."""
        if self._order("freeze"):
            await asyncio.to_thread(self._replies.read, 1)

    def resume(self) -> None:
        self._order("resume")

    def terminate(self) -> None:
        """Send SIGTERM to the command's process group."""
        self._order("terminate")

    def abandon(self) -> None:
        """Have all processes killed, without waiting for that."""
        self._orders.close()
        self._replies.close()

    async def kill(self) -> None:
        """Kill all processes with SIGKILL, and wait until they are gone."""
        self.abandon()
        await self.wait(KILL_WITHIN_S)

    def _order(self, order: str) -> bool:
        if self._orders.closed:
            return False
        with contextlib.suppress(BrokenPipeError):  # the command has exited
            self._orders.write(f"{order}\n".encode())
        return True


async def exit_code_of(process: subprocess.Popen[bytes], within_s: float) -> int | None:
    """Return a process's exit code, or None if it still runs after `within_s` seconds."""
    clock = asyncio.get_running_loop().time
    deadline = clock() + within_s
    while process.poll() is None and clock() < deadline:  # noqa: ASYNC110 - there is no event
        await asyncio.sleep(POLL_S)
    return process.returncode


def last_lines(log: Path) -> tuple[str, ...]:
    """Return the last lines of a log of any size, with control characters escaped."""
    try:
        with log.open("rb") as file:
            file.seek(max(0, file.seek(0, os.SEEK_END) - TAIL_BYTES))
            text = file.read(TAIL_BYTES).decode(errors="replace")
    except FileNotFoundError:
        return ()
    lines = [line for line in text.splitlines() if line.strip()][-TAIL_LINES:]
    return tuple(escape_line(line.expandtabs()[:LINE_LENGTH]) for line in lines)


def with_last_line(message: str, lines: tuple[str, ...]) -> str:
    """Return a message about a command, followed by the last line of its output."""
    return f"{message}; its last output: {lines[-1].strip()}" if lines else message
