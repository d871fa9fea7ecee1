"""The examples of docs/guides/scheduling.md work when they are pasted into a shell, in their
order."""

from __future__ import annotations

import asyncio
import os
import re
import signal
import sys
from pathlib import Path

import pytest

from tests.support.rpc import local_node

PAGE = Path(__file__).resolve().parents[2] / "docs" / "guides" / "scheduling.md"
LEAVE = "kill %1; wait"

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]


def blocks(language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", PAGE.read_text("utf-8"), re.M | re.S)


async def output_of(address: str, *command: str) -> str:
    """Return what the command prints. It is ended with all that it has started."""
    bin_path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    process = await asyncio.create_subprocess_exec(
        *command,
        env={**os.environ, "COORD_ENDPOINTS": address, "PATH": bin_path},
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        start_new_session=True,
    )
    try:
        out, _ = await asyncio.wait_for(process.communicate(), 280)
    finally:
        if process.returncode is None:
            os.killpg(process.pid, signal.SIGKILL)
            await process.wait()
    assert process.returncode == 0, out.decode()
    return out.decode()


@pytest.mark.slow
async def test_the_examples_work_when_pasted() -> None:
    program = blocks("python")[-1]
    async with local_node() as node:
        script = ["set -e", *blocks("bash"), f"python - <<'PYTHON'\n{program}PYTHON", LEAVE]
        said = await output_of(node.address, "bash", "-c", "\n".join(script))
    assert "error:" not in said
    assert "limit 'model-api' is paused" in said
    assert "2000 of 1000000 per 1d" in said
    assert "gpu 0/2" in said
    assert "0 in use" in said
