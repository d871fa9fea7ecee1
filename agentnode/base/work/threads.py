"""An executor that limits concurrent calls, but has no idle threads of its own."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Any, TypeVar

T = TypeVar("T")


def _start_daemon(work: Callable[[], None]) -> None:
    threading.Thread(target=work, name="asyncio_step", daemon=True).start()


class LimitedExecutor(ThreadPoolExecutor):  # asyncio accepts no other base class
    """Runs calls in at most `size` threads, which `start` provides. By default these are daemon
    threads, for which neither asyncio nor the interpreter waits at its exit."""

    def __init__(
        self, size: int, start: Callable[[Callable[[], None]], object] = _start_daemon
    ) -> None:
        super().__init__(size)
        self._calls: deque[tuple[Future[Any], Callable[[], Any]]] = deque()
        self._lock = threading.Lock()
        self._spare, self._start = size, start

    def submit(self, fn: Callable[..., T], /, *args: Any, **kwargs: Any) -> Future[T]:
        future: Future[T] = Future()
        with self._lock:
            if self._spare:
                self._start(self._work)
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
