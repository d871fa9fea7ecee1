"""The default executor under `Agent.run`, which `asyncio.to_thread` uses.

Both asyncio and the interpreter join the threads of a standard pool, so Ctrl-C would wait for a
step whose result can no longer be recorded."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Any, TypeVar

T = TypeVar("T")


class DaemonExecutor(ThreadPoolExecutor):  # asyncio accepts no other base class
    """Runs calls in at most `size` daemon threads, which exit when they are idle."""

    def __init__(self, size: int) -> None:
        super().__init__()
        self._calls: deque[tuple[Future[Any], Callable[[], Any]]] = deque()
        self._lock = threading.Lock()
        self._spare = size

    def submit(self, fn: Callable[..., T], /, *args: Any, **kwargs: Any) -> Future[T]:
        future: Future[T] = Future()
        with self._lock:
            if self._spare:
                threading.Thread(target=self._work, name="asyncio_step", daemon=True).start()
                self._spare -= 1
            self._calls.append((future, partial(fn, *args, **kwargs)))
        return future

    def _work(self) -> None:
        while True:
            with self._lock:
                if not self._calls:
                    self._spare += 1
                    return
                future, call = self._calls.popleft()
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(call())
                except BaseException as error:
                    future.set_exception(error)
