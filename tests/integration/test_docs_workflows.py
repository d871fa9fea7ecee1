"""docs/guides/workflows.md: its programs and commands work as they stand, in their order."""

from __future__ import annotations

import asyncio
import os
import re
import signal
import sys
import types
from pathlib import Path
from typing import Any

import pytest

from coord.client import WorkflowFailedError
from coord.core.base.levels import HIGHEST_LEVEL
from coord.testing import LocalCluster
from tests.support.rpc import local_node
from tests.support.waiting import eventually

PAGE = Path(__file__).resolve().parents[2] / "docs" / "guides" / "workflows.md"
LEAVE = "kill %1; wait"

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]


def blocks(language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", PAGE.read_text("utf-8"), re.M | re.S)


@pytest.fixture
def page(monkeypatch: pytest.MonkeyPatch) -> Any:
    """All the Python of the page, one block after the other, in one module."""
    module: Any = types.ModuleType("flows_of_the_docs")
    monkeypatch.setitem(sys.modules, module.__name__, module)
    for block in blocks("python"):
        exec(compile(block, str(PAGE), "exec"), vars(module))
    return module


async def output_of(folder: Path, address: str, script: str) -> str:
    """Return what a script prints. It is ended with all that it has started."""
    bin_path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    process = await asyncio.create_subprocess_exec(
        *("bash", "-c", script),
        cwd=folder,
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


def followed() -> str:
    """Return a script that does what a reader does. `flows.py` grows, and other files are written,
    when the page comes to them."""
    steps = ["set -e"]
    for language, text in re.findall(
        r"^```(\w+)\n(.*?)^```$", PAGE.read_text("utf-8"), re.M | re.S
    ):
        if language == "bash":
            steps.append(text)
        else:
            name = "flows.py" if language == "python" else text.split()[1]
            steps.append(f"cat >> {name} <<'END_OF_BLOCK'\n{text}\n\nEND_OF_BLOCK")
    return "\n".join([*steps, LEAVE])


@pytest.mark.slow
async def test_the_commands_work_when_pasted(tmp_path: Path) -> None:
    async with local_node() as node:
        await eventually(lambda: node.server.state_machine.state.level == HIGHEST_LEVEL)
        said = await output_of(tmp_path, node.address, followed())
    assert "error:" not in said
    assert said.count("plan for raft: 20 pages, 130 letters") == 3
    assert "research.yaml: workflow research_file with 3 nodes is valid" in said
    assert "order-7 is completed" in said
    assert '"thanks for 5"' in said
    assert '"handed over with insured label for Main Street 1"' in said
    assert "1 passed" in said


async def test_the_workflows_do_what_the_page_says(page: Any) -> None:
    async with LocalCluster() as cluster:
        cluster.work(page.agent, slots=8)
        for workflow, given, result in (
            (page.research, "raft", "plan for raft: 20 pages, 130 letters"),
            (page.order, 5, "shipped after payment of 5"),
            (page.answer, "why not", "WHY NOT"),
            (page.polish, "x", "x!!!!"),
            (page.polish_twice, "x", "x!!!!!"),
        ):
            assert await (await workflow.start(given)).result() == result


async def test_a_failure_undoes_the_payment(page: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    async with LocalCluster() as cluster:
        cluster.work(page.agent)
        handle = await page.order.start(13)
        with pytest.raises(WorkflowFailedError, match="ship"):
            await handle.result()
        states = {node.name: str(node.state) for node in (await handle.info()).nodes}
    assert states == {
        "check": "done",
        "manager": "skipped",
        "pay": "compensated",
        "ship": "failed",
    }


async def test_the_test_of_the_page_passes(page: Any) -> None:
    await page.test_a_large_order_waits_for_the_manager()


async def test_an_invoice_that_nobody_pays(page: Any) -> None:
    async with LocalCluster() as cluster:
        cluster.work(page.agent)
        handle = await page.invoice.start()
        await cluster.advance(days=14, hours=1)
        assert {node.name: str(node.state) for node in (await handle.info()).nodes} == {
            "wait_for_paid": "done",
            "remind": "done",
            "thank": "skipped",
        }
