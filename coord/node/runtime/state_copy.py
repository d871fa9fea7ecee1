"""The parts of a backup, made from a frozen view of the state while the node keeps serving.

One pass over the rows yields the chunks of a snapshot, the state digest and the keys of the values
that the state refers to."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Sequence
from functools import partial
from typing import Final

from coord.core.base.values import PACKED_REF
from coord.core.digest import RowDigest
from coord.core.snapshot import MAX_HELD_BYTES, NamedRow, StateView
from coord.core.state import State
from coord.node.codec.snapshot import SnapshotEncoder
from coord.pb import backup_pb2 as pb

ReadValues = Callable[[Sequence[bytes]], Awaitable[Sequence[bytes]]]
"""Returns the stored forms of these keys, or raises. An empty one marks a missing value."""

_ROWS_PER_CHUNK: Final = 128  # a few milliseconds of work
_VALUES_PER_PART: Final = 256
_VALUE_BYTES_PER_PART: Final = 512 * 1024

# The pause after a slice, as a multiple of the slice's length.
BUSY_REST: Final = 9.0
HURRIED_REST: Final = 1.0
IDLE_REST: Final = 0.25
_MAX_REST_S: Final = 0.5
_BUSY_REQUESTS_PER_S: Final = 20
_WINDOW_S: Final = 0.25


class Pace:
    """Limits all backups of a node to a tenth of its event loop while it is busy. `requests` counts
    the node's other work. CPU time would not do: a node that is starved of CPU would look idle."""

    def __init__(
        self,
        requests: Callable[[], int] = lambda: 0,
        clock: Callable[[], float] = time.perf_counter,
    ) -> None:
        self._requests = requests
        self._clock = clock
        self._turn = asyncio.Lock()
        self._window = (clock(), 0)  # its start, and the requests before it
        self._is_busy = True

    async def run(self, work: Callable[[], bool], *, hurry: bool = False) -> bool:
        """Do a slice of work, pause, and return the result of `work`."""
        async with self._turn:
            began = self._clock()
            result = work()
            took_s = self._clock() - began
            self._measure(began)
            rest = IDLE_REST if not self._is_busy else HURRIED_REST if hurry else BUSY_REST
            await asyncio.sleep(min(rest * took_s, _MAX_REST_S))
        return result

    def _measure(self, now: float) -> None:
        since, before = self._window
        if now - since >= _WINDOW_S:
            requests = self._requests()
            self._is_busy = requests - before > _BUSY_REQUESTS_PER_S * (now - since)
            self._window = (now, requests)


class StateCopy:
    """The state as of this object's creation. The caller must `close` it."""

    def __init__(self, state: State) -> None:
        self._rows = _DigestedRows(StateView(state))
        self._chunks: list[bytes] = []
        # Sizes by key, split by the first byte so that no dict takes long to grow or sort.
        self._sizes: list[dict[bytes, int]] = [{} for _ in range(256)]
        self._encoder = SnapshotEncoder(self._rows, partial(_note_sizes, self._sizes))

    async def parts(
        self, read_values: ReadValues, pace: Pace | None = None
    ) -> AsyncGenerator[pb.BackupPart]:
        """Yield everything that follows the manifest. Raises ViewGivenUpError, and whatever
        `read_values` raises."""
        while await self._run(self._encode_slice, pace):
            if self._chunks:
                yield pb.BackupPart(chunks=[self._chunks.pop()])
        self.close()
        for keys in self._key_batches():
            part, stored = pb.BackupPart(), await read_values(keys)
            await self._run(partial(_add_values, part, keys, stored), pace)
            yield part
        yield pb.BackupPart(digest=self._rows.digest.text())

    def close(self) -> None:
        """Release the view. It is safe to call this twice."""
        self._encoder.close()

    async def _run(self, work: Callable[[], bool], pace: Pace | None) -> bool:
        if pace is None:
            await asyncio.sleep(0)
            return work()
        # The view keeps the old version of each row that changes, and fails if they are too many.
        return await pace.run(work, hurry=self._rows.view.held_bytes > MAX_HELD_BYTES // 4)

    def _encode_slice(self) -> bool:
        """Return False at the end."""
        if self._rows.digest.step():
            return True
        chunk = self._encoder.next_chunk()
        self._rows.count = 0
        if chunk is not None:
            self._chunks.append(chunk)
        return chunk is not None

    def _key_batches(self) -> Iterator[list[bytes]]:
        keys: list[bytes] = []
        total = 0
        for sizes in self._sizes:
            for key in sorted(sizes):
                keys.append(key)
                total += sizes[key]
                if len(keys) >= _VALUES_PER_PART or total >= _VALUE_BYTES_PER_PART:
                    yield keys
                    keys, total = [], 0
            sizes.clear()
        if keys:
            yield keys


def _note_sizes(sizes: list[dict[bytes, int]], refs: bytes) -> None:
    for key, size, _ in PACKED_REF.iter_unpack(refs):
        sizes[key[0]][key] = size


def _add_values(part: pb.BackupPart, keys: Sequence[bytes], stored: Sequence[bytes]) -> bool:
    for key, value in zip(keys, stored, strict=True):
        part.values.add(key=key, stored=value)
    return True


class _DigestedRows:
    """A `RowSource` that passes its rows to a digest, and ends a chunk after `_ROWS_PER_CHUNK`."""

    def __init__(self, view: StateView) -> None:
        self.view = view
        self.digest = RowDigest()
        self.count = 0

    def next_rows(self, max_rows: int) -> list[NamedRow] | None:
        if self.count >= _ROWS_PER_CHUNK:
            return []
        rows = self.view.next_rows(max_rows)
        if rows:
            self.count += len(rows)
            self.digest.add(rows)
        return rows

    def close(self) -> None:
        self.view.close()
