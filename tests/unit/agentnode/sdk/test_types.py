"""Type checkers know the arguments and the results of the task functions of `agentnode.Agent`."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[4]
SOURCE = Path(__file__).with_name("typed.py")


def noted(text: str) -> dict[int, list[str]]:
    """Return the kinds of the errors that the file notes, by line."""
    found = {}
    for number, line in enumerate(text.splitlines(), 1):
        if mark := re.search(r"# error: (.+)", line):
            found[number] = mark[1].split()
    return found


@pytest.mark.timeout(300)
@pytest.mark.slow
def test_mypy_accepts_what_is_right_and_nothing_else() -> None:
    run = subprocess.run(
        [sys.executable, "-m", "mypy", "--strict", "--no-error-summary", str(SOURCE)],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    found: dict[int, list[str]] = {}
    for number, kind in re.findall(r"typed\.py:(\d+): error: .*\[(.+)\]$", run.stdout, re.M):
        found.setdefault(int(number), []).append(kind)
    assert found == noted(SOURCE.read_text("utf-8")), run.stdout + run.stderr
