"""Compression of the large values in a request, when it pays.

It saves network traffic, and disk space and hashing on every node, but costs the caller CPU time.
So small values and those that barely shrink stay plain, and a client compresses only so many bytes
a second: one that sends more is busy, and compressing all of it would slow it down."""

from __future__ import annotations

from typing import Any, Final
from zlib import crc32

# Most commands never need it.
lazy import zstandard

from coord.common import clock
from coord.common.pointers import MARK

MIN_BYTES: Final = 4_096
MAX_BYTES: Final = 1_048_576  # the cluster refuses larger values, and should report their own size
MAX_REQUEST_BYTES: Final = 4_194_304  # what the cluster decompresses for one request
BYTES_PER_S: Final = 8_388_608  # about 5 % of a core
_MAX_RATIO: Final = 0.8
_ZSTD_LEVEL: Final = 1


class Compressor:
    """Compresses the requests of one client."""

    def __init__(self) -> None:
        self._zstd: zstandard.ZstdCompressor | None = None
        self._allowance = float(BYTES_PER_S)
        self._refilled_at_s: float | None = None

    def compress(self, request: Any, items: str, field: str) -> None:
        """Compress a field in each item of the list `items` or, without one, in the request itself.
        The request must not have been compressed before."""
        left = MAX_REQUEST_BYTES
        for index, holder in enumerate(getattr(request, items) if items else (request,)):
            plain = getattr(holder, field)
            size = len(plain)
            if size < MIN_BYTES or size > min(left, MAX_BYTES) or not self._may_spend(size):
                continue
            frame = self._frame(plain)
            if len(frame) <= size * _MAX_RATIO and MARK not in plain:
                setattr(holder, field, frame)
                request.header.compressed.add(index=index, size=size, crc32=crc32(plain))
                left -= size

    def _may_spend(self, size: int) -> bool:
        now_s = clock.now_s()
        if self._refilled_at_s is not None:
            earned = (now_s - self._refilled_at_s) * BYTES_PER_S
            self._allowance = min(self._allowance + earned, BYTES_PER_S)
        self._refilled_at_s = now_s
        if size > self._allowance:
            return False
        self._allowance -= size
        return True

    def _frame(self, plain: bytes) -> bytes:
        if self._zstd is None:
            self._zstd = zstandard.ZstdCompressor(level=_ZSTD_LEVEL)
        return self._zstd.compress(plain)
