"""What five tenants have spent matches the provider's own bill, through faults of every kind."""

from __future__ import annotations

import asyncio
import os
import signal
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import AsyncExitStack, suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.support.extras import needs_extra

needs_extra("model-tests", "langgraph", "openai-agents", "pydantic-ai")

from agentnode import TaskFailedError
from coord.client import Budget, Client
from coord.localcluster import LocalCluster
from tests.support.agent_processes import AgentProcess, agent
from tests.support.billing_provider import BillingProvider, prompt
from tests.support.faults import STEADY, running_cluster
from tests.support.model_ways import ADAPTERS, ASYNC, STREAMED, WAYS
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.long, pytest.mark.timeout(3_000)]

TENANTS = ("acme", "bolt", "cask", "dune", "echo")
SLOTS = 12
PATIENCE_S = 600
PATIENCE_MS = PATIENCE_S * 1_000
# The first calls of the clients block a worker's event loop for seconds of CPU time. A lease that
# expired meanwhile would be charged its estimate, which is on no bill. Stops and kills do not wait
# for the lease: the work stream reports a stop, and the lease keeper a kill.
WORKER = f"--slots={SLOTS}", f"--lease-ttl-ms={PATIENCE_MS}", f"--connect-timeout-ms={PATIENCE_MS}"
SCRIPTS = ("ok", "503,ok", "ok", "429,429,ok", "ok", "drop,ok", "400")
STOPPABLE = (*ADAPTERS, *STREAMED, *ASYNC)


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    with running_cluster(tmp_path / "nodes", **STEADY) as nodes:
        yield nodes


