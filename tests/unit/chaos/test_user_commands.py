"""A user's command is frozen and killed with all its processes, wherever they are."""

from __future__ import annotations

import os
import signal
import sys
from pathlib import Path

import psutil
import pytest

from chaos.testbed.commands import UserCommand, last_lines
from tests.support.waiting import eventually

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux adopts orphans")
# A child, a child in another session, and an orphan in another session.
FAMILY = "sleep 600 & echo $!; setsid sleep 600 & echo $!; (setsid sleep 600 & echo $!)"


async def family(log: Path, then: str) -> tuple[UserCommand, list[psutil.Process]]:
    command = UserCommand(f"{FAMILY}; echo $$; {then}", log, os.environ)
    await eventually(lambda: len(last_lines(log)) == 4)
    return command, [psutil.Process(int(pid)) for pid in last_lines(log)]


async def test_all_processes_are_frozen_resumed_and_killed(tmp_path: Path) -> None:
    command, processes = await family(tmp_path / "log", "wait")
    try:
        await command.freeze()
        assert {one.status() for one in processes} == {psutil.STATUS_STOPPED}
        command.resume()
        await eventually(lambda: all(one.status() != psutil.STATUS_STOPPED for one in processes))
        await command.freeze()
    finally:
        await command.kill()
    assert not any(one.is_running() for one in processes)
    assert command.exit_code == 137


async def test_a_command_that_exits_leaves_nothing_running(tmp_path: Path) -> None:
    command, processes = await family(tmp_path / "log", "wait")
    try:
        processes[-1].send_signal(signal.SIGUSR1)
        assert await command.wait(30) == 128 + signal.SIGUSR1
        assert not any(one.is_running() for one in processes)
    finally:
        await command.kill()


def test_the_end_of_a_log_is_plain_text(tmp_path: Path) -> None:
    (tmp_path / "log").write_bytes(b"x" * 100_000 + b"\n\x1b[2Jred \xff\n\n")
    assert last_lines(tmp_path / "log") == ("x" * 300, "\\x1b[2Jred \ufffd")
