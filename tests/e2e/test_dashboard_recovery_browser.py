"""A failed fan-out is recovered with one click, in Chromium."""

from __future__ import annotations

import asyncio

import pytest

from agentnode import TaskFailedError
from agentnode.config import WorkerConfig
from agentnode.runners.in_process import RegistryRunner
from agentnode.worker.worker import Worker
from coord.client import Client
from tests.support.browser import chromium
from tests.support.fan_out import ANSWERS, TOPICS, FanOut
from tests.support.rpc import local_node
from tests.support.web import served_web

pytestmark = pytest.mark.long


async def test_one_click_on_the_cause_completes_the_run() -> None:
    app, config = FanOut(), WorkerConfig(queues=("research",), slots=8)
    app.malformed.add(TOPICS[13])
    async with (
        chromium() as browser,
        local_node() as node,
        served_web(node.address) as url,
        Client(node.address, kind="worker", queues=config.queues, slots=8) as client,
        app.agent.connect(client),
    ):
        worker = Worker(client, RegistryRunner(app.agent.registry), config)
        running = asyncio.create_task(worker.run())
        try:
            handle = await app.report.submit(TOPICS)
            with pytest.raises(TaskFailedError):
                await handle.result()
            tab = await browser.tab()
            page, chain = tab.page, tab.page.locator(".chain")
            await tab.open(f"{url}/task?id={handle.task_id}")
            await tab.sees("Why it failed")
            assert "JSONDecodeError" in await chain.inner_text()
            assert await page.locator(".tree .selected a").inner_text() == "ask_model"
            assert TOPICS[13] in await page.locator("#step").inner_text()

            await chain.locator(".root").get_by_role("link", name="Step ask_model").click()
            await tab.sees("child of")
            await tab.sees("Retry from this step")

            await page.go_back()
            await tab.press("Retry from ask_model", within=chain)
            await tab.sees(ANSWERS[13])  # the parent's result
            assert await chain.count() == 0
            assert await handle.result() == ANSWERS
        finally:
            worker.stop()
            await running
    calls = {(name, topic): 1 for name in ("model", "search") for topic in TOPICS}
    assert app.ledger == calls | {("model", TOPICS[13]): 2}
