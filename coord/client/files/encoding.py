"""The bytes of a manifest, as described in docs/internals/workspaces.md.

Decoding trusts nothing: any client with access to a run can store any bytes."""

from __future__ import annotations

import os
import struct
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Any, Final, NamedTuple

import zstandard

from coord.client.files.errors import FilesError, TooLargeError, damaged
from coord.client.files.tree import (
    MAX_ENTRIES,
    MODE_BITS,
    PIECE_BYTES,
    Changes,
    Entry,
    Frame,
    Layer,
    Piece,
    file_entry,
)

VERSION: Final = 1
HEAD: Final = "0" * 64
"""Stands for the blob that holds the manifest, whose name depends on the manifest."""

MAX_LAYERS: Final = 24
MAX_MANIFEST_BYTES: Final = 256 * 1024 * 1024
"""The limit on the uncompressed manifests of all layers together."""

_MAX_COMPRESSED_BYTES: Final = 60 * 1024 * 1024
_MAX_BLOB_BYTES: Final = 64 * 1024 * 1024
_MAX_FRAME_BYTES: Final = PIECE_BYTES + PIECE_BYTES // 128
_MAX_PIECES: Final = MAX_ENTRIES + 100_000
_MAGIC: Final = b"coordfs"

_HEADER: Final = struct.Struct(">7sBIIB")  # magic, version, length, uncompressed size, parents
_COUNTS: Final = struct.Struct(">IIII")  # packs, frames, pieces, entries
_PACK: Final = struct.Struct(">32sI")  # blob, uncompressed size
_FRAME: Final = struct.Struct(">IIII")  # pack number, start, length, uncompressed size
_DIGEST: Final = struct.Struct(">32s")
_PLACE: Final = struct.Struct(">II")  # frame number, offset
_ENTRY: Final = struct.Struct(">BHQqI")  # kind, mode, size, mtime in seconds and nanoseconds
_REMOVED, _FILE, _DIRECTORY, _SYMLINK = range(4)
_KINDS: Final = {"file": _FILE, "directory": _DIRECTORY, "symlink": _SYMLINK}


class Header(NamedTuple):
    """The layers below a manifest, oldest first, and the manifest's place in its blob."""

    parents: list[str]
    manifest: Frame


def encode(parents: Sequence[Layer], changes: Changes) -> bytes:
    """Return a header and a manifest. The frames in `HEAD` must be stored directly after them."""
    packs: dict[tuple[str, int], int] = {}
    frames: dict[Frame, int] = {}
    digests, places, records, names = [], [], [], []
    for path, entry in sorted(changes.items()):
        names.append(path)
        if entry is None:
            records.append(_ENTRY.pack(_REMOVED, 0, 0, 0, 0))
            continue
        time = divmod(entry.mtime_ns, 10**9)
        records.append(_ENTRY.pack(_KINDS[entry.kind], entry.mode, entry.size, *time))
        if entry.kind == "symlink":
            names.append(entry.target)
        for piece in entry.pieces:
            digests.append(piece.digest)
            places.append(_PLACE.pack(frames.setdefault(piece.frame, len(frames)), piece.offset))
    frame_table = [
        _FRAME.pack(packs.setdefault((f.blob, f.pack_size), len(packs)), f.start, f.length, f.size)
        for f in frames
    ]
    pack_table = [_PACK.pack(bytes.fromhex(blob), size) for blob, size in packs]
    counts = _COUNTS.pack(len(packs), len(frames), len(places), len(records))
    text = os.fsencode("".join(f"{name}\0" for name in names))
    body = b"".join((counts, *pack_table, *frame_table, *digests, *places, *records, text))
    packed = compress(body)
    if (
        len(body) + sum(layer.size for layer in parents) > MAX_MANIFEST_BYTES
        or len(packed) > _MAX_COMPRESSED_BYTES
        or len(places) > _MAX_PIECES
    ):
        raise TooLargeError("the list of files is too long to store")
    header = _HEADER.pack(_MAGIC, VERSION, len(packed), len(body), len(parents))
    return b"".join((header, *(bytes.fromhex(layer.blob) for layer in parents), packed))


