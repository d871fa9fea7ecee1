"""Nodes with and without zlib-ng must compute the same checksums."""

from __future__ import annotations

import runpy
import sys
import zlib
from random import Random

import pytest

from coord.common import checksum


def test_checksums_equal_those_of_zlib() -> None:
    data = memoryview(Random(1).randbytes(70_000))
    for size in (*range(300), 2_000, 5_121, 65_537):
        piece = data[size % 17 :][:size]
        assert checksum.crc32(bytes(piece)) == zlib.crc32(piece)
        for start in (1, 0x80000000, 0xFFFFFFFF):
            assert checksum.crc32(piece, start) == zlib.crc32(piece, start)


def test_zlib_is_the_fallback(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "zlib_ng.zlib_ng", None)
    assert runpy.run_path(checksum.__file__)["crc32"] is zlib.crc32
