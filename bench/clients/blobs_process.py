"""The client of the `blobs` scenario: it uploads random bytes, then downloads and verifies them."""

from __future__ import annotations

import asyncio
import json
import os
import resource
import sys
import time
import zlib
from collections.abc import AsyncIterator

from coord.client import Client

_PIECE_BYTES = 1 << 18
_MB = 1_000_000


async def _upload(client: Client, name: str, size: int) -> int:
    """Return the checksum of the bytes."""
    checksum, noise = 0, os.urandom(_PIECE_BYTES)

    async def pieces() -> AsyncIterator[bytes]:
        nonlocal checksum
        for at in range(0, size, _PIECE_BYTES):
            piece = (os.urandom(16) + noise)[: min(_PIECE_BYTES, size - at)]  # no two are equal
            checksum = zlib.crc32(piece, checksum)
            yield piece

    await client.blobs.put(name, pieces())
    return checksum


async def _download(client: Client, name: str) -> int:
    checksum = 0
    async for chunk in client.blobs.stream(name):
        checksum = zlib.crc32(chunk, checksum)
    return checksum


def _say(key: str, value: object) -> None:
    sys.stdout.write(json.dumps({key: value}) + "\n")
    sys.stdout.flush()


async def _transfer(endpoints: str, uploads: int, size: int) -> None:
    names, megabytes = [f"blob-{number}" for number in range(uploads)], uploads * size / _MB
    async with Client(endpoints) as client:
        start = time.monotonic()
        sent = await asyncio.gather(*(_upload(client, name, size) for name in names))
        middle = time.monotonic()
        _say("uploaded", {"upload_mb_s": megabytes / (middle - start)})
        received = await asyncio.gather(*(_download(client, name) for name in names))
        speed = megabytes / (time.monotonic() - middle)
    if received != sent:
        _say("error", "a blob was read back with other bytes")
        return
    unit = 1 if sys.platform == "darwin" else 1_024
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * unit
    _say("downloaded", {"download_mb_s": speed, "client_mb": peak / _MB})


if __name__ == "__main__":
    _say("ready", True)
    job = json.loads(sys.stdin.readline())
    asyncio.run(_transfer(job["endpoints"], job["uploads"], job["bytes"]))
