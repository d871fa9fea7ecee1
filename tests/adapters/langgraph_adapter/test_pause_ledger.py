"""With real workers, a provider gets no request during a pause, and none twice after it."""

import asyncio
import os
import signal
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph")

from coord.client import Client, TaskState
from tests.support import paused_app as app
from tests.support.agent_processes import agent
from tests.support.billing_provider import BillingProvider, prompt
from tests.support.rpc import local_node
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]
FIRST_CALLS = {0, 3, 6}
WORKER = "run", "tests.support.paused_app:agent", "--slots=4", "--lease-ttl-ms=120000"


async def test_the_ledger_stays_still(tmp_path, monkeypatch):
    provider = BillingProvider()
    prompts = [prompt("ann", n, "hang" if n in FIRST_CALLS else "ok") for n in range(9)]
    async with AsyncExitStack() as stack:
        enter = stack.enter_async_context
        node = await enter(local_node())
        await enter(provider.serving())
        monkeypatch.setenv("PROVIDER_URL", provider.url)
        monkeypatch.setenv("COORD_ENDPOINTS", node.address)
        monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]), prepend=os.pathsep)
        client = await enter(Client(node.address, timeout_ms=60_000))
        await enter(app.agent.connect(client))
        worker = await enter(agent(tmp_path, *WORKER))
        await app.campaign.submit(prompts[:3], is_nested=False)
        await app.campaign.submit(prompts[3:6], is_nested=True)
        for one in prompts[6:]:
            await client.mailboxes.send("desk/ann", one)
        await eventually(lambda: set(provider.seen) == FIRST_CALLS, 120)

        async def until_all_are(*states: TaskState) -> None:
            async with asyncio.timeout(120):
                while any(t.state not in states for t in await client.tasks.list("paused")):  # noqa: ASYNC110
                    await asyncio.sleep(0.05)

        paused = [one.task_id for one in await client.tasks.list("paused")]
        await asyncio.gather(*map(client.tasks.pause, paused))
        await (await app.ping.submit()).result()
        provider.released |= FIRST_CALLS
        await until_all_are(TaskState.SUSPENDED, TaskState.COMPLETED)
        assert provider.seen == dict.fromkeys(FIRST_CALLS, 1)

        worker.signal(signal.SIGTERM)
        await worker.wait()
        await enter(agent(tmp_path, *WORKER))
        await asyncio.gather(*map(client.tasks.resume, paused))
        await until_all_are(TaskState.COMPLETED)
        assert provider.seen == dict.fromkeys(range(9), 1)
        assert {one.state for one in provider.requests} == {"billed"}
