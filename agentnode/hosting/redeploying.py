"""Serves what is declared while `Agent.serve` is active, as happens in a notebook.

Each change is a small rolling deploy. The old worker finishes its running tasks, and a new one
declares the queues, types, schedules and agents. Its new session also receives parked tasks."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from typing import Any, Final

from agentnode.base.logs import get_logger
from agentnode.errors import ClusterUnreachableError, WorkerRefusedError
from agentnode.handler.registry import Registry, declaration_listeners
from agentnode.hosting.quiet import logging_quietly, notify
from agentnode.hosting.worker import Started

Start = Callable[[Registry], AbstractAsyncContextManager[Started]]

_RETRY_S: Final = 5.0


@asynccontextmanager
async def redeploying(registry: Registry, start: Start) -> AsyncIterator[asyncio.Future[None]]:
    """Keep a worker with the latest declarations running during the block. Yield a future that is
    done once the block has ended or the current worker has failed."""
    workers = _Workers(registry, start)
    async with AsyncExitStack() as stack:
        stack.enter_context(logging_quietly())
        stack.push_async_exit(workers.close)
        declaration_listeners.append(workers.declared)
        stack.callback(declaration_listeners.remove, workers.declared)
        await workers.start()
        following = asyncio.create_task(workers.follow())
        stack.push_async_callback(asyncio.wait, [following])
        stack.callback(following.cancel)
        yield workers.stopped


class _Workers:
    def __init__(self, registry: Registry, start: Start) -> None:
        self._registry, self._start = registry, start
        self._deployed = registry  # that of the newest worker
        self._loop = asyncio.get_running_loop()
        self.stopped: asyncio.Future[None] = self._loop.create_future()
        self._changed = asyncio.Event()
        self._current: Started | None = None
        self._blocks: dict[Started, AsyncExitStack] = {}
        self._closing: set[asyncio.Task[None]] = set()

    def declared(self, registry: Registry) -> None:
        """Handle a declaration in any registry and any thread."""
        if registry is not self._registry:
            if not _supersedes(registry, self._registry):
                return
            self._registry = registry
            notify("serving the new Agent instead of the old one: rerun the cells of its handlers")
        if registry is not self._deployed:  # a worker that is still starting cannot retire yet
            self._deployed._by_type |= registry._by_type
        with suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self._outdate)

    async def start(self) -> None:
        block, self._deployed = AsyncExitStack(), self._registry
        started = self._current = await block.enter_async_context(self._start(self._registry))
        self._blocks[started] = block
        started.running.add_done_callback(lambda _: self._ended(started))
        if self._changed.is_set():
            self._outdate()

    async def follow(self) -> None:
        while await self._changed.wait():
            self._changed.clear()
            try:
                await self.start()
            except Exception as error:  # a later declaration may correct it
                log = get_logger("agentnode")
                log.warning("could not serve the new declarations", error=str(error))
                if isinstance(error, ClusterUnreachableError | WorkerRefusedError):
                    with suppress(TimeoutError):
                        async with asyncio.timeout(_RETRY_S):
                            await self._changed.wait()
                    self._changed.set()

    async def close(self, *exception: Any) -> None:
        """End all workers as if the block were theirs."""
        blocks, self._blocks, self._current = self._blocks, {}, None
        stack = AsyncExitStack()
        stack.callback(self._stop, None)
        if self._closing:
            stack.push_async_callback(asyncio.wait, [*self._closing])
        for block in blocks.values():
            stack.push_async_exit(block)
        await stack.__aexit__(*exception)

    def _outdate(self) -> None:
        if self._current is not None:
            self._current.worker._retire()
            self._current = None
        self._changed.set()

    def _ended(self, started: Started) -> None:
        if started is self._current:
            self._stop(None if started.running.cancelled() else started.running.exception())
        elif (block := self._blocks.pop(started, None)) is not None:
            closing = asyncio.create_task(block.aclose())
            self._closing.add(closing)
            closing.add_done_callback(self._closing.discard)

    def _stop(self, error: BaseException | None) -> None:
        if self.stopped.done():
            return
        if error is None:
            self.stopped.set_result(None)
        else:
            self.stopped.set_exception(error)
            self.stopped.exception()  # the worker has logged it, so asyncio need not


def _supersedes(new: Registry, old: Registry) -> bool:
    """Return whether a cell with `agent = Agent()` was run again, or such a module was reloaded.
    The tasks of the new agent would otherwise run the old code."""
    is_reloaded = new._declarations.is_reload_of(old._declarations)
    return new.version == old.version and any(
        (other := old.find(one.name, "")) is not None
        and other.queue == one.queue
        and (is_reloaded or not old._declarations.is_taken("task", other.name))
        for one in new
    )
