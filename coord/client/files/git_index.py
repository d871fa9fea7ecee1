"""The bytes of git's index, as described in gitformat-index(5). Decoding trusts nothing."""

from __future__ import annotations

import contextlib
import hashlib
import struct
from collections.abc import Callable
from typing import Final, NamedTuple

_HEADER: Final = struct.Struct(">4sII")  # magic, version, entries
_EXTENSION: Final = struct.Struct(">4sI")  # name, size
_STATUS: Final = struct.Struct(">10I")
_EXTENDED, _STAGE, _NAME_LENGTH = 0x4000, 0x3000, 0xFFF
_MAX_EXPANSION: Final = 8  # of the prefix-compressed names in version 4
_LAYOUT_EXTENSIONS: Final = (b"link", b"EOIE", b"IEOT", b"FSMN")
"""These refer to the positions of entries. Git creates them again when it writes the index."""


class Record(NamedTuple):
    """A tracked path."""

    name: bytes
    status: tuple[int, ...]  # ctime and mtime (s, ns), device, inode, mode, user, group, size
    object_id: bytes
    flags: int
    extended_flags: bytes


class GitIndex(NamedTuple):
    algorithm: str
    records: list[Record]
    extensions: dict[bytes, bytes]

    def encode(self) -> bytes:
        """Return the index as one file, in the lowest version that can hold it."""
        version = 3 if any(one.extended_flags for one in self.records) else 2
        data = bytearray(_HEADER.pack(b"DIRC", version, len(self.records)))
        for name, status, object_id, flags, extended in self.records:
            bits = flags & ~_NAME_LENGTH | min(len(name), _NAME_LENGTH)
            record = _STATUS.pack(*status) + object_id + bits.to_bytes(2) + extended + name
            data += record + bytes(8 - len(record) % 8)
        for name, content in self.extensions.items():
            if name not in _LAYOUT_EXTENSIONS:
                data += _EXTENSION.pack(name, len(content)) + content
        return bytes(data) + hashlib.new(self.algorithm, data).digest()


def load(read: Callable[[str], bytes]) -> GitIndex | None:
    """Return the index among the files of a git directory, or None if it is invalid."""
    data = read("index")
    for algorithm, size in (("sha1", 20), ("sha256", 32)):
        with contextlib.suppress(ValueError, IndexError, struct.error):
            index = _decode(data, algorithm, size)
            if any((link := index.extensions.get(b"link", b""))[:size]):
                shared = _decode(read(f"sharedindex.{link[:size].hex()}"), algorithm, size)
                return index._replace(records=_merge(shared.records, index.records, link[size:]))
            return index
    return None


def _decode(data: bytes, algorithm: str, size: int) -> GitIndex:
    data, checksum = data[:-size], data[-size:]
    magic, version, count = _HEADER.unpack_from(data)
    is_intact = not any(checksum) or checksum == hashlib.new(algorithm, data).digest()
    if magic != b"DIRC" or version not in (2, 3, 4) or not is_intact:
        raise ValueError("invalid header or checksum")
    index, fixed = GitIndex(algorithm, [], {}), struct.Struct(f"{_STATUS.format}{size}sH")
    at, name, budget = _HEADER.size, b"", _MAX_EXPANSION * len(data)
    for _ in range(count):
        *status, object_id, flags = fixed.unpack_from(data, at)
        start = at + fixed.size + (2 if flags & _EXTENDED else 0)
        extended = data[at + fixed.size : start]
        dropped, start = _varint(data, start) if version == 4 else (len(name), start)
        end = data.index(0, start)
        name = name[: len(name) - dropped] + data[start:end]
        budget -= len(name)
        if budget < 0 or min(len(name), _NAME_LENGTH) != flags & _NAME_LENGTH:
            raise ValueError("invalid name")
        index.records.append(Record(name, tuple(status), object_id, flags, extended))
        at = end + (1 if version == 4 else 8 - (end - at) % 8)
    while at != len(data):
        name, length = _EXTENSION.unpack_from(data, at)
        at += _EXTENSION.size + length
        index.extensions[name] = data[at - length : at]
    return index


def _varint(data: bytes, start: int) -> tuple[int, int]:
    """Return a number and the offset after it."""
    value = -1
    for at in range(start, start + 4):
        value = (value + 1) << 7 | data[at] & 0x7F
        if not data[at] & 0x80:
            return value, at + 1
    raise ValueError("invalid number")


def _merge(shared: list[Record], own: list[Record], bitmaps: bytes) -> list[Record]:
    """Apply a split index, which deletes, replaces and adds records, to its shared index."""
    deleted, bitmaps = _bitmap(bitmaps, len(shared))
    replaced, _ = _bitmap(bitmaps, len(shared))
    for number, at in enumerate(sorted(replaced)):
        shared[at] = own[number]._replace(name=shared[at].name)
    records = [one for at, one in enumerate(shared) if at not in deleted] + own[len(replaced) :]
    unique = {(one.name, one.flags & _STAGE): one for one in records}
    return [unique[key] for key in sorted(unique)]


def _bitmap(data: bytes, limit: int) -> tuple[set[int], bytes]:
    """Return the positions that are set in an EWAH bitmap, and the data after it."""
    end = 8 + 8 * int.from_bytes(data[4:8])
    bits, literals = bytearray(), 0
    for (word,) in struct.iter_unpack(">Q", data[8:end]):
        if len(bits) >= limit:
            break
        if literals:
            bits.extend(word >> at & 1 for at in range(64))
            literals -= 1
        else:  # a bit, the number of words that repeat it, and the number of literal words
            bits += bytes([word & 1]) * min(64 * (word >> 1 & 0xFFFFFFFF), limit)
            literals = word >> 33
    return {at for at, bit in enumerate(bits) if bit}, data[end + 4 :]
