"""docs/guides/inspecting-runs.md, with the example's own cluster, workers and dashboard."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import httpx
import pytest

from tests.support import dashboard
from tests.support.pages import DOCS, Page

pytest.importorskip("openai", reason="openai is not installed: pip install -e '.[dev]'")
pytestmark = pytest.mark.long


@pytest.fixture
def example() -> Iterator[dict[str, str]]:
    """The addresses that the served example prints."""
    command = [sys.executable, "-m", "examples", "support", "--serve"]
    with subprocess.Popen(command, cwd=DOCS.parent, stdout=subprocess.PIPE, text=True) as served:
        try:
            printed = {}
            for line in served.stdout:
                if "Ctrl-C" in line:
                    break
                name, _, value = line.partition("  ")
                printed[name] = value.strip()
            yield printed
        finally:
            served.send_signal(signal.SIGTERM)


def wait_for(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.5)


def test_from_the_most_expensive_conversation_to_the_affected_runs(
    example: dict[str, str], tmp_path: Path
) -> None:
    guide = Page("guides/inspecting-runs.md")
    shutil.copytree(DOCS.parent / "examples", tmp_path / "examples")
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    env = os.environ | {"COORD_ENDPOINTS": example["endpoints"], "PATH": path}

    def run(script: str, status: int = 0) -> str:
        done = subprocess.run(
            ["bash", "-ec", script],
            cwd=tmp_path,
            env=env,
            capture_output=True,
            text=True,
            check=False,
        )
        print(script, done.stdout, done.stderr)
        assert done.returncode == status
        return done.stdout

    def get(url: str) -> dashboard.Page:
        url = example["dashboard"] + url
        return dashboard.Page(httpx.get(url, trust_env=False, timeout=60, follow_redirects=True))

    def runs(query: str) -> list[str]:
        return get(f"/runs?{query}").texts("tbody a")

    assert "Start run" in get("/start?queue=support&type=reply").text
    run(guide.block("coord task submit --queue support"))
    wait_for(lambda: len(runs("state=suspended")) == 4 and bool(runs("type=reply&state=completed")))
    costs = run(guide.block("coord cost")).partition("\n\n")[0]  # the table of budgets follows
    assert re.findall(r"\b(ann|bob|eve)\b", costs) == ["ann", "bob", "eve"]

    (conversation,) = get(get("/cost?key=customer").link("ann")).all("tbody a")
    page = get(str(conversation.attrs["href"]))
    assert page.texts(".from-system p") == [guide.block("Answer briefly").strip()]
    (env["task"],) = re.findall(r"agentnode replay app.py (t\d+)", page.text)
    replay, check = guide.block("agentnode replay"), "agentnode check examples/support/desk.py"
    run(replay)
    run(check)

    desk = tmp_path / "examples/support/desk.py"
    desk.write_text(desk.read_text().replace("Answer briefly.", "Answer warmly."))
    assert re.search(r"-.*Answer briefly.*\n *\+.*Answer warmly", run(replay, status=1))
    assert "2 would be parked" in run(check, status=1)

    for refund in runs("type=refund"):
        run(f"coord task reject {refund} refund")
    wait_for(lambda: len(runs("type=reply&state=completed")) == 3)
    run(check)
