"""Compares two counts of `tests.ageing.heap`, and lists what may grow up to a bound."""

from __future__ import annotations

import re
from collections import Counter

# What may grow with use, as a pattern for the figure, and the bound at which it stops.
BOUNDED = {
    r"kv_history|KvHistory|kv\.keys\.KeyValue": "100,000 revisions: `Limits.kv_history_revisions`",
    r"history_erasures|history\.state\.Erasure": "100,000: `Limits.max_history_erasures`",
    r"cost_totals|core\.costs\.": "400 days, and a fixed space for each 30 days",
    r"TaskTables\._shared|needs\.(Needs|Demands)": "4,096 values that tasks share",
    r"records\._shared_size": "65,536 sizes",
    r"Worker\.suits": "4,096 answers for each worker",
    r"Counts\._buckets": "65,536 buckets",
    r"marks\.Hints": "1,024, in an `lru_cache`",
    r"re\.Pattern": "512, in the cache of `re`",
    r"interpreter\.tasks\._TASKS": "these are the globals of `asyncio.tasks`, with the live tasks",
    r"weak references to builtins\.NoneType": "200 closed cursors for each SQLite connection",
}
BOUNDED_IN_PROCESSES = BOUNDED | {
    r"runtime\.output\.": "128 MiB, and 60 s of real time after a task's end",
    r"EngineLog\._entries": "`snapshot_entries`, and the entries that arrive during a snapshot",
    r"Histogram\.counts": "14 buckets for each method",
    r"StartTimes\._counts": "a few dozen buckets for each recent minute of a queue",
    r"Locations\._buckets": "65,536 buckets",
    r"ValueCache\._values": "`cache_bytes` of the value store",
    r"marks\.Marks\._first": "the values that were written since the last snapshot",
    r"urllib\.parse\.SplitResult": "128, in the cache of `urlsplit`",
    r"Meter\._parents": "the processes of the machine",
}


def grown(
    before: Counter[str], after: Counter[str], rounds: int, bounded: dict[str, str]
) -> dict[str, int]:
    """Return the figures without a known bound that have grown by one or more in each round."""
    return {
        figure: growth
        for figure, growth in sorted((after - before).items())
        if growth >= rounds and not any(re.search(pattern, figure) for pattern in bounded)
    }


def assert_no_growth(found: dict[str, int]) -> None:
    assert not found, "\n".join(f"{growth} more {figure}" for figure, growth in found.items())
