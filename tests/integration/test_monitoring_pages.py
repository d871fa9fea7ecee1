"""The first snippets of the monitoring and autoscaling guides, with the real curl."""

from __future__ import annotations

import asyncio
import json
import tomllib

import pytest

from tests.support.containers import output_of, tool
from tests.support.metrics import exporting_node
from tests.support.pages import Page, Shell
from tests.support.web import served_web

pytestmark = pytest.mark.integration

MONITORING = Page("operations/monitoring.md")


async def run(script: str, endpoints: list[str], addresses: dict[str, str]) -> str:
    """Run the `coord` commands in this process, and return the output of the last line."""
    tool("curl")
    *commands, request = script.splitlines()
    await Shell(endpoints).run("\n".join(commands))
    for shown, real in addresses.items():
        request = request.replace(shown, real)
    request = request.replace("curl", "curl --noproxy '*'")
    return await asyncio.to_thread(output_of, "sh", "-c", request)


async def test_the_metrics_of_a_local_cluster() -> None:
    async with exporting_node() as node:
        nodes = {f" 127.0.0.1:{port}/metrics": "" for port in (7601, 7602)}
        nodes["127.0.0.1:7600/"] = f"127.0.0.1:{node.port}/"
        printed = await run(MONITORING.block("curl"), list(node.client.endpoints), nodes)
    assert printed == MONITORING.blocks("text")[0]


async def test_the_example_of_names() -> None:
    async with exporting_node(**tomllib.loads(MONITORING.blocks("toml")[0])) as node:
        for queue in ("reports", "gpu-a100", "payroll"):
            await node.client.tasks.submit(queue)
        found = await node.scrape()
    assert set(found.by("coord_queue_ready_tasks", "queue")) == {"reports", "gpu-a100", "(other)"}


async def test_the_autoscaler_and_prometheus_see_the_same_number() -> None:
    script = Page("operations/autoscaling.md").block("curl")
    async with exporting_node() as node, served_web(list(node.client.endpoints)) as url:
        printed = await run(script, list(node.client.endpoints), {"http://127.0.0.1:7700": url})
        found = await node.scrape()
    assert json.loads(printed)["wanted_slots"] == found("coord_queue_wanted_slots") == 2
