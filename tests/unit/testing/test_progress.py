"""Progress reaches a terminal through pytest's capture, and leaves the captured streams intact."""

from __future__ import annotations

import os
import subprocess
import sys
from contextlib import suppress

import pytest

TEST = """
import asyncio
from agentnode import Agent
from coord.testing import crash_everywhere, progress

agent = Agent()
progress.PERIOD_S = 0

@agent.task()
async def work() -> None:
    print("handler's output")

async def scenario(cluster):
    cluster.work(agent)
    await (await work.submit()).result()

def test_it(capsys):
    asyncio.run(crash_everywhere(scenario, sample=2))
    out, err = capsys.readouterr()
    assert "crash point" in err and "crash point" not in out
"""


@pytest.mark.slow
def test_progress_has_its_own_lines_on_the_terminal(tmp_path):
    (tmp_path / "test_it.py").write_text(TEST)
    screen, terminal = os.openpty()
    plugins = ["--disable-plugin-autoload", "-p", "coord.pytest_plugin"]
    with subprocess.Popen(
        [sys.executable, "-m", "pytest", *plugins],
        cwd=tmp_path,
        stdout=subprocess.PIPE,
        stderr=terminal,
        text=True,
    ) as process:
        os.close(terminal)
        shown = b""
        with open(screen, "rb", buffering=0) as file, suppress(OSError):  # Linux ends with EIO
            while chunk := file.read(4096):
                shown += chunk
        out = process.stdout.read()
    assert "1 passed" in out, out
    assert "crash point" not in out
    *lines, last = shown.decode().splitlines()
    assert lines == ["", *(f"crash_everywhere: crash point {n} of 2" for n in (1, 2))]
    assert last.startswith("crash_everywhere: passed in")
