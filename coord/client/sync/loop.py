"""An event loop in a thread of its own, for callers that have none."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import sys
import threading
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterator
from contextlib import AbstractAsyncContextManager
from typing import Any, Final, TypeVar

from coord.client.primitives.observers import Acquired, Observer, on_grant
from coord.client.transport.errors import ClientClosedError, CoordError
from coord.client.transport.forks import check_same_process, forks

T = TypeVar("T")

_IN_CALLBACK: Final = "a client callback must not make blocking calls"
_WOULD_DEADLOCK: Final = (
    "a blocking call here would deadlock the event loop: use the async client, or make the call "
    "in a thread (asyncio.to_thread)"
)
_UNDER_GEVENT: Final = (
    "the client needs real threads and selectors, and gevent has patched them in this process: use"
    " threads instead (gunicorn -k gthread), or call the HTTP API"
)


class BlockingLoop:
    """Runs coroutines for threads that wait for them. It starts an event loop of its own, unless it
    is given one that is running, with the id of that loop's thread. `observer` replaces `on_grant`
    in threads that have none."""

    def __init__(
        self,
        running: tuple[asyncio.AbstractEventLoop, int] | None = None,
        observer: Observer | None = None,
    ) -> None:
        self._observer = observer
        self._made_after_forks = forks()
        self._lock = threading.Lock()  # what is handed in after `close` began is never begun
        self._closed = False
        self._thread: threading.Thread | None = None
        if running is None:
            gevent = sys.modules.get("gevent.monkey")
            if gevent and any(map(gevent.is_module_patched, ("threading", "selectors"))):
                raise RuntimeError(_UNDER_GEVENT)
            loop = self._loop = asyncio.new_event_loop()
            self._thread = threading.Thread(target=self._serve, name="coord-client", daemon=True)
            self._thread.start()
            running = loop, self._thread.ident or 0
        self._loop, self._thread_id = running

    def run(self, work: Coroutine[Any, Any, T], *, enters_block: bool = False) -> T:
        """Run it there and wait for its end. Interrupting the wait cancels it, and gives up any
        grant that it has already acquired."""
        observer = on_grant.get() or self._observer
        grants: list[Acquired] = []  # they belong to this thread, not to the task that runs `work`
        token = on_grant.set(grants.append)
        try:
            return self._run(work, grants)
        finally:
            on_grant.reset(token)
            if observer is not None:
                for grant in grants:
                    observer(grant._replace(in_block=enters_block))

    def _run(self, work: Coroutine[Any, Any, T], grants: list[Acquired]) -> T:
        try:
            check_same_process(self._made_after_forks)
        except ClientClosedError:
            work.close()
            raise
        if threading.get_ident() == self._thread_id:
            work.close()
            raise RuntimeError(_WOULD_DEADLOCK if self._thread is None else _IN_CALLBACK)
        with self._lock:
            if self._closed:
                work.close()
                raise _closed()
            future = asyncio.run_coroutine_threadsafe(work, self._loop)
        try:
            return future.result()
        except concurrent.futures.CancelledError:
            if self._closed:
                raise _closed() from None
            raise
        except BaseException:
            future.cancel()
            with contextlib.suppress(RuntimeError):  # the loop is closed, and so is the client
                self._loop.call_soon_threadsafe(_give_up, grants)
            raise

    def call(self, function: Callable[[], T]) -> T:
        """Call a plain function there and wait for its end."""

        async def calling() -> T:
            return function()

        return self.run(calling())

    @contextlib.contextmanager
    def entered(self, manager: AbstractAsyncContextManager[T]) -> Iterator[T]:
        """Enter an async context manager there for the time of a block. The block's own exception
        is what its caller gets, whatever leaving comes to."""
        entered = self.run(manager.__aenter__(), enters_block=True)
        try:
            yield entered
        except BaseException as error:
            with contextlib.suppress(CoordError):
                self.run(manager.__aexit__(type(error), error, error.__traceback__))
            raise
        else:
            self.run(manager.__aexit__(None, None, None))

    def iterate(self, items: AsyncGenerator[T]) -> Iterator[T]:
        """What an async generator yields, which ends with the iteration."""
        try:
            while True:
                try:
                    item = self.run(_next_of(items))
                except StopAsyncIteration:
                    return
                yield item
        finally:
            with contextlib.suppress(ClientClosedError):
                self.run(_end(items))

    def close(self, last: Coroutine[Any, Any, None] | None = None) -> None:
        """Run `last` there, and end. Nothing happens when it has ended, or in a forked child."""
        with self._lock:
            ended, self._closed = self._closed, True
        if ended or self._made_after_forks != forks():
            if last is not None:
                last.close()
            return
        try:
            if last is not None:
                closing = asyncio.run_coroutine_threadsafe(last, self._loop)
                if threading.get_ident() != self._thread_id:
                    closing.result()
        finally:
            if self._thread is not None:
                self._loop.call_soon_threadsafe(self._loop.stop)
                self._thread.join()
                self._loop.close()

    def _serve(self) -> None:
        asyncio.set_event_loop(self._loop)
        self._loop.run_forever()
        leftovers = asyncio.all_tasks(self._loop)
        for task in leftovers:
            task.cancel()
        self._loop.run_until_complete(asyncio.gather(*leftovers, return_exceptions=True))
        self._loop.run_until_complete(self._loop.shutdown_asyncgens())


def _give_up(grants: list[Acquired]) -> None:
    for grant in grants:
        if grant.is_new:
            grant.lost.set()


async def _next_of(items: AsyncGenerator[T]) -> T:
    return await anext(items)


async def _end(items: AsyncGenerator[T]) -> None:
    await items.aclose()


def _closed() -> ClientClosedError:
    return ClientClosedError("the client is closed", "CLIENT_CLOSED")
