"""What a handler has emitted: chunks on their way to the leader, and the newest of those that it
has.

The leader holds output only in memory, so another leader gets these again.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from coord.client.values import json_of
from coord.pb import output_pb2 as pb

MAX_CHUNK_BYTES: Final = 65_536
KEPT_BYTES: Final = 65_536  # that the leader has
CHUNK_BYTES: Final = 64  # that a chunk counts beside its data


class Encoded(NamedTuple):
    """A chunk as it travels. `format` is a coord.v1.OutputFormat."""

    data: bytes
    format: Any


def encode(chunk: Any) -> Encoded:
    """Encode a chunk: bytes and text as they are, anything else as JSON. Raises TypeError or
    ValueError if that is not possible, or if the chunk is too large."""
    if isinstance(chunk, Encoded):
        return chunk
    if isinstance(chunk, str):
        encoded = Encoded(chunk.encode(), pb.OUTPUT_FORMAT_TEXT)
    elif isinstance(chunk, bytes | bytearray | memoryview):
        encoded = Encoded(bytes(chunk), pb.OUTPUT_FORMAT_BYTES)
    else:
        encoded = Encoded(json_of(chunk, exact=False), pb.OUTPUT_FORMAT_JSON)
    if len(encoded.data) > MAX_CHUNK_BYTES:
        raise ValueError(
            f"a chunk can have at most {MAX_CHUNK_BYTES} bytes, not {len(encoded.data)}"
        )
    return encoded


class _Chunks(deque[tuple[int, Encoded]]):
    """Numbered chunks in order, and the bytes that they count."""

    size = 0

    def put(self, number: int, chunk: Encoded) -> None:
        self.append((number, chunk))
        self.size += len(chunk.data) + CHUNK_BYTES

    def pop_oldest(self) -> tuple[int, Encoded]:
        oldest = self.popleft()
        self.size -= len(oldest[1].data) + CHUNK_BYTES
        return oldest

    def shrink(self, size: int) -> None:
        """Drop the oldest chunks until there are at most so many bytes, but never the newest
        one."""
        while self.size > size and len(self) > 1:
            self.pop_oldest()


class Emitted:
    """The output of one attempt. `last` is the number of its newest chunk."""

    __slots__ = ("_taken", "_waiting", "last")

    def __init__(self) -> None:
        self.last = 0
        self._waiting = _Chunks()
        self._taken = _Chunks()

    def __len__(self) -> int:
        """Return the number of chunks that the leader does not have."""
        return len(self._waiting)

    def add(self, chunk: Encoded, number: int, most_bytes: int) -> None:
        """Add a chunk with this number, or with the next one if that is 0. If more than
        `most_bytes` wait then, the oldest of them are lost."""
        self.last = number or self.last + 1
        self._waiting.put(self.last, chunk)
        self._waiting.shrink(most_bytes)

    def next(self, most: int, most_bytes: int) -> Iterator[pb.OutputChunk]:
        """Yield the oldest chunks that the leader does not have."""
        for number, (data, form) in self._waiting:
            if most <= 0 or most_bytes <= 0:
                return
            most -= 1
            most_bytes -= len(data)
            yield pb.OutputChunk(number=number, data=data, format=form)

    def taken(self, last: int) -> None:
        """Note that the leader has everything up to this number."""
        while self._waiting and self._waiting[0][0] <= last:
            self._taken.put(*self._waiting.pop_oldest())
        self._taken.shrink(KEPT_BYTES)

    def begin_again(self) -> None:
        """Note that there is another leader, which has nothing."""
        for number, chunk in self._waiting:
            self._taken.put(number, chunk)
        self._waiting, self._taken = self._taken, _Chunks()
