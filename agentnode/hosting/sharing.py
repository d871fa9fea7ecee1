"""One worker for concurrent calls of `Agent.run` in threads, as in a thread pool or a WSGI server.

With a worker each, a call that has its result would interrupt the steps that its worker had taken
from the others, and they would be repeated."""

from __future__ import annotations

import asyncio
import contextvars
import threading
from collections.abc import Callable, Coroutine, Hashable, Iterator
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager, contextmanager
from typing import Any, Generic, TypeVar

T = TypeVar("T")
RunLoop = Callable[[Coroutine[Any, Any, None]], object]


class SharedBlocks(Generic[T]):
    """Keeps asynchronous blocks open, each on a thread that calls `run_loop`."""

    def __init__(self, run_loop: RunLoop) -> None:
        self._run_loop = run_loop
        self._lock = threading.Lock()
        self._open: dict[Hashable, _Block[T]] = {}

    @contextmanager
    def use(self, key: Hashable, make: Callable[[], AbstractAsyncContextManager[T]]) -> Iterator[T]:
        """Join or open the block with this key. Its last user waits until it has closed."""
        with self._lock:
            block = self._open[key] = self._open.get(key) or _Block(make(), self._run_loop)
            block.users += 1
        try:
            yield block.entered.result()
        finally:
            with self._lock:
                block.users -= 1
                if is_last := not block.users:
                    del self._open[key]
            if is_last:
                block.unused.set_result(None)
                block.closed.result()


class _Block(Generic[T]):
    def __init__(self, manager: AbstractAsyncContextManager[T], run_loop: RunLoop) -> None:
        self.users = 0
        self.entered: Future[T] = Future()
        self.unused: Future[None] = Future()
        self.closed: Future[None] = Future()
        self.unused.set_running_or_notify_cancel()  # the loop's end must not cancel it
        in_context, args = contextvars.copy_context().run, (self._run, manager, run_loop)
        threading.Thread(target=in_context, args=args, name="agent-run", daemon=True).start()

    def _run(self, manager: AbstractAsyncContextManager[T], run_loop: RunLoop) -> None:
        async def hold() -> None:
            async with manager as value:
                self.entered.set_result(value)
                await asyncio.wrap_future(self.unused)

        try:
            run_loop(hold())
        except BaseException as error:
            if not self.entered.done():
                self.entered.set_exception(error)
            self.closed.set_exception(error)
        else:
            self.closed.set_result(None)
