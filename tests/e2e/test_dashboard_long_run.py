"""How long Chromium takes to open a run of 5,000 model calls. Run it with -s on an idle machine."""

from __future__ import annotations

import asyncio
import statistics
import time

import pytest

from tests.support.browser import chromium
from tests.support.rpc import local_node
from tests.support.sample_run import deliberate, sample_worker
from tests.support.web import served_web

pytestmark = pytest.mark.long


async def test_a_run_of_5000_steps_opens_at_both_ends() -> None:
    async with (
        chromium() as browser,
        local_node() as node,
        served_web(node.address) as url,
        sample_worker(node.address) as client,
    ):
        tab, run = await browser.tab(), await deliberate.submit(5_000)
        while not await client.tasks.approvals(run.task_id):  # noqa: ASYNC110
            await asyncio.sleep(0.5)

        async def measure(state: str, after: int) -> None:
            times, cpu_s = [], time.process_time()
            for _ in range(5):
                began = time.perf_counter()
                await tab.open(f"{url}/task?id={run.task_id}&after={after}")
                times.append(time.perf_counter() - began)
                assert "5,000 calls" in await tab.text()
                assert await tab.page.locator(".from-user").count()
            took_s, cpu_s = statistics.median(times), (time.process_time() - cpu_s) / len(times)
            print(f"{state}, after entry {after}: {took_s:.2f} s; server CPU: {cpu_s:.2f} s")

        for after in 0, 4_900:
            await measure("waiting", after)
        await client.tasks.decide(run.task_id, "finish", approve=True)
        await run.result()
        for after in 0, 4_900:
            await measure("completed", after)
