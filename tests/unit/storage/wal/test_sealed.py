"""Sealed values: whatever the bytes are, there is one kind of error."""

from __future__ import annotations

import struct
from zlib import crc32

import msgpack
import pytest

from coord.storage.wal.sealed import SealError, seal, unseal

MAGIC = b"COORDTST"


def sealed(body: bytes) -> bytes:
    data = struct.pack("<8sHHI", MAGIC, 1, 0, len(body)) + body
    return data + struct.pack("<I", crc32(data))


def test_a_sealed_value_comes_back() -> None:
    assert unseal(MAGIC, seal(MAGIC, {"a": 1})) == {"a": 1}
    assert unseal(MAGIC, sealed(msgpack.packb({"a": 1}))) == {"a": 1}


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"\xc1",
        msgpack.packb({1: 2}),
        msgpack.packb({"a": 1}) * 2,
        msgpack.packb({"a": 1})[:-1],
        b"\x91" * 5_000 + b"\x01",
        b"\xa1\xff",
        msgpack.packb([1]),
    ],
)
def test_a_right_checksum_does_not_make_a_body_valid(body: bytes) -> None:
    with pytest.raises(SealError):
        unseal(MAGIC, sealed(body))
