"""The frames between nodes: 4 bytes length, 4 bytes CRC32 (big-endian), then the payload.

Each frame has a checksum, because TCP's own is weak, and a damaged entry would be logged with a
correct CRC. A frame of length 0 is a ping, and is answered with the same frame.

The size of a decoded frame is bounded as well, because a single byte can become an object of 56
bytes. A small frame cannot become large. A larger one is decoded field by field, and its objects
are counted.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import Any, NoReturn, TypeVar

import msgpack

from coord.common.checksum import crc32

_HEADER = struct.Struct(">II")
FRAME_HEADER_BYTES = _HEADER.size
PING = _HEADER.pack(0, 0)

SMALL_BYTES = 8 * 1024  # a frame of this size decodes to no more objects than bytes
MAX_ENTRIES = 1 << 18  # in the longest list of a message: more than any batch of entries has
MAX_ELEMENTS = 1 << 20  # in all lists and maps of a message together
_MAX_SMALL_LIST = 2 * 1024  # lists, even nested ones, are allocated before their elements are read
_MAX_WIDTH = 64  # of any other list or map in a larger message


class FrameError(ValueError):
    """The bytes are no acceptable frame. Their connection cannot be used any more."""


def frame_header(payload: bytes) -> bytes:
    """Return the bytes to send before `payload`."""
    return _HEADER.pack(len(payload), crc32(payload))


def pack(message: object) -> bytes:
    """Encode a message as msgpack. Raises ValueError or TypeError if that is impossible."""
    data: bytes = msgpack.packb(message)
    return data


def packer() -> Callable[[object], bytes]:
    """Return a `pack` for one thread, which keeps its buffer from one message to the next."""
    kept: Callable[[object], bytes] = msgpack.Packer().pack
    return kept


def unpack(payload: memoryview | bytes, *, max_width: int = _MAX_SMALL_LIST) -> Any:
    """Decode a message. Tuples become lists.

    `max_width` bounds every list and map in a small message. For any invalid bytes, this raises
    FrameError before they take much more memory than they do now."""
    try:
        if len(payload) > SMALL_BYTES:
            return _unpack_large(payload)
        return msgpack.unpackb(
            payload, max_array_len=max_width, max_map_len=_MAX_WIDTH, ext_hook=_refuse_extension
        )
    except Exception as error:  # the library's errors have no common base
        raise FrameError(f"not a message: {type(error).__name__}: {error!s:.200}") from error


def _unpack_large(payload: memoryview | bytes) -> Any:
    """Decode a large message. Only a list that is a value of the outermost map may be long."""
    limit = _ElementLimit()
    unpacker = msgpack.Unpacker(
        max_array_len=_MAX_WIDTH,
        max_map_len=_MAX_WIDTH,
        max_buffer_size=len(payload),
        ext_hook=_refuse_extension,
        list_hook=limit.spend,
        object_hook=limit.spend,
    )
    unpacker.feed(payload)
    if not _is_map(payload[0]):
        message = unpacker.unpack()
    else:
        message = {}
        for _ in range(_bounded(unpacker.read_map_header(), _MAX_WIDTH)):
            key = unpacker.unpack()
            if type(key) is not str:
                raise ValueError("expected a name")
            if _is_array(payload[unpacker.tell()]):
                count = _bounded(unpacker.read_array_header(), MAX_ENTRIES)
                message[key] = [unpacker.unpack() for _ in range(count)]
            else:
                message[key] = unpacker.unpack()
    if unpacker.tell() != len(payload):
        raise ValueError("trailing bytes after the message")
    return message


_Made = TypeVar("_Made", list[Any], dict[Any, Any])


class _ElementLimit:
    """The limit on the elements of lists and maps, which are counted as they are created."""

    def __init__(self) -> None:
        self._left = MAX_ELEMENTS

    def spend(self, made: _Made) -> _Made:
        self._left -= 1 + len(made)
        if self._left < 0:
            raise ValueError(f"more than {MAX_ELEMENTS} elements")
        return made


def _bounded(count: int, most: int) -> int:
    if count > most:
        raise ValueError(f"{count} elements exceed the limit of {most}")
    return count


def _is_map(first: int) -> bool:
    return first & 0xF0 == 0x80 or first in (0xDE, 0xDF)


def _is_array(first: int) -> bool:
    return first & 0xF0 == 0x90 or first in (0xDC, 0xDD)


def _refuse_extension(code: int, data: bytes) -> NoReturn:
    raise ValueError(f"unexpected extension type {code}")


class FrameReader:
    """A reader that cuts a byte stream into frames. Payloads are views of the input if possible."""

    def __init__(self, max_frame_bytes: int) -> None:
        self.max_frame_bytes = max_frame_bytes
        self._rest = bytearray()
        self._needed = FRAME_HEADER_BYTES  # number of bytes needed for the next step

    def feed(self, data: bytes) -> list[memoryview]:
        """Return the payloads that these bytes complete (empty: a ping). Raises FrameError."""
        source: bytes | bytearray = data
        if self._rest:
            self._rest += data
            source = self._rest
        if len(source) < self._needed:
            if source is data:
                self._rest += data
            return []
        return self._cut(source)

    def _cut(self, source: bytes | bytearray) -> list[memoryview]:
        view, size = memoryview(source), len(source)
        payloads = []
        position = 0
        self._needed = FRAME_HEADER_BYTES
        while size - position >= FRAME_HEADER_BYTES:
            length, crc = _HEADER.unpack_from(view, position)
            if length > self.max_frame_bytes:
                raise FrameError(
                    f"a frame of {length} bytes exceeds the limit of {self.max_frame_bytes}"
                )
            if size - position < FRAME_HEADER_BYTES + length:
                self._needed = FRAME_HEADER_BYTES + length
                break
            position += FRAME_HEADER_BYTES
            payload = view[position : position + length]
            if crc32(payload) != crc:
                raise FrameError("frame checksum mismatch")
            payloads.append(payload)
            position += length
        self._rest = bytearray(view[position:])
        return payloads
