"""The position of a reader in the output of a task. It turns what nodes send into events.

Chunks may come twice, after a change of the node, and some may not come at all. The numbers of the
chunks show both.
"""

from __future__ import annotations

import base64
import contextlib
import json
from collections.abc import Iterator
from typing import Any, NamedTuple

from coord.client.output_types import (
    OutputChunk,
    OutputEnd,
    OutputEvent,
    OutputGap,
    OutputReset,
)
from coord.client.types import TaskState
from coord.pb import output_pb2 as pb


class Piece(NamedTuple):
    """A chunk as it came. The number 0 stands for output of which the node knows nothing."""

    token: int
    number: int
    format: int
    data: bytes


class Position:
    """The attempt that is read, and the number of the last chunk that was seen of it."""

    __slots__ = ("number", "token")

    def __init__(self, token: int = 0, number: int = 0) -> None:
        self.token = token
        self.number = number

    def attempt(self, token: int) -> Iterator[OutputEvent]:
        """Yield what it means that this is the newest attempt."""
        if token > self.token:
            if self.number:
                yield OutputReset(token)
            self.token, self.number = token, 0

    def chunk(self, piece: Piece) -> Iterator[OutputEvent]:
        """Yield what a chunk means: nothing if it is known."""
        yield from self.attempt(piece.token)
        if piece.token == self.token and not piece.number:
            yield OutputGap(None)
        if piece.token < self.token or piece.number <= self.number:
            return
        missing = piece.number - self.number - 1
        if missing:
            yield OutputGap(missing)
        self.number = piece.number
        yield OutputChunk(value_of(piece), piece.token, piece.number)

    def end(self, token: int, end: pb.TaskEnd) -> Iterator[OutputEvent]:
        """Yield what it means that the task has ended in this attempt."""
        yield from self.attempt(token)
        if not end.HasField("last_number"):
            yield OutputGap(None)
        elif end.last_number > self.number:
            yield OutputGap(end.last_number - self.number)
        yield OutputEnd(TaskState(end.state), end.error)


def value_of(piece: Piece) -> Any:
    """Return what was emitted, or the bytes if they are not what they are said to be."""
    with contextlib.suppress(ValueError, RecursionError):
        if piece.format == pb.OUTPUT_FORMAT_TEXT:
            return piece.data.decode()
        if piece.format == pb.OUTPUT_FORMAT_JSON:
            return json.loads(piece.data)
    return piece.data


def json_fields(value: Any) -> dict[str, Any]:
    """Return the field that carries a chunk's value in a JSON object."""
    if isinstance(value, bytes):
        return {"value_base64": base64.b64encode(value).decode()}
    try:
        json.dumps(value, allow_nan=False)
    except ValueError:  # NaN, which only Python's parser accepts
        return {"value_text": json.dumps(value)}
    return {"value": value}
