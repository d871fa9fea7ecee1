"""docs/guides/workflow-maps.md: its snippets run."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

from coord.testing import LocalCluster
from coord.workflow.files import read_text

PAGE = Path(__file__).parents[3] / "docs" / "guides" / "workflow-maps.md"


async def test_the_workflows_of_the_page_run(cluster: LocalCluster) -> None:
    text, names = PAGE.read_text("utf-8"), dict[str, Any]()
    for block in re.findall(r"```python\n(.*?)```", text, re.DOTALL):
        exec(compile(block, str(PAGE), "exec"), names)
    cluster.work(names["agent"])
    assert [*await (await names["prices"].start("tea")).result()] == [5, 6]
    assert [*await (await names["totals"].start(["ab", "abc"], [5, 10])).result()] == [7, 27]
    assert [*await (await names["all_prices"].start()).result()] == [1, 1, 2, 2]
    (file,), workflows = re.findall(r"```yaml\n(.*?)```", text, re.DOTALL), cluster.client.workflows
    await workflows.start(read_text(file), {"skus": ["ab"], "quantities": [5]}, workflow_id="w")
    await workflows.wait("w")
    assert await workflows.results("w") == [b"7"]
