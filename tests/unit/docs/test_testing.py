"""The tests on docs/guides/testing.md pass when they are pasted into a file, and the broken one
fails."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

PAGE = (Path(__file__).parents[3] / "docs" / "guides" / "testing.md").read_text(encoding="utf-8")
PROGRAM = "\n\n".join(re.findall(r"^```python\n(.*?)^```$", PAGE, re.DOTALL | re.MULTILINE))


def outcome(folder: Path, program: str, *more: str) -> str:
    """What pytest says of the program, in a project of its own."""
    (folder / "test_guide.py").write_text(program, encoding="utf-8")
    options = ("-o", "asyncio_mode=auto", "-p", "no:cacheprovider", "-q", *more)
    command = [sys.executable, "-m", "pytest", *options, "test_guide.py"]
    return subprocess.run(
        command, cwd=folder, capture_output=True, text=True, timeout=100, check=False
    ).stdout


@pytest.mark.slow
def test_the_tests_of_the_page_pass(tmp_path: Path) -> None:
    tests = len(re.findall(r"^async def test_", PROGRAM, re.MULTILINE))
    said = outcome(tmp_path, PROGRAM)
    assert tests == 5
    assert f"{tests} passed" in said, said


@pytest.mark.slow
def test_a_step_instead_of_an_effect_fails_as_the_page_says(tmp_path: Path) -> None:
    handler = PROGRAM[PROGRAM.index("async def refund(ctx") :]
    handler = handler[: handler.index("    return")]
    broken = "async def refund(ctx: Context, order: str) -> str:\n"
    broken += "    await ctx.step(bank.refund, order)\n"
    said = outcome(tmp_path, PROGRAM.replace(handler, broken), "-k", "every_point")
    assert "assert ['order 7', 'order 7'] == ['order 7']" in said, said
    assert re.search(r"crashed before the cluster knew the outcome of step 'refund:\w+'", said)
    assert "LocalCluster(seed=0, crash_at=0)" in said
