"""Screenshots of the dashboard with realistic data: see scripts/screenshot."""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from urllib.parse import urlencode

from structlog.testing import capture_logs

from agentnode import Agent, Context, Node, Results, approve
from agentnode.config import WorkerConfig
from agentnode.runners.in_process import RegistryRunner
from agentnode.worker.worker import Worker
from coord.client import Budget, Client
from tests.support.browser import Browser, chromium
from tests.support.rpc import local_node
from tests.support.showcase import Showcase, showcase
from tests.support.web import served_web

README_IMAGE = Path(__file__).parents[2] / "docs" / "img" / "dashboard.png"
MAX_BYTES = 300_000
RUN = "heat-pumps-2041"
PAGES, AFFORDABLE, TOKENS = 120, 93, 4_000

agent = Agent(queue="research")


@agent.task()
async def plan(topic: str) -> str:
    await asyncio.sleep(1.1)
    return topic


@agent.task()
async def search_web(questions: str) -> list[int]:
    await asyncio.sleep(1.4)
    return list(range(PAGES))


@agent.task()
async def query_crm(questions: str) -> str:
    await asyncio.sleep(2.2)
    return "orders"


@agent.task()
async def draw_charts(rows: str) -> str:
    await asyncio.sleep(1.6)
    return "charts"


@agent.task(limits={"llm-tokens": TOKENS})
async def read_page(ctx: Context, number: int) -> str:
    await asyncio.sleep(0.4)
    return "notes"


@agent.task()
async def write_draft(notes: Results[str], charts: str) -> str:
    return "draft"


@agent.task()
async def publish(draft: str) -> str:
    return "https://reports.example.com/2041"


@agent.workflow()
def market_report(topic: str) -> Node[str]:
    questions = plan.node(topic)
    notes = read_page.map(search_web.node(questions).items, window=12)
    draft = write_draft.node(notes, draw_charts.node(query_crm.node(questions)))
    return publish.node(draft).when(approve("review").after(draft).approved)


@asynccontextmanager
async def out_of_budget(address: str) -> AsyncIterator[None]:
    """Run a workflow until its map has spent the budget."""
    config = WorkerConfig(name="research-1", queues=("research",), slots=16)
    async with (
        Client(address, name=config.name, kind="worker", queues=config.queues, slots=16) as client,
        agent.connect(client),
    ):
        await client.limits.set("llm-tokens", budget=Budget(AFFORDABLE * TOKENS))
        worker = Worker(client, RegistryRunner(agent.registry), config)
        running = asyncio.create_task(worker.run())
        try:
            await market_report.start("heat pumps", id=RUN)
            async for run in client.workflows.watch(RUN):
                if run.node("read_page").done == AFFORDABLE and run.nodes_ended == 4:
                    break
            yield
        finally:
            worker.stop()
            await running


def paths_of(show: Showcase) -> dict[str, str]:
    def path(page: str, /, **query: object) -> str:
        return f"{page}?{urlencode(query)}"

    lists = ("runs", "approvals", "queues", "limits", "workers", "locks", "keys", "audit")
    return {
        "task-finished": path("task", id=show.finished_task, step=1),
        "task-running": path("task", id=show.running_task),
        "task-dead": path("task", id=show.dead_task),
        "task-blocked": path("task", id=show.blocked_task),
        "workflow-blocked": path("workflow", id=RUN, node="write_draft", tab="nodes"),
        "workflow-failed": path("workflow", id=show.failed_workflow, tab="history"),
        "workflows": path("runs", kind="workflows"),
        "history": path("runs", history=1, queue="agents"),
        "bulk": path("bulk", action="cancel", queue="mail"),
        "approval": path("approval", workflow=show.approval_workflow, node="review"),
        "queue": path("queue", name="mail"),
        "limit": path("limit", name="per-customer"),
        "worker": path("worker", id=show.idle_worker),
        "lock": path("lock", name=show.lock),
        "topic": path("topic", name="orders"),
        "subscription": path("subscription", topic="orders", name="billing"),
        "key": path("key", name=show.key),
        **{name: name for name in lists},
        "overview": "",
    }


async def save_all(browser: Browser, url: str, show: Showcase, folder: Path) -> None:
    paths = paths_of(show)
    few = ("workflow-blocked", "task-running", "runs", "overview")
    for look, names in {"light": paths, "dark": few, "phone": few}.items():
        tab = await browser.tab(dark=look == "dark", phone=look == "phone")
        for name in names:
            await tab.open(f"{url}/{paths[name]}")
            await tab.page.screenshot(path=folder / f"{name}-{look}.png", full_page=True)
        await tab.page.close()


async def main(folder: Path | None) -> None:
    async with (
        chromium() as browser,
        local_node() as node,
        served_web(node.address) as url,
        out_of_budget(node.address),
    ):
        tab = await browser.tab(viewport={"width": 1360, "height": 1000}, device_scale_factor=1.5)
        await tab.open(f"{url}/workflow?id={RUN}")
        await tab.sees("Raise budget")
        image = await tab.page.screenshot()
        await tab.page.close()
        if len(image) > MAX_BYTES:
            raise SystemExit(f"the screenshot has {len(image):,} bytes, more than {MAX_BYTES:,}")
        README_IMAGE.write_bytes(image)
        if folder is not None:
            async with showcase(node.address) as show:
                await save_all(browser, url, show, folder)


if __name__ == "__main__":
    parser = argparse.ArgumentParser("scripts/screenshot", description=__doc__)
    parser.add_argument("directory", nargs="?", type=Path, help="where to save every page")
    with capture_logs():
        asyncio.run(main(parser.parse_args().directory))
