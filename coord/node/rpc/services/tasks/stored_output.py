"""One page of a task's durable output, from the segments in its journal."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from typing import Final

from google.protobuf.message import DecodeError

from coord.core.base.limits import LIMITS
from coord.core.base.values import Read, size_of
from coord.core.journal.output import Segment, output_segments
from coord.core.journal.queries import journal_of
from coord.core.state import State
from coord.core.tasks.records import Task
from coord.core.tasks.states import TaskState
from coord.node.runtime import errors
from coord.pb import output_pb2 as pb

_PAGE_BYTES: Final = 128 * 1024
_PAGE_SEGMENTS: Final = 256
MAX_PAGE_BYTES: Final = _PAGE_BYTES + 2 * LIMITS.max_payload_bytes + 32 * _PAGE_SEGMENTS


def output_page(
    state: State, task: Task, token: int, number: int, read: Read
) -> pb.ReadOutputResponse:
    """Return the chunks after chunk `number` of the attempt `token`, or from the beginning if that
    chunk has been replaced. Raises CallError."""
    segments = output_segments(journal_of(state), task.serial)
    page = pb.ReadOutputResponse(fencing_token=task.token, is_running=task.lease is not None)
    at = bisect_right(segments, number, key=lambda one: one.first) - 1
    if number and not _is_current(task, segments, at, (token, number), read):
        page.reset, number, at = True, 0, 0
    at = end = max(at, 0)
    size = 0
    # The first segment may hold nothing new, so a page has at least two.
    while end < min(len(segments), at + _PAGE_SEGMENTS) and (size < _PAGE_BYTES or end < at + 2):
        size += size_of(segments[end].entry.outcome)
        end += 1
    values = [read(one.entry.outcome) for one in segments[at:end]]  # loaded together
    page.more = end < len(segments)
    is_last = False
    for place, value in enumerate(values, at):
        (first, entry), stored = segments[place], _parsed(value)
        count = segments[place + 1].first - first if place + 1 < len(segments) else None
        if chunks := stored.chunks[max(0, number + 1 - first) : count]:
            page.parts.add(fencing_token=entry.token, chunks=chunks)
        is_last = stored.is_last and entry.token == task.token
    page.is_complete = not page.more and (is_last or task.state is TaskState.COMPLETED)
    return page


def _is_current(
    task: Task, segments: Sequence[Segment], at: int, position: tuple[int, int], read: Read
) -> bool:
    """Return whether the chunk at a position is part of the output. A reader may be ahead of the
    last segment, until another attempt has changed the output or completed the task."""
    token, number = position
    if at < 0 or segments[at].entry.token != token:
        return False
    if at + 1 < len(segments) or task.token == token or task.state is not TaskState.COMPLETED:
        return True
    first, entry = segments[at]
    return number < first + len(_parsed(read(entry.outcome)).chunks)


def _parsed(data: bytes) -> pb.StoredOutput:
    try:
        stored: pb.StoredOutput = pb.StoredOutput.FromString(data)
    except DecodeError:
        raise errors.invalid(
            "the task's worker has stored output that is not a coord.v1.StoredOutput", "task_id"
        ) from None
    return stored
