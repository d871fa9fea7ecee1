"""An application whose tenants call the provider at PROVIDER_URL in every way."""

from __future__ import annotations

import asyncio
import gc
import os
from concurrent.futures import ThreadPoolExecutor

import httpx2

from agentnode import Agent, Context, Retry, key
from tests.support.model_ways import Ways

URL = os.environ["PROVIDER_URL"]


def _ways(read_timeout_s: float) -> Ways:
    """Only reading times out, so the provider sees every request even on a busy machine."""

    def limit(request: httpx2.Request) -> None:
        request.extensions["timeout"] = httpx2.Timeout(300, read=read_timeout_s).as_dict()

    async def limit_async(request: httpx2.Request) -> None:
        limit(request)

    http = httpx2.AsyncClient(event_hooks={"request": [limit_async]})
    blocking = httpx2.Client(event_hooks={"request": [limit]})
    return Ways(URL, http, blocking, retries=1)


agent = Agent(queue="billed")
patient, impatient, signals = _ways(300), _ways(0.3), httpx2.AsyncClient(timeout=300)
# The default executor has six threads on two cores, which held blocking requests could all take.
THREADS = ThreadPoolExecutor(32)
OPTIONS = {"limits": {"tokens": 2_000}, "labels": {"tenant": key("tenant")}}


@agent.task(retry=Retry(4, backoff_initial_ms=20), **OPTIONS)
async def ask(ctx: Context, tenant: str, way: str, prompt: str, call: int) -> None:
    try:
        await patient.ask(ctx, way, prompt)
    except asyncio.CancelledError:
        # If langchain-anthropic is cancelled between two chunks, it leaves its response to the
        # garbage collector, which an idle worker does not run.
        if way == "langgraph_anthropic":
            asyncio.get_running_loop().call_later(1, gc.collect)
        raise


@agent.task(retry=Retry(1), **OPTIONS)
async def time_out(ctx: Context, tenant: str, way: str, prompt: str, call: int) -> None:
    await impatient.ask(ctx, way, prompt)


@agent.task(**OPTIONS)
async def hedge(ctx: Context, tenant: str, way: str, prompt: str, call: int) -> None:
    async def race() -> None:
        slow = asyncio.ensure_future(patient.call(way, prompt))
        await signals.get(f"{URL}/seen/{call}")
        await patient.call(way, prompt)
        slow.cancel()

    await ctx.step(race)


@agent.task(retry=Retry(4, backoff_initial_ms=20), **OPTIONS)
async def ask_and_mark(ctx: Context, tenant: str, way: str, prompt: str, call: int) -> None:
    """Mark the call once the cluster has its start, which a journal write carries at the latest."""

    async def seen() -> None:
        await signals.get(f"{URL}/seen/{call}")

    async def mark() -> None:
        await ctx.step(seen)
        await signals.get(f"{URL}/mark/{call}")

    asyncio.get_running_loop().set_default_executor(THREADS)
    await asyncio.gather(patient.ask(ctx, way, prompt), mark())