class Traffic:
    """Submits calls, and sees each to its end."""

    def __init__(self, app: Any, provider: BillingProvider) -> None:
        self.calls = 0
        self._app, self._provider = app, provider
        self._turns: Counter[str] = Counter()

    async def _submit(self, task: Any, ways: Sequence[str], script: str) -> tuple[int, Any]:
        call, turn = self.calls, self._turns[f"{task.__name__} {script}"]
        self.calls += 1
        self._turns[f"{task.__name__} {script}"] += 1
        tenant, way = TENANTS[(call + call // 7) % len(TENANTS)], ways[turn % len(ways)]
        return call, await task.submit(tenant, way, prompt(tenant, call, script), call)

    async def ordinary(self, script: str) -> None:
        _, handle = await self._submit(self._app.ask, WAYS, script)
        with suppress(*[TaskFailedError] * (script == "400")):
            await handle.result()

    async def timed_out(self) -> None:
        _, handle = await self._submit(self._app.time_out, WAYS[::-1], "hang")
        with pytest.raises(TaskFailedError, match=r"(?i)time"):
            await handle.result()

    async def hedged(self) -> None:
        _, handle = await self._submit(self._app.hedge, (*STREAMED, *ASYNC), "hang,ok")
        await handle.result()

    async def stopped(self) -> None:
        call, handle = await self._submit(self._app.ask, STOPPABLE, "hang")
        await eventually(lambda: self._provider.seen[call], PATIENCE_S)
        await handle.cancel()

    async def mixed(self, rounds: int) -> None:
        kinds = [partial(self.ordinary, one) for one in SCRIPTS]
        kinds += [self.timed_out, self.hedged, self.stopped]
        await asyncio.gather(*(kind() for _ in range(rounds) for kind in kinds))

    async def kill(self, worker: AgentProcess, survivors: int) -> None:
        """Kill a worker while every slot of every worker has a request in flight. The survivors
        finish the calls. Without any, the calls are cancelled."""
        provider = self._provider
        held = [
            await self._submit(self._app.ask_and_mark, WAYS[::-1], "hang,ok")
            for _ in range((1 + survivors) * SLOTS)
        ]
        calls = {call for call, _ in held}
        await eventually(lambda: calls <= provider.marked, PATIENCE_S)
        worker.signal(signal.SIGKILL)
        await eventually(
            lambda: (
                sum(one.call in calls and one.state == "cut" for one in provider.requests) == SLOTS
            ),
            PATIENCE_S,
        )
        provider.released |= calls
        await asyncio.gather(*(one.result() if survivors else one.cancel() for _, one in held))


def billed_by(provider: BillingProvider, tenant: str) -> dict[str, int]:
    own = [one for one in provider.requests if one.tenant == tenant]
    states = Counter(one.state for one in own)
    read = sum(one.input_tokens for one in own if one.state == "billed")
    written = sum(one.output_tokens for one in own if one.state == "billed")
    return {
        "requests": len(own),
        "billed": states["billed"],
        "rejected": states["rejected"],
        "unknown": states["cut"],
        "input": read,
        "output": written,
        "budget without unknown": read + written,
    }


async def recorded_for(client: Client, tenant: str) -> dict[str, int]:
    report = await client.history.cost(labels={"tenant": tenant})
    total, spent = report.total, (await client.limits.get_key("tokens", tenant)).spent
    estimates = sum(one.amount for one in report.charges if one.kind == "unknown")
    assert estimates >= total.unknown_calls == total.unpriced_calls
    return {
        "requests": total.calls + total.rejected_calls,
        "billed": total.calls - total.unknown_calls,
        "rejected": total.rejected_calls,
        "unknown": total.unknown_calls,
        "input": total.input_tokens,
        "output": total.output_tokens,
        "budget without unknown": spent - estimates,
    }


async def compare(client: Client, provider: BillingProvider) -> None:
    """Wait until the records match the bill. A stopped task's worker reports in the background, and
    the history follows the log."""
    deadline = time.monotonic() + PATIENCE_S
    while True:
        wanted = {one: billed_by(provider, one) for one in TENANTS}
        found = {one: await recorded_for(client, one) for one in TENANTS}
        if found == wanted or time.monotonic() > deadline:
            break
        await asyncio.sleep(0.2)
    assert found == wanted


@pytest.mark.parametrize(
    ("rounds", "kills", "survivors"),
    [(5, 1, 0), (65, 3, 1)],
    ids=["short", "full"],
)
async def test_each_tenants_spending_matches_the_bill(
    cluster: LocalCluster,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    rounds: int,
    kills: int,
    survivors: int,
) -> None:
    """The full size makes 2,022 calls."""
    provider = BillingProvider()
    async with AsyncExitStack() as stack:
        await stack.enter_async_context(provider.serving())
        monkeypatch.setenv("PROVIDER_URL", provider.url)
        monkeypatch.setenv("COORD_ENDPOINTS", ",".join(cluster.endpoints))
        monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]), prepend=os.pathsep)
        from tests.support import billed_app

        async def start_worker() -> AgentProcess:
            arguments = "run", "tests.support.billed_app:agent", *WORKER
            return await stack.enter_async_context(agent(tmp_path, *arguments))

        async def fail_over(after_requests: int) -> None:
            await eventually(lambda: len(provider.requests) >= after_requests, PATIENCE_S)
            cluster.kill(await asyncio.to_thread(cluster.wait_for_leader, PATIENCE_MS))

        client = Client(cluster.endpoints, timeout_ms=PATIENCE_MS, session_ttl_ms=PATIENCE_MS)
        await stack.enter_async_context(client)
        await stack.enter_async_context(billed_app.agent.connect(client))
        await client.limits.set("tokens", budget=Budget(10**9), by="tenant")
        traffic = Traffic(billed_app, provider)
        workers = [await start_worker() for _ in range(survivors)]
        for number in range(kills):
            workers.append(await start_worker())
            failover = [fail_over(rounds * 4)] if number == 0 else []
            await asyncio.gather(traffic.mixed(rounds), *failover)
            await compare(client, provider)  # or the kill could lose the report of a stopped task
            await traffic.kill(workers.pop(0), survivors)
        await compare(client, provider)
        assert all(all(billed_by(provider, one).values()) for one in TENANTS)
