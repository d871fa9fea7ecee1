"""docs/guides/testing-faults.md fails with the output that it shows, and passes after its fix."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.pages import DOCS, Page

PAGE = Page("guides/testing-faults.md")
SEARCH = "await explore(refund_once)"
SHOWN = PAGE.block("The scenario fails")

pytestmark = pytest.mark.slow


def run_pytest(project: Path, shop: str, *searches: str) -> str:
    """Run the page's files and command, with one test for each call of `explore`."""
    tests = PAGE.block("# test_shop.py").replace(SEARCH, searches[0])
    for number, search in enumerate(searches[1:]):
        tests += f"\n\nasync def test_{number}():\n    {search}\n"
    files = {"shop.py": shop, "bank.py": PAGE.block("# bank.py"), "test_shop.py": tests}
    for name, text in files.items():
        (project / name).write_text(text)
    command = shlex.split(PAGE.block("asyncio_mode"))
    plugins = ["--disable-plugin-autoload", "-p", "pytest_asyncio.plugin"]
    return subprocess.run(
        [sys.executable, "-m", *command, *plugins],
        cwd=project,
        env={**os.environ, "PYTHONPATH": str(DOCS.parent)},
        capture_output=True,
        text=True,
        check=False,
    ).stdout


def test_the_search_and_the_printed_expression_fail_as_shown(tmp_path: Path) -> None:
    patient = "await explore(refund_once, seconds=200)"  # it ends at the failure
    (repeat,) = re.findall("Repeat it with: (.*)", SHOWN)
    printed = run_pytest(tmp_path, PAGE.block("# shop.py"), patient, repeat)
    for part in SHOWN.split("...\n"):
        assert printed.count(part) == 2, printed


@pytest.mark.parametrize("seconds", [1, pytest.param(30, marks=pytest.mark.long)])
def test_the_fixed_agent_passes(tmp_path: Path, seconds: int) -> None:
    imports = PAGE.block("# shop.py").partition("@agent.task")[0]
    shop = imports + PAGE.block("repeatable=True")
    printed = run_pytest(tmp_path, shop, f"await explore(refund_once, seconds={seconds})")
    assert "1 passed" in printed, printed
