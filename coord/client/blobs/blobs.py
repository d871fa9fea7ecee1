"""Blobs: byte strings of up to 1 GiB."""

from __future__ import annotations

import builtins
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Final

from coord.client.blob_types import BlobInfo
from coord.client.blobs.chunks import BlobSource, BlobTarget, write_to
from coord.client.blobs.large_values import upload_value
from coord.client.blobs.transfer import (
    DELETE_BLOB,
    LIST_BLOBS,
    Owner,
    download,
    download_whole,
    upload,
)
from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.paging import Pager
from coord.client.transport.errors import FailedPreconditionError
from coord.common.pointers import is_pointer
from coord.pb import blob_pb2 as pb
from coord.pb import common_pb2

_RESTARTS: Final = 3  # of a read whose blob was replaced


class Blobs:
    """Store and read byte strings of up to 1 GiB under a name. The large values of tasks and
    workflows are blobs too: pass `task_id` or `workflow_id` to read, list or delete those.

    Blobs travel in chunks, and `timeout_ms` applies to each chunk. A transfer continues when the
    leader changes. A named blob has the access rules of the key with the same name."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core

    async def put(
        self, name: str, data: BlobSource, *, timeout_ms: Duration | None = None
    ) -> BlobInfo:
        """Store a blob, replacing any blob of this name atomically once all data has arrived.

        `data` is bytes, a `pathlib.Path`, a binary file, or an iterable or async iterable of bytes.
        Files and plain iterables are read in another thread, one chunk at a time. Raises
        InvalidArgumentError (TOO_LARGE) above 1 GiB.
        """
        reply, size = await upload(self._core, data, timeout_ms, name=name)
        return BlobInfo(name, size, reply.upload, reply.written_unix_ms)

    async def get(
        self,
        name: str,
        *,
        task_id: str = "",
        workflow_id: str = "",
        timeout_ms: Duration | None = None,
    ) -> bytes:
        """Return a whole blob. Raises NotFoundError (BLOB_NOT_FOUND) if it does not exist. Use
        `stream` or `download` to read it with bounded memory."""
        owner = Owner(task_id, workflow_id)
        for _ in range(_RESTARTS):
            try:
                return await download_whole(self._core, name, owner, timeout_ms)
            except FailedPreconditionError as error:
                if error.reason != "BLOB_CHANGED":
                    raise
        return await download_whole(self._core, name, owner, timeout_ms)

    async def stream(
        self,
        name: str,
        *,
        task_id: str = "",
        workflow_id: str = "",
        timeout_ms: Duration | None = None,
    ) -> AsyncGenerator[bytes]:
        """Yield a blob in chunks. If it is replaced during the read, the stream raises
        FailedPreconditionError (BLOB_CHANGED), and if it is deleted, NotFoundError."""
        owner = Owner(task_id, workflow_id)
        async with aclosing(download(self._core, name, owner, timeout_ms)) as chunks:
            async for chunk in chunks:
                yield chunk

    async def download(
        self,
        name: str,
        target: BlobTarget,
        *,
        task_id: str = "",
        workflow_id: str = "",
        timeout_ms: Duration | None = None,
    ) -> int:
        """Write a blob to a path or a binary file, and return its size. A path is replaced only
        once the whole blob has arrived. Raises the same errors as `stream`."""
        owner = Owner(task_id, workflow_id)
        async with aclosing(download(self._core, name, owner, timeout_ms)) as chunks:
            return await write_to(target, chunks)

    async def list(
        self,
        prefix: str = "",
        *,
        task_id: str = "",
        workflow_id: str = "",
        owned: bool = False,
        limit: int | None = None,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[BlobInfo]:
        """Return the named blobs with a prefix, sorted by name, up to `limit` (default: all).

        With `task_id` or `workflow_id`, return that owner's large values instead. With `owned`,
        return those of all tasks and workflows.
        """
        request = pb.ListBlobsRequest(
            prefix=prefix, task_id=task_id, workflow_id=workflow_id, owned=owned
        )
        pager = Pager(self._core, timeout_ms, limit, per_page=True)
        return await pager.collect(LIST_BLOBS, request, "blobs", _info, more="next", after="next")

    async def delete(
        self,
        name: str,
        *,
        task_id: str = "",
        workflow_id: str = "",
        timeout_ms: Duration | None = None,
    ) -> bool:
        """Delete a blob, and return whether it existed. A large value can be deleted only after its
        task or workflow has finished; reading it then raises NotFoundError."""

        def build(header: common_pb2.RequestHeader) -> pb.DeleteBlobRequest:
            return pb.DeleteBlobRequest(
                header=header, name=name, task_id=task_id, workflow_id=workflow_id
            )

        return (await self._core.write(DELETE_BLOB, build, timeout_ms)).deleted

    async def upload_value(
        self,
        data: bytes,
        *,
        queue: str = "",
        definition: str = "",
        task_id: str = "",
        topic: str = "",
        timeout_ms: Duration | None = None,
    ) -> bytes:
        """Upload a value of up to 64 MiB, and return a short pointer to pass in its place. The SDK
        does this for you. A value of up to 1 MiB is returned unchanged.

        Name its purpose: the payload of a task in `queue`, the input of a workflow with the name
        `definition`, the result of the claimed task `task_id`, or a message in `topic`. The pointer
        is valid for one such call by the same user within 10 minutes. Readers receive the value,
        not the pointer.
        """
        target = {"queue": queue, "definition": definition, "task_id": task_id, "topic": topic}
        return await upload_value(self._core, data, timeout_ms, **target)

    async def discard_value(self, pointer: bytes, *, timeout_ms: Duration | None = None) -> bool:
        """Free a result of `upload_value` that you will not use, for example after a rejected
        submit. Otherwise it counts against the quotas until it expires. Returns whether the upload
        still existed."""

        def build(header: common_pb2.RequestHeader) -> pb.DeleteBlobRequest:
            return pb.DeleteBlobRequest(header=header, pointer=pointer)

        if not is_pointer(pointer):
            return False
        return (await self._core.write(DELETE_BLOB, build, timeout_ms)).deleted


def _info(one: pb.BlobInfo) -> BlobInfo:
    return BlobInfo(
        one.name, one.size, one.version, one.written_unix_ms, one.task_id, one.workflow_id, one.role
    )
