"""Small values in files of their own: magic, version, length, msgpack map, CRC32."""

from __future__ import annotations

import struct
from typing import Any
from zlib import crc32

import msgpack

_HEADER = struct.Struct("<8sHHI")
_CRC = struct.Struct("<I")
_VERSION = 1
SEALED_OVERHEAD_BYTES = _HEADER.size + _CRC.size


class SealError(ValueError):
    """The bytes are not an intact sealed value."""


def seal(magic: bytes, values: dict[str, Any]) -> bytes:
    """Return the header, the body and a CRC32 of both."""
    body: bytes = msgpack.packb(values)
    data = _HEADER.pack(magic, _VERSION, 0, len(body)) + body
    return data + _CRC.pack(crc32(data))


def sealed_size(magic: bytes, start: bytes) -> int:
    """Return the complete size of the value that begins with `start`. The value is not verified."""
    if len(start) < _HEADER.size:
        raise SealError("it is too short")
    found, _, _, length = _HEADER.unpack_from(start)
    if found != magic:
        raise SealError("its magic number is wrong")
    return SEALED_OVERHEAD_BYTES + int(length)


def unseal(magic: bytes, data: bytes) -> dict[str, Any]:
    """Return the values. Raises SealError unless `data` is one intact sealed value of this kind."""
    if sealed_size(magic, data) != len(data):
        raise SealError("its length is wrong")
    (crc,) = _CRC.unpack_from(data, len(data) - _CRC.size)
    if crc32(data[: -_CRC.size]) != crc:
        raise SealError("checksum mismatch")
    _, version, _, _ = _HEADER.unpack_from(data)
    if version != _VERSION:
        raise SealError(f"its format version is {version}, but this build supports {_VERSION}")
    try:
        values = msgpack.unpackb(data[_HEADER.size : -_CRC.size])
    except (ValueError, RecursionError, msgpack.UnpackException) as error:
        raise SealError(f"it is not msgpack: {error}") from None
    if not isinstance(values, dict):
        raise SealError("it is not a map")
    return values
