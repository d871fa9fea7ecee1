"""The conversion of the rows of a state to chunks of bytes, and back.

A chunk has a header and a body. The header, in big-endian order: magic (4 bytes), format version
(1), kind (1: rows, end or piece), number of the chunk in the snapshot, from 0 (4), number of rows
in it (4), length of the body (4), CRC-32 of all that and the body (4). The body of a rows chunk is
msgpack: [table, row, row, ...], one such list after the other. The body of the end chunk is [number
of all rows, SHA-256 of all chunks before]. If the end chunk is missing or does not match, the
snapshot is truncated or changed. A reference is a msgpack extension (`coord.node.codec.values`).

A chunk holds up to 256 KiB, or one larger row. A row larger than 4 MiB (no key, task or lock is
that large, but a kept reply can be) gets its own chunks, called pieces: their concatenated bodies
are [table, row]. The last piece counts as one row, the others as none. Versions that do not know
pieces refuse such a snapshot, but can read every other one.
"""

from __future__ import annotations

import math
import struct
from collections.abc import Iterable, Iterator
from hashlib import sha256
from typing import Any, Final, Protocol

import msgpack

from coord.common.checksum import crc32
from coord.core.base.sizes import weight_of
from coord.node.codec.errors import SnapshotDamagedError
from coord.node.codec.pieces import PieceUnpacker, pack_pieces
from coord.node.codec.values import OnRefs, ref_packer, ref_unpacker

FORMAT: Final = 1
_MAGIC: Final = b"CSNP"
_ROWS: Final = 1
_END: Final = 2
_PIECE: Final = 3
_HEAD: Final = struct.Struct(">4sBBIII")
_CRC: Final = struct.Struct(">I")
_PREFIX_BYTES: Final = _HEAD.size + _CRC.size
_TARGET_CHUNK_BYTES: Final = 256 * 1024
_MAX_ROW_WEIGHT: Final = 4 * 1024 * 1024  # for a row in a single chunk
_ROWS_AT_ONCE: Final = 64

_NOT_MSGPACK: Final = (ValueError, TypeError, RecursionError, msgpack.UnpackException)

NamedRow = tuple[str, tuple[Any, ...]]


class RowSource(Protocol):
    """The source of the rows: a frozen state (`coord.core.snapshot.StateView`)."""

    def next_rows(self, max_rows: int) -> list[NamedRow] | None:
        """Return up to `max_rows` rows, an empty list if they are hard to find, and None at the
        end."""
        ...

    def close(self) -> None: ...