def decode_header(blob: str, data: bytes) -> Header:
    """Parse the start of a blob."""
    if len(data) < _HEADER.size or not data.startswith(_MAGIC):
        raise damaged(f"blob {blob} has no manifest")
    _, version, length, size, parents = _HEADER.unpack_from(data)
    if version != VERSION:
        raise FilesError(
            f"the files are stored in format {version}, but this release of coord reads only "
            f"format {VERSION}: upgrade coord on this machine"
        )
    start = _HEADER.size + parents * _DIGEST.size
    if parents >= MAX_LAYERS or start > len(data) or not 0 < length <= _MAX_COMPRESSED_BYTES:
        raise damaged(f"the header of blob {blob} is invalid")
    names = [name.hex() for (name,) in _DIGEST.iter_unpack(data[_HEADER.size : start])]
    return Header(names, Frame(blob, start, length, size, 0))


def decode(manifest: Frame, packed: bytes) -> Layer:
    """Parse a compressed manifest."""
    try:
        changes = _decode(manifest, memoryview(decompress(manifest, packed)))
    except (struct.error, ValueError, IndexError, StopIteration) as error:
        reason = str(error) or "it is incomplete"
        raise damaged(f"the manifest in blob {manifest.blob} is invalid ({reason})") from None
    return Layer(manifest.blob, changes, manifest.size)


def _decode(manifest: Frame, body: memoryview) -> Changes:
    pack_count, frame_count, piece_count, entry_count = _COUNTS.unpack_from(body)
    if not pack_count <= frame_count <= piece_count <= _MAX_PIECES or entry_count > MAX_ENTRIES:
        raise ValueError("it has too many records")
    at = _COUNTS.size

    def table(record: struct.Struct, count: int) -> Iterator[tuple[Any, ...]]:
        nonlocal at
        start, at = at, at + record.size * count
        if at > len(body):
            raise ValueError("it is incomplete")
        return record.iter_unpack(body[start:at])

    packs = [(blob.hex(), size) for blob, size in table(_PACK, pack_count)]
    frames = [_frame(manifest, packs[pack], *rest) for pack, *rest in table(_FRAME, frame_count)]
    places = zip(table(_DIGEST, piece_count), table(_PLACE, piece_count), strict=True)
    records = table(_ENTRY, entry_count)
    names = iter(os.fsdecode(bytes(body[at:])).split("\0", 2 * entry_count))

    changes: Changes = {}
    for kind, mode, size, seconds, nanoseconds in records:
        path = next(names)
        if kind > _SYMLINK or mode & ~MODE_BITS or nanoseconds >= 10**9:
            raise ValueError(f"{path!r} has an invalid kind, mode or time")
        if kind == _FILE:
            pieces = []
            for start in range(0, size, PIECE_BYTES):
                (digest,), (frame, offset) = next(places)
                pieces.append(Piece(digest, min(size - start, PIECE_BYTES), frames[frame], offset))
            changes[path] = file_entry(mode, seconds * 10**9 + nanoseconds, tuple(pieces))
        elif kind == _DIRECTORY:
            changes[path] = Entry("directory", mode, mtime_ns=seconds * 10**9 + nanoseconds)
        elif kind == _SYMLINK:
            changes[path] = Entry("symlink", target=next(names))
        else:
            changes[path] = None
    if list(islice(names, 2)) != [""] or next(places, None) or len(changes) != entry_count:
        raise ValueError("its tables do not agree")
    return changes


def _frame(manifest: Frame, pack: tuple[str, int], start: int, length: int, size: int) -> Frame:
    if not 0 < length <= _MAX_FRAME_BYTES or size > PIECE_BYTES or start > _MAX_BLOB_BYTES:
        raise ValueError("a frame is too large or empty")
    blob, pack_size = pack
    if blob == HEAD:
        blob, start = manifest.blob, manifest.start + manifest.length + start
    return Frame(blob, start, length, size, pack_size)


def compress(data: bytes) -> bytes:
    """Return data as one Zstandard frame."""
    return zstandard.ZstdCompressor(level=3).compress(data)


def decompress(frame: Frame, packed: bytes) -> bytes:
    """Return the content of a frame, without allocating more than its declared size."""
    try:
        if zstandard.frame_content_size(packed) == frame.size:
            return zstandard.ZstdDecompressor().decompress(packed, allow_extra_data=False)
    except zstandard.ZstdError:
        pass
    raise damaged(f"blob {frame.blob} cannot be decompressed at byte {frame.start}")
