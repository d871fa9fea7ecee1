"""What docs/reference/client.md and docs/reference/cli.md say of secured clusters works as it
stands."""

from __future__ import annotations

import asyncio
import os
import re
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from coord.provision.cluster import CREDENTIALS
from tests.support.secured_endpoint import secured_endpoint

DOCS = Path(__file__).resolve().parents[2] / "docs"


def snippet(page: str, heading: str, language: str) -> str:
    """The first block of a section."""
    section = (DOCS / page).read_text("utf-8").partition(f"## {heading}\n")[2].partition("\n## ")[0]
    found = re.search(rf"^```{language}\n(.*?)^```$", section, re.M | re.S)
    assert found is not None
    return found[1]


@pytest.fixture
async def environment(tmp_path: Path) -> AsyncIterator[dict[str, str]]:
    """That of an administrator's shell."""
    folder = tmp_path / "cluster"
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    async with secured_endpoint(folder):
        yield {**os.environ, "PATH": path, "COORD_CREDENTIALS": str(folder / CREDENTIALS)}


async def _said(folder: Path, environment: dict[str, str], *command: str) -> str:
    process = await asyncio.create_subprocess_exec(
        *command,
        cwd=folder,
        env=environment,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    out, _ = await asyncio.wait_for(process.communicate(), 200)
    assert process.returncode == 0, out.decode()
    return out.decode()


async def test_the_program_narrows_its_rights(environment: dict[str, str], tmp_path: Path) -> None:
    program = snippet("reference/client.md", "Secured clusters", "python")
    said = await _said(tmp_path, environment, sys.executable, "-c", program)
    assert said == "admin has made a token that may only read\n"


@pytest.mark.slow
async def test_the_commands_work_one_after_the_other(
    environment: dict[str, str], tmp_path: Path
) -> None:
    commands = snippet("reference/cli.md", "Who you are", "bash")
    said = await _said(tmp_path, environment, "bash", "-ec", commands)
    assert "submitter, notes" in said
    assert "each follows from the one before" in said.splitlines()[-1]
