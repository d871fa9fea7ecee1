"""The client and the fence that an adapter works with."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TypeVar

from agentnode import AsyncTaskContext, NotConnectedError, current_context
from coord.client import Client, Fence
from coord.client.keys.confinement import unconfined
from coord.client.sync import Client as BlockingClient

_T = TypeVar("_T")

AnyClient = Client | BlockingClient
Work = Callable[[Client, Fence | None], Awaitable[_T]]


class Connection:
    """Runs an adapter's async code for async and blocking callers, with the given client or else
    that of the running task. Inside a task, the code also gets the task's fence. `owner` names the
    adapter's class in errors."""

    def __init__(self, client: AnyClient | None, owner: str) -> None:
        if client is not None and not isinstance(client, AnyClient):
            raise TypeError(
                f"{owner} takes a coord.client.Client or a coord.client.sync.Client,"
                f" not {type(client).__name__}"
            )
        self._client = client
        self._owner = owner
        self._loop = _running_loop()  # that of an async client, as far as it is known

    async def run(self, work: Work[_T]) -> _T:
        """Return the result of `work(client, fence)`."""
        client, fence = self._find()
        work = partial(_with_any_key, work)
        if isinstance(client, BlockingClient):
            return await asyncio.to_thread(client.call_async, lambda inner: work(inner, fence))
        self._loop = asyncio.get_running_loop()
        return await work(client, fence)

    def run_blocking(self, work: Work[_T]) -> _T:
        """Like `run`, but block this thread while the client's event loop does the work."""
        client, fence = self._find()
        work = partial(_with_any_key, work)
        if isinstance(client, BlockingClient):
            return client.call_async(lambda inner: work(inner, fence))
        ctx = current_context()
        loop = ctx.loop if isinstance(ctx, AsyncTaskContext) else self._loop
        if loop is None or not loop.is_running() or loop is _running_loop():
            raise RuntimeError(
                f"a blocking method of {self._owner} cannot use an async client here: call its"
                " async method, or pass a coord.client.sync.Client"
            )

        async def call() -> _T:
            return await work(client, fence)

        return asyncio.run_coroutine_threadsafe(call(), loop).result()

    def _find(self) -> tuple[AnyClient, Fence | None]:
        ctx = current_context()
        if ctx is not None:
            return self._client or ctx.client, ctx.fence
        if self._client is None:
            raise NotConnectedError(
                f"{self._owner} has no client, and no worker is running this code as a task:"
                " pass a client to it"
            )
        return self._client, None


async def _with_any_key(work: Work[_T], client: Client, fence: Fence | None) -> _T:
    """An adapter's prefix may be outside the client's namespace."""
    with unconfined():
        return await work(client, fence)


def _running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None
