"""The record of a queue about its retries: how many there may be, and the task that paused it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from coord.core.base.names import Name, name_in_row, name_row
from coord.core.base.table import GivenRow, Row
from coord.core.scheduling.limits.rates import Rate, rate_in, rate_row

MAX_RETRIES_PER_MINUTE: Final = 1_000_000


@dataclass(slots=True)
class QueueRetries:
    """Only queues that need one have it. `rate`: None if retries are not bounded. `paused_by`: the
    serial of the task whose attempts were used up; 0 if no task has paused the queue."""

    queue: Name
    rate: Rate | None = None
    paused_by: int = 0


def encode_retries(_: Name, one: QueueRetries) -> Row:
    """The row of a record."""
    return (name_row(one.queue), one.rate and rate_row(one.rate), one.paused_by)


def decode_retries(row: GivenRow) -> tuple[Name, QueueRetries]:
    """The record in a row, and its key."""
    queue = name_in_row(row[0])
    return queue, QueueRetries(queue, row[1] and rate_in(row[1]), row[2])
