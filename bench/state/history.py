"""A large run history, written directly to a node's files, and the searches to time on it.

The runs finished within one day, in 20 queues, with 50 types and two labels. Every tenth has failed
with an error of its own, in a queue with an even number."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from typing import Any, Final

import msgpack

from bench.errors import BenchError
from coord.core.history.state import HistorySettings
from coord.node.history.records import TASK, Head, Row, sealed
from coord.node.history.store import Batch, Store
from coord.node.history.terms import label_terms, run_terms

_DAY_MS: Final = 86_400_000
_FIRST_REVISION: Final = 1_000
_BATCH_ROWS: Final = 2_000
_ERRORS: Final = (
    "TimeoutError: the model did not answer request {} within 30 s",
    "RateLimitError: 429 Too Many Requests for request {}",
    "ConnectionError: connection reset by peer during request {}",
)
_RARE_ERROR: Final = "ZeroDivisionError: division by zero"
_BODY: Final = sealed(msgpack.packb((bytes(100), bytes(100), "")))


def fill(directory: Path, runs: int, now_ms: int) -> None:
    """Add runs to the history of a stopped node."""
    with closing(Store(directory)) as store:
        store.load()
        settings = HistorySettings(enabled=True, began_wall_ms=store.epoch)
        for first in range(0, runs, _BATCH_ROWS):
            numbers = range(first, min(first + _BATCH_ROWS, runs))
            rows = [_row(n, now_ms - _DAY_MS + n * _DAY_MS // runs) for n in numbers]
            if not store.write(Batch(settings, rows[-1][0], rows[-1][2], rows)):
                raise BenchError(store.usage.problem)


def searches(runs: int, now_ms: int) -> dict[str, tuple[dict[str, Any], bool]]:
    """Return the filters of each search, and whether it finds any run."""
    noon_ms = now_ms - _DAY_MS // 2
    return {
        "no filter": ({}, True),
        "queue": ({"queue": "queue-7"}, True),
        "type": ({"type": "type-7"}, True),
        "state": ({"states": ["dead"]}, True),
        "absent state": ({"states": ["cancelled"]}, False),
        "common label": ({"labels": {"tier": "0"}}, True),
        "rare label": ({"labels": {"user": "7"}}, True),
        "common label and state, never together": (
            {"labels": {"tier": "1"}, "states": ["dead"]},
            False,
        ),
        "common label and queue, never together": (
            {"labels": {"tier": "1"}, "queue": "queue-0"},
            False,
        ),
        "common error": ({"error": "too many requests"}, True),
        "rare error": ({"error": "division by zero"}, True),
        "a number in one error": ({"error": f"request {runs // 20 * 10}"}, True),
        "absent error": ({"error": "out of memory"}, False),
        "absent error of common words": ({"error": "request reset"}, False),
        "absent error of two letters": ({"error": "qz"}, False),
        "an hour, half a day ago": (
            {"since_unix_ms": noon_ms, "until_unix_ms": noon_ms + 3_600_000},
            True,
        ),
        "the oldest hour, with a state": (
            {"until_unix_ms": now_ms - _DAY_MS + 3_600_000, "states": ["dead"]},
            True,
        ),
    }


def _row(number: int, at_ms: int) -> Row:
    revision, queue, kind = _FIRST_REVISION + number, f"queue-{number % 20}", f"type-{number % 50}"
    labels, error = (("tier", str(number % 2)), ("user", str(number % 100_003))), ""
    if not number % 10:
        error = _ERRORS[number % 3].format(number) if number else _RARE_ERROR
    state = "dead" if error else "completed"
    lease = (1, "worker-1", revision, at_ms - 50, at_ms, "failed" if error else state, "", None)
    head = Head(
        revision, revision, "", queue, lease, state, kind, labels, error, at_ms - 99, at_ms, 1
    )
    terms = " ".join([run_terms("", queue, TASK, kind, state), *label_terms("", labels)])
    packed = sealed(msgpack.packb(head))
    return (revision, revision, at_ms, terms, error, packed, _BODY, b"", (revision,))
