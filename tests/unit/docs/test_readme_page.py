"""The Python of README.md runs in memory. tests/e2e/test_readme_tour.py runs the tour."""

from __future__ import annotations

import re
from pathlib import Path

from coord.testing import LocalCluster
from examples.hello import tasks as hello

ROOT = Path(__file__).parents[3]


async def test_the_editor_is_asked_once_the_article_exists(cluster: LocalCluster) -> None:
    (snippet,) = re.findall(r"```python\n(.*?)```", (ROOT / "README.md").read_text("utf-8"), re.S)
    names = dict(vars(hello))
    exec(snippet.replace("workflow()", "workflow(name='readme')"), names)
    handle = await names["article"].start("tides")
    assert str((await handle.info()).node("editor").state) == "blocked"
    cluster.work(names["agent"])
    await handle.wait_for_approval("editor")
    assert (await handle.info()).node("write").done == 2
    await handle.decide("editor")
    assert await handle.result() == "All about the history of tides. All about the future of tides."