class SnapshotEncoder:
    """The snapshot encoder: it converts rows to chunks, a slice of work at a time. It is a
    `coord.replication.port.SnapshotSource`.

    The rows that wait to be packed are references to values of the state, not copies. `on_refs`
    gets the references that are packed. A chunk also ends once it has `chunk_rows` rows."""

    __slots__ = (
        "_chunk_rows",
        "_ended",
        "_exhausted",
        "_number",
        "_on_refs",
        "_packer",
        "_piece",
        "_pieces",
        "_rows",
        "_source",
        "_sum",
        "_total",
    )

    def __init__(
        self, source: RowSource, on_refs: OnRefs | None = None, chunk_rows: float = math.inf
    ) -> None:
        self._chunk_rows = chunk_rows
        self._on_refs = on_refs
        self._source = source
        self._packer = msgpack.Packer(autoreset=False, default=ref_packer(on_refs))
        self._rows: list[NamedRow] = []  # read but not yet packed
        self._pieces: Iterator[bytes] = iter(())  # of the current large row
        self._piece: bytes | None = None  # the next piece
        self._sum = sha256()
        self._number = 0
        self._total = 0
        self._exhausted = False  # there are no more rows to read
        self._ended = False

    def next_chunk(self) -> bytes | None:
        """Return the next chunk, or None at the end."""
        if self._ended:
            return None
        if self._piece is not None:
            return self._next_piece()
        rows = self._pack_rows()
        if rows or not (self._rows or self._exhausted):  # may be empty if rows are hard to find
            body = self._packer.bytes()
            self._packer.reset()
            return self._counted(_ROWS, rows, body)
        if self._rows:
            self._pieces = pack_pieces(self._rows.pop(0), _TARGET_CHUNK_BYTES, self._on_refs)
            self._piece = next(self._pieces)
            return self._next_piece()
        self._ended = True
        return _chunk(_END, self._number, 0, msgpack.packb([self._total, self._sum.digest()]))

    def close(self) -> None:
        """Close the view. This is allowed at any time, and more than once."""
        self._ended = True
        self._rows.clear()
        self._pieces, self._piece = iter(()), None
        self._source.close()

    def _counted(self, kind: int, rows: int, body: bytes) -> bytes:
        chunk = _chunk(kind, self._number, rows, body)
        self._sum.update(chunk)
        self._number += 1
        self._total += rows
        return chunk

    def _next_piece(self) -> bytes:
        piece, self._piece = self._piece or b"", next(self._pieces, None)
        return self._counted(_PIECE, 0 if self._piece is not None else 1, piece)

    def _pack_rows(self) -> int:
        """Fill the packer up to the target size and return the number of rows. If that is 0 but
        rows are waiting, the first of them must be written in pieces."""
        packer = self._packer
        count, at_once = 0, 1
        while (size := packer.getbuffer().nbytes) < _TARGET_CHUNK_BYTES:
            if count:
                # Read only as many rows as can be expected to fit, because the rest would have to
                # wait.
                fits = (_TARGET_CHUNK_BYTES - size) * count // size
                at_once = max(1, min(_ROWS_AT_ONCE, fits))
            if not self._rows and not self._read(at_once):
                break
            packed = self._pack_group(_TARGET_CHUNK_BYTES - size)
            if not packed:
                break
            count += packed
            if count >= self._chunk_rows:
                break
        return count

    def _read(self, at_once: int) -> bool:
        """Read rows. Return whether there are any to pack now."""
        found = self._source.next_rows(at_once)
        self._exhausted = found is None
        self._rows = found or []
        return bool(found)

    def _pack_group(self, room: int) -> int:
        """Pack the first waiting rows of one table that fit into `room`, but at least one. Return
        their number, or 0 if the first row is too large for a single chunk."""
        rows = self._rows
        group: list[Any] = []
        for name, row in rows:
            weight = weight_of(row)
            room -= weight
            if weight > _MAX_ROW_WEIGHT or (group and (room < 0 or name != group[0])):
                break
            if not group:
                group.append(name)
            group.append(row)
        if not group:
            return 0
        self._packer.pack(group)
        count = len(group) - 1
        del rows[:count]
        return count


def decode_snapshot(chunks: Iterable[bytes], on_refs: OnRefs | None = None) -> Iterator[NamedRow]:
    """Yield the rows of a snapshot. Only at the end is it certain that the snapshot is complete. So
    the caller must build the state separately and not use it before the iterator ends. `on_refs`
    gets the references that are unpacked.

    Raises SnapshotDamagedError and nothing else, whatever the bytes are."""
    total, number, ended = 0, 0, False
    digest = sha256()
    pieces: PieceUnpacker | None = None
    for chunk in chunks:
        if ended:
            raise SnapshotDamagedError(
                f"snapshot has an extra chunk {number + 1} after its end marker"
            )
        kind, count, body = _open_chunk(chunk, number)
        if pieces is not None and kind != _PIECE:
            raise SnapshotDamagedError(
                f"snapshot chunk {number} interrupts a row that spans several chunks"
            )
        if kind == _END:
            if list(_unpack(body, number)) != [(total, digest.digest())]:
                raise SnapshotDamagedError(
                    "snapshot does not contain the number of rows that its end marker records"
                )
            ended = True
            continue
        if kind == _PIECE:
            pieces = pieces or PieceUnpacker(on_refs)
            yield from _piece(pieces, body, number, count)
            if count:
                pieces = None
        else:
            yield from _rows(body, number, count, on_refs)
        digest.update(chunk)
        total += count
        number += 1
    if not ended:
        raise SnapshotDamagedError(
            f"snapshot is truncated after {number} chunks: the end marker is missing"
        )


def with_row(chunks: Iterable[bytes], row: NamedRow) -> Iterator[bytes]:
    """Yield the chunks of a snapshot with one more row at its end, without decoding the others.
    Raises SnapshotDamagedError. If the end marker is missing, it is missing in the result too."""
    total, digest = 0, sha256()
    for number, chunk in enumerate(chunks):
        kind, count, body = _open_chunk(chunk, number)
        if kind != _END:
            total += count
            digest.update(chunk)
            yield chunk
            continue
        if list(_unpack(body, number)) != [(total, digest.digest())]:
            raise SnapshotDamagedError("snapshot does not match its end marker")
        added = _chunk(_ROWS, number, 1, msgpack.packb(row))
        digest.update(added)
        yield added
        yield _chunk(_END, number + 1, 0, msgpack.packb([total + 1, digest.digest()]))


