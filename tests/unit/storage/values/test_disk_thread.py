"""A thread that hangs makes no progress, whereas one that computes does."""

import sys
import threading

import pytest

from coord.storage.values.disk_thread import DiskThread
from tests.support.waiting import eventually


@pytest.mark.skipif(sys.platform != "linux", reason="needs the CPU clocks of threads")
@pytest.mark.parametrize("computes", [False, True])
async def test_progress_within_one_job(computes: bool) -> None:
    done = threading.Event()
    seen: list[int | None] = []

    def job() -> None:
        while not done.wait(0 if computes else None):
            pass

    def is_as_expected() -> bool:
        seen.append(thread.progress)
        return len(seen) >= 5 and None not in seen[-5:] and (seen[-5] != seen[-1]) == computes

    with DiskThread("test") as thread:
        thread.submit(job)
        try:
            await eventually(is_as_expected)
        finally:
            done.set()
    assert (thread.progress, thread.finished) == (None, 1)
