"""Uploads and downloads, as one ordinary request for each chunk."""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import replace
from functools import partial
from typing import Any, Final, NamedTuple

from coord.client.blobs.chunks import BlobSource, chunks_of, known_size
from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import (
    CoordError,
    IndefiniteError,
    InternalError,
    InvalidArgumentError,
    UnavailableError,
)
from coord.common.pointers import CHUNK_BYTES, MAX_BLOB_BYTES
from coord.pb import blob_pb2 as pb
from coord.pb import common_pb2

_SERVICE: Final = "/coord.v1.Blobs/"
WRITE_BLOB = ClientMethod(
    _SERVICE + "Write",
    pb.WriteBlobRequest,
    pb.WriteBlobResponse,
    alone=True,
    compressible=("", "data"),
)
_WRITE_SMALL = replace(WRITE_BLOB, alone=False)
READ_BLOB = ClientMethod(_SERVICE + "Read", pb.ReadBlobRequest, pb.ReadBlobResponse, alone=True)
LIST_BLOBS = ClientMethod(_SERVICE + "List", pb.ListBlobsRequest, pb.ListBlobsResponse, bulky=True)
DELETE_BLOB = ClientMethod(_SERVICE + "Delete", pb.DeleteBlobRequest, pb.DeleteBlobResponse)

_READ_AHEAD: Final = 4  # chunks
_SMALL_BYTES: Final = 65_536  # of data that is sent on the shared stream, like any other write
_ABANDON_MS: Final = 1_000


class Owner(NamedTuple):
    """The owner through which a blob is read; none for a named blob."""

    task_id: str = ""
    workflow_id: str = ""
    fencing_token: int = 0
    node: str = ""  # with `position`: the result that has the pointer
    position: int = 0
    topic: str = ""  # with `offset`: the message that has the pointer
    offset: int = 0
    subscription: str = ""
    create_revision: int = 0  # with `workflow_id`, whose ID may have been reused


class Uploaded(NamedTuple):
    """The response to the last chunk, and the size of all chunks."""

    reply: pb.WriteBlobResponse
    size: int


async def upload(
    core: ClientContext, source: BlobSource, timeout_ms: Duration | None, **target: Any
) -> Uploaded:
    """Send the chunks one at a time, so that other requests are never far behind. `target` is one
    field of coord.v1.WriteBlobRequest."""
    _check_size(known_size(source))
    reply, size, may_be_stored = pb.WriteBlobResponse(), 0, False
    try:
        async with aclosing(chunks_of(source)) as chunks:
            async for data in chunks:
                _check_size(size + len(data))
                last = len(data) < CHUNK_BYTES
                fields = {"upload": reply.upload, "offset": size, "data": data, "last": last}
                may_be_stored = last and "name" in target
                reply = await _write(core, {**fields, **target}, timeout_ms, may_be_stored)
                size += len(data)
    except BaseException:
        if reply.upload:
            await abandon(core, upload=reply.upload)
        raise
    return Uploaded(reply, size)


async def _write(
    core: ClientContext, fields: dict[str, Any], timeout_ms: Duration | None, is_visible: bool
) -> pb.WriteBlobResponse:
    method = _WRITE_SMALL if len(fields["data"]) <= _SMALL_BYTES else WRITE_BLOB
    try:
        return await core.write(method, partial(_write_request, fields), timeout_ms)
    except IndefiniteError as error:
        if is_visible or isinstance(error, InternalError):
            raise
        message = f"the upload was interrupted, and nothing was stored: {error.message}"
        raise UnavailableError(message, "UNREACHABLE", retryable=True) from None


def _write_request(fields: dict[str, Any], header: common_pb2.RequestHeader) -> pb.WriteBlobRequest:
    return pb.WriteBlobRequest(header=header, **fields)


async def abandon(core: ClientContext, **which: Any) -> None:
    """Free the space of an upload now, if the cluster responds. Otherwise it expires. `which` is
    `upload` or `pointer` of coord.v1.DeleteBlobRequest."""
    with contextlib.suppress(CoordError):
        await core.write(
            DELETE_BLOB,
            lambda header: pb.DeleteBlobRequest(header=header, **which),
            _ABANDON_MS,
        )


def _check_size(size: int) -> None:
    if size > MAX_BLOB_BYTES:
        raise InvalidArgumentError(
            f"the blob has more than {MAX_BLOB_BYTES} bytes (1 GiB), which is the limit: split it",
            "TOO_LARGE",
            {"limit": str(MAX_BLOB_BYTES)},
        )


async def download(
    core: ClientContext, name: str, owner: Owner, timeout_ms: Duration | None
) -> AsyncGenerator[bytes]:
    """Yield all chunks of one version of a blob, or raise CoordError."""

    async def read(chunk: int, version: int) -> pb.ReadBlobResponse:
        request = pb.ReadBlobRequest(name=name, chunk=chunk, version=version, **owner._asdict())
        reply = await core.read(READ_BLOB, request, timeout_ms)
        if len(reply.data) != min(CHUNK_BYTES, reply.blob.size - chunk * CHUNK_BYTES):
            raise InternalError(f"chunk {chunk} of blob {name!r} has the wrong size", "INTERNAL")
        return reply

    first = await read(0, 0)
    # The name of a large value is its digest, so all its versions are equal.
    version = 0 if owner.task_id or owner.workflow_id else first.blob.version
    count, asked = -(-first.blob.size // CHUNK_BYTES), 1
    if first.data:
        yield first.data
    ahead: deque[asyncio.Task[pb.ReadBlobResponse]] = deque()
    try:
        while ahead or asked < count:
            while asked < count and len(ahead) < _READ_AHEAD:
                ahead.append(asyncio.ensure_future(read(asked, version)))
                asked += 1
            yield (await ahead.popleft()).data
    finally:
        for reading in ahead:
            reading.cancel()
        await asyncio.gather(*ahead, return_exceptions=True)


async def download_whole(
    core: ClientContext, name: str, owner: Owner, timeout_ms: Duration | None
) -> bytes:
    """Return the bytes of a blob."""
    async with aclosing(download(core, name, owner, timeout_ms)) as chunks:
        return b"".join([chunk async for chunk in chunks])
