"""coord.v1.Blobs: paced uploads, reads of chunks, and listings."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterable
from typing import Any, Final

from coord.common.pointers import CHUNK_BYTES
from coord.core.attachments import queries
from coord.core.attachments.commands import (
    WriteBlob,
    owning_key,
    owning_queue,
    owning_workflow,
    validate_address,
)
from coord.core.base.access import (
    ALL_NAMES,
    Covered,
    Need,
    Needs,
    Span,
    Spans,
    Thing,
    Verb,
    beginning_with,
)
from coord.core.base.limits import LIMITS
from coord.core.base.paging import page_limit
from coord.core.base.refusal import Rejected
from coord.core.base.values import Value, size_of
from coord.core.blobs.attaching import RESULT
from coord.core.blobs.errors import blob_changed, blob_not_found
from coord.core.state import State
from coord.core.tasks.queries import check_held
from coord.core.tasks.records import serial_of
from coord.node.codec.blobs import BlobKind
from coord.node.history.search import LAST, find_task, find_workflow, recorded_blob
from coord.node.rpc.call import RETRY_AFTER_MS, Call, Method, read_method
from coord.node.rpc.paging import MAX_PAGE_BYTES
from coord.node.rpc.services.context import Backend, accepted, checked
from coord.node.rpc.services.history.service import check_reader
from coord.node.rpc.services.topics.large_values import message_blob, topic_read, topic_worked_on
from coord.node.runtime import errors
from coord.node.runtime.shares import Shares
from coord.pb import blob_pb2 as pb

_PATH: Final = "/coord.v1.Blobs/"
_KIND: Final = BlobKind.WRITE_BLOB
_CHUNK_RESPONSE_BYTES: Final = CHUNK_BYTES + 4_096
_MAX_PAGE_ITEMS: Final = 1_000
_CURSOR: Final = re.compile(r"([0-9]{1,20})/(.*)")

# A small write waits for the chunks that are ahead of it in the log, so these are few. Others wait
# here in order of arrival, and concurrent uploads take turns.
_CHUNKS_IN_FLIGHT: Final = 1
_MAX_WAITING_CHUNKS: Final = 64  # of one user, which is half of the total
_UNPACED_BYTES: Final = 65_536


def _of(kind: Any, spans: Spans) -> Spans:
    return lambda state, namespace, call: spans(state, namespace, call.parse(kind))


def _key_read(state: State, namespace: str, request: pb.ReadBlobRequest) -> Iterable[Span]:
    return () if request.topic else owning_key(state, namespace, request)


def _queue_read(state: State, namespace: str, request: pb.ReadBlobRequest) -> Iterable[Span]:
    return () if request.fencing_token else owning_queue(state, namespace, request)


def _queue_worked_on(state: State, namespace: str, request: pb.ReadBlobRequest) -> Iterable[Span]:
    return owning_queue(state, namespace, request) if request.fencing_token else ()


def _keys_listed(state: State, namespace: str, request: pb.ListBlobsRequest) -> Iterable[Span]:
    return () if _lists_owned(request) else (beginning_with(request.prefix),)


def _all_if_owned(state: State, namespace: str, request: pb.ListBlobsRequest) -> Iterable[Span]:
    return (ALL_NAMES,) if request.owned else ()


def _lists_owned(request: pb.ListBlobsRequest) -> bool:
    return bool(request.owned or request.task_id or request.workflow_id)


_READS: Final[Needs] = (
    Need(Verb.READ, Covered.BLOB, _of(pb.ReadBlobRequest, _key_read)),
    Need(Verb.READ, Thing.TOPIC, topic_read),
    Need(Verb.WORK, Thing.TOPIC, topic_worked_on),
    Need(Verb.READ, Thing.QUEUE, _of(pb.ReadBlobRequest, _queue_read)),
    Need(Verb.WORK, Thing.QUEUE, _of(pb.ReadBlobRequest, _queue_worked_on)),
    Need(Verb.READ, Thing.WORKFLOW, _of(pb.ReadBlobRequest, owning_workflow)),
)
_LISTS: Final[Needs] = (
    Need(Verb.READ, Covered.BLOB, _of(pb.ListBlobsRequest, _keys_listed)),
    Need(Verb.READ, Thing.QUEUE, _of(pb.ListBlobsRequest, owning_queue)),
    Need(Verb.READ, Thing.WORKFLOW, _of(pb.ListBlobsRequest, owning_workflow)),
    Need(Verb.READ, Thing.QUEUE, _of(pb.ListBlobsRequest, _all_if_owned)),
    Need(Verb.READ, Thing.WORKFLOW, _of(pb.ListBlobsRequest, _all_if_owned)),
)


class BlobService:
    """The blobs of names, tasks and workflows."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._turn = asyncio.Semaphore(_CHUNKS_IN_FLIGHT)
        self._waiting = Shares(2 * _MAX_WAITING_CHUNKS)

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        yield Method(f"{_PATH}Write", self.write, needs=None, writes=True)
        yield read_method(f"{_PATH}Read", self.read, _READS, _CHUNK_RESPONSE_BYTES)
        yield read_method(f"{_PATH}List", self.list_blobs, _LISTS, MAX_PAGE_BYTES)

    async def write(self, call: Call) -> bytes:
        """Log a chunk when it is its turn."""
        backend = self._backend
        command, request_id = backend.decode(_KIND, call)
        assert isinstance(command, WriteBlob)
        is_paced = size_of(command.data) > _UNPACED_BYTES
        if is_paced:
            if not backend.is_repeat(request_id):
                backend.authorize(call, command)
            await self._take_turn(call)
        try:
            reply = accepted(await backend.submit(_KIND, call, command, request_id))
        finally:
            if is_paced:
                self._turn.release()
        return backend.respond(call, _KIND, command, reply)

    async def _take_turn(self, call: Call) -> None:
        """Raises CallError BUSY, so that the client tries again, if the wait is too long."""
        busy = errors.busy(RETRY_AFTER_MS, "too many uploads are in progress")
        if not self._waiting.may_take(call.owner, 1):
            raise busy
        now = asyncio.get_running_loop().time()
        limit_s = min(call.last_word_at(now) - now, LIMITS.upload_ttl_ms / 1000)
        self._waiting.take(call.owner, 1)
        try:
            async with asyncio.timeout(limit_s):
                await self._turn.acquire()
        except TimeoutError:
            raise busy from None
        finally:
            self._waiting.give_back(call.owner, 1)

    async def read(self, call: Call) -> bytes:
        """Return one chunk."""
        request, backend = call.parse(pb.ReadBlobRequest), self._backend
        address = (request.name, request.task_id, request.workflow_id)
        checked(validate_address(*address))
        state = await backend.read(call, answer_bytes=_CHUNK_RESPONSE_BYTES)
        held = None
        if request.task_id and request.fencing_token:
            held = queries.Held(request.node, request.position)
            lease = (request.task_id, request.fencing_token)
            checked(check_held(state, *lease, call.namespace, backend.rules.caller(call)))
        if request.topic:
            info = checked(message_blob(state, call.namespace, request))
        elif missing := _why_not_live(state, call.namespace, request):
            return await self._read_recorded(call, request, missing)
        else:
            info = checked(queries.find_blob(state, call.namespace, *address, held))
        if request.version and request.version != info.version:
            checked(blob_changed(request.name))
        chunk = queries.chunk_of(state, info.version, request.chunk)
        return await self._chunk_response(call, request, info, chunk)

    async def _read_recorded(
        self, call: Call, request: pb.ReadBlobRequest, missing: Rejected
    ) -> bytes:
        """Return a chunk of a result that the history has, or else raise `missing`."""
        history, namespace = self._backend.history, call.namespace
        task_id, workflow_id, since_ms = request.task_id, request.workflow_id, history.since_ms
        serial = min(serial_of(task_id) if task_id else request.create_revision, LAST)
        found = await history.read(
            lambda store: (
                find_task(store, namespace, serial, since_ms)
                if task_id
                else find_workflow(store, namespace, workflow_id, since_ms, serial)
            )
        )
        if found.run is not None:
            check_reader(self._backend, call, found.run.head)
        name, size, version, written_ms, chunks = checked(
            recorded_blob(found, request.name) or missing
        )
        info = queries.BlobInfo(name, size, version, written_ms, task_id, workflow_id, RESULT)
        chunk = chunks[request.chunk] if request.chunk < len(chunks) else None
        return await self._chunk_response(call, request, info, chunk)

    async def _chunk_response(
        self, call: Call, request: pb.ReadBlobRequest, info: queries.BlobInfo, chunk: Value | None
    ) -> bytes:
        if chunk is None:
            raise errors.invalid(f"the blob has no chunk {request.chunk}", "chunk")
        backend, blob = self._backend, pb.BlobInfo(**info._asdict())
        return await backend.with_values(
            call, lambda read: backend.show(pb.ReadBlobResponse(blob=blob, data=read(chunk)))
        )

    async def list_blobs(self, call: Call) -> bytes:
        """Return a page of blobs. It may be empty although more follow."""
        request, namespace = call.parse(pb.ListBlobsRequest), call.namespace
        filters = (request.prefix, request.task_id, request.workflow_id, request.owned)
        if sum(map(bool, filters)) > 1:
            raise errors.invalid("set at most one of prefix, task_id, workflow_id and owned")
        state = await self._backend.read(call, answer_bytes=MAX_PAGE_BYTES)
        limit = min(page_limit(state.limits, request.limit), _MAX_PAGE_ITEMS)
        if _lists_owned(request):
            ids = (request.task_id, request.workflow_id)
            owner = 0 if request.owned else checked(queries.find_owner(state, namespace, *ids))
            found = queries.list_owned(state, namespace, owner, _owned_key(request.after), limit)
            after = "" if found.after is None else "{}/{}".format(*found.after)
        else:
            found = queries.list_named(state, namespace, request.prefix, request.after, limit)
            after = found.after or ""
        blobs = [pb.BlobInfo(**one._asdict()) for one in found.blobs]
        return self._backend.show(pb.ListBlobsResponse(blobs=blobs, next=after))


def _why_not_live(state: State, namespace: str, request: pb.ReadBlobRequest) -> Rejected | None:
    """Return the error for a blob whose owner the state does not have, or None."""
    if not request.task_id and not request.workflow_id:
        return None
    owner = queries.find_owner(state, namespace, request.task_id, request.workflow_id)
    if isinstance(owner, Rejected):
        return owner
    is_replaced = request.workflow_id and request.create_revision not in (0, owner)
    return (
        blob_not_found(request.name, f"workflow {request.workflow_id!r}") if is_replaced else None
    )


def _owned_key(cursor: str) -> tuple[int, str]:
    if not cursor:
        return (0, "")
    parts = _CURSOR.fullmatch(cursor)
    if parts is None:
        raise errors.invalid("after must be `next` of the previous response", "after")
    return int(parts[1]), parts[2]
