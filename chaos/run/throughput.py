"""The throughput during each fault, as a share of the throughput without faults.

Throughput counts the successful calls of the workloads or, in a run without workloads, the tasks
that the user's workers complete.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from itertools import pairwise

from chaos.histories.history import NEMESIS
from chaos.run.runner import RunRecord

Span = tuple[int, int]  # its start and end, in nanoseconds


def throughput_shares(record: RunRecord) -> list[float | None]:
    """Return a share for each fault, or None if there is nothing to compare."""
    done_ns, until_ns = _completions(record), _end_of_work_ns(record)

    def rate(*spans: Span) -> float | None:
        count = length_ns = 0
        for start_ns, end_ns in ((start, min(end, until_ns)) for start, end in spans):
            if end_ns > start_ns:
                count += bisect_left(done_ns, end_ns) - bisect_left(done_ns, start_ns)
                length_ns += end_ns - start_ns
        return count / length_ns if length_ns else None

    healthy = rate(*_healthy_spans(record))
    rates = [rate((fault.start_ns, fault.end_ns)) for fault in record.faults]
    return [one / healthy if healthy and one is not None else None for one in rates]


def percent(share: float | None) -> str:
    return "n/a" if share is None else f"{share:.0%}"


def _completions(record: RunRecord) -> Sequence[int]:
    """Return the time of each successful call or completed task, in order."""
    if record.options.workloads or record.application is None:
        return [one.t for one in record.events if one.type == "ok" and one.process != NEMESIS]
    return [
        after.at_ns
        for before, after in pairwise(record.application.activity)
        for _ in range(after.completed - before.completed)
    ]


def _end_of_work_ns(record: RunRecord) -> int:
    """Return the end of the load. The user's load may run out of tasks before the faults end."""
    if record.options.workloads or record.application is None:
        return record.load_ns[1]
    busy_ns = [
        after.at_ns
        for before, after in pairwise(record.application.activity)
        if after.unfinished or after.completed > before.completed
    ]
    return min(max(busy_ns, default=0) + 1, record.load_ns[1])


def _healthy_spans(record: RunRecord) -> Iterator[Span]:
    """Yield the times without a fault. Each starts at the probe's first successful write, because
    an outage that outlasts its fault would otherwise make every share look better."""
    writes_ns = record.probe.success_ns
    starts = [record.load_ns[0], *(fault.end_ns for fault in record.faults)]
    ends = [*(fault.start_ns for fault in record.faults), record.load_ns[1]]
    for start_ns, end_ns in zip(starts, ends, strict=True):
        if record.probe.succeeded(start_ns, end_ns):
            yield writes_ns[bisect_left(writes_ns, start_ns)], end_ns
