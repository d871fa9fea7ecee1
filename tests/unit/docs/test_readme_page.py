"""The Python of README.md runs in memory. tests/e2e/test_readme_tour.py runs the tour."""

from __future__ import annotations

import re
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest

from coord.testing import LocalCluster
from examples.hello import tasks as hello

README = (Path(__file__).parents[3] / "README.md").read_text("utf-8")


async def test_the_editor_is_asked_once_the_article_exists(cluster: LocalCluster) -> None:
    (snippet,) = re.findall(r"```python\n(.*?)```", README, re.S)
    names = dict(vars(hello))
    exec(snippet.replace("workflow()", "workflow(name='readme')"), names)
    handle = await names["article"].start("tides")
    assert str((await handle.info()).node("editor").state) == "blocked"
    cluster.work(names["agent"])
    await handle.wait_for_approval("editor")
    assert (await handle.info()).node("write").done == 2
    await handle.decide("editor")
    assert await handle.result() == "All about the history of tides. All about the future of tides."


async def test_the_script_of_the_tour_runs(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (script,) = re.findall(r"<<'PYTHON'\n(.*?)asyncio.run", README, re.S)
    names: dict[str, Any] = {}
    exec(script, names)
    names["Client"] = lambda endpoints: nullcontext(cluster.client)
    monkeypatch.setenv("COORD_ENDPOINTS", "in memory")
    cluster.work(hello.agent)
    await names["main"]()
    assert '"Hello, Barbara!"\n' in (printed := capsys.readouterr().out)
    assert "holding the lock under fencing token" in printed
