"""An open loop that reports its latencies window by window, while it runs."""

from __future__ import annotations

import asyncio
import statistics
import sys
from collections.abc import Callable, Iterable, Sequence

from bench.errors import BenchError
from bench.harness.job import Job, latency_figures
from bench.harness.load import Begun, Operation, arrivals, now, paced

Report = Callable[[dict[str, float]], None]


def window_latencies(finished: Sequence[float], ages: Iterable[float]) -> dict[str, float]:
    """Return the percentiles of a window, given the latencies of the operations that finished in it
    and the ages of those that are still running.

    A running operation counts with its age once it is slower than the median. Otherwise a system
    could hide its slowest operations by never finishing them."""
    median = statistics.median(finished) if finished else 0.0
    return latency_figures([*finished, *(age for age in ages if age > median)])


async def windowed_loop(operation: Operation, job: Job, begun: Begun, report: Report) -> None:
    """Run the job's open loop, and report every `window_s` after the warm-up. Operations that are
    running at the end are cancelled. A wrong result ends the loop; other errors are counted."""
    moments = arrivals(job.rate, job.warmup_s + job.duration_s, job.seed)
    running: dict[int, float] = {}  # the time at which each operation was due
    finished: list[float] = []
    errors: list[Exception] = []
    zero = now()

    async def one(number: int, due: float) -> None:
        running[number] = zero + due
        try:
            await operation(number)
        except Exception as error:  # each system has its own errors
            sys.stderr.write(f"operation {number} failed: {error!r}\n")
            errors.append(error)
        else:
            finished.append(now() - zero - due)
        del running[number]

    load = asyncio.ensure_future(paced(moments, one, job.window_s))
    for window in range(round(job.duration_s / job.window_s) + 1):
        await asyncio.sleep(zero + job.warmup_s + window * job.window_s - now())
        if load.done():
            load.result()
        if wrong := [error for error in errors if isinstance(error, BenchError)]:
            raise wrong[0]
        if not window:
            begun()
        else:
            figures = window_latencies(finished, (now() - due for due in running.values()))
            report(figures | {"operations": len(finished), "failed": len(errors)})
            errors.clear()
        finished.clear()
    load.cancel()