def _rows(body: memoryview, number: int, count: int, on_refs: OnRefs | None) -> Iterator[NamedRow]:
    """Yield the rows of a rows chunk."""
    found = 0
    for group in _unpack(body, number, on_refs):
        name, rows = _named(group, number)
        found += len(rows)
        for row in rows:
            yield name, row
    if found != count:
        raise SnapshotDamagedError(
            f"snapshot chunk {number} contains {found} rows, expected {count}"
        )


def _piece(pieces: PieceUnpacker, body: memoryview, number: int, count: int) -> Iterator[NamedRow]:
    """Yield the row that this piece completes, if it does."""
    if count > 1:
        raise SnapshotDamagedError(
            f"snapshot chunk {number} is a row fragment but claims {count} rows"
        )
    try:
        pieces.feed(body)
        if not count:
            return
        group = pieces.value()
    except _NOT_MSGPACK as error:
        raise SnapshotDamagedError(f"snapshot chunk {number} is not msgpack: {error}") from None
    name, rows = _named(group, number)
    if len(rows) != 1:
        raise SnapshotDamagedError(
            f"snapshot chunk {number} completes {len(rows)} rows, expected 1"
        )
    yield name, rows[0]


def _chunk(kind: int, number: int, rows: int, body: bytes) -> bytes:
    head = _HEAD.pack(_MAGIC, FORMAT, kind, number, rows, len(body))
    return b"".join((head, _CRC.pack(crc32(body, crc32(head))), body))


def _open_chunk(chunk: bytes, expected_number: int) -> tuple[int, int, memoryview]:
    """Return (kind, rows, body) of a chunk, after a check that it is complete and in its place."""
    where = f"snapshot chunk {expected_number}"
    if len(chunk) < _PREFIX_BYTES:
        raise SnapshotDamagedError(f"{where} is truncated within its header")
    magic, version, kind, number, rows, size = _HEAD.unpack_from(chunk)
    if magic != _MAGIC:
        raise SnapshotDamagedError(f"{where} is not a snapshot chunk")
    body = memoryview(chunk)[_PREFIX_BYTES:]
    if len(body) != size:
        raise SnapshotDamagedError(f"{where} contains {len(body)} bytes, expected {size}")
    if _CRC.unpack_from(chunk, _HEAD.size)[0] != crc32(body, crc32(chunk[: _HEAD.size])):
        raise SnapshotDamagedError(f"{where} has a checksum mismatch")
    if version != FORMAT or kind not in (_ROWS, _END, _PIECE):
        raise SnapshotDamagedError(
            f"{where} has format {version}, kind {kind}; this build supports format {FORMAT}"
        )
    if number != expected_number:
        raise SnapshotDamagedError(f"{where} is missing: found chunk {number} instead")
    return kind, rows, body


def _unpack(body: memoryview, number: int, on_refs: OnRefs | None = None) -> Iterator[Any]:
    """Yield every msgpack value of a body."""
    # Nothing in a body can be longer than the body.
    unpacker = msgpack.Unpacker(
        use_list=False,
        strict_map_key=False,
        max_buffer_size=len(body),
        ext_hook=ref_unpacker(on_refs),
    )
    try:
        unpacker.feed(body)
        while unpacker.tell() < len(body):
            yield unpacker.unpack()
    except msgpack.OutOfData:
        raise SnapshotDamagedError(f"snapshot chunk {number} is truncated within a row") from None
    except _NOT_MSGPACK as error:
        raise SnapshotDamagedError(f"snapshot chunk {number} is not msgpack: {error}") from None


def _named(group: Any, number: int) -> tuple[str, tuple[tuple[Any, ...], ...]]:
    if type(group) is tuple and group and type(group[0]) is str:
        rows = group[1:]
        if all(type(row) is tuple for row in rows):
            return group[0], rows
    raise SnapshotDamagedError(f"snapshot chunk {number} contains data that is not a list of rows")
