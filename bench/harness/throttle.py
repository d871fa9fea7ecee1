"""A CPU limit for the benchmark's own processes that needs no privileges."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

import psutil

_PERIOD_S = 0.1  # that of a container's CPU quota


@contextmanager
def throttled(pids: Sequence[int], share: float) -> Iterator[None]:
    """Let these processes run only for `share` of each period. They are stopped for the rest."""
    processes = [psutil.Process(pid) for pid in pids]  # psutil never signals a reused pid
    ended = threading.Event()

    def alternate() -> None:
        while not ended.is_set():
            for process in processes:
                with suppress(psutil.NoSuchProcess):
                    process.suspend()
            time.sleep(_PERIOD_S * (1 - share))
            for process in processes:
                with suppress(psutil.NoSuchProcess):
                    process.resume()
            time.sleep(_PERIOD_S * share)

    thread = threading.Thread(target=alternate)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
