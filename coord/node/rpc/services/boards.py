"""coord.v1.Boards: reads, listings, and waits for a key to change."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from functools import partial
from typing import Any, Final

from coord.common.pointers import CHUNK_BYTES
from coord.core.attachments.queries import chunk_of
from coord.core.base.access import Needs, Span, Spans, Thing
from coord.core.base.bounds import validate_name
from coord.core.base.limits import LIMITS
from coord.core.base.paging import page_limit
from coord.core.base.values import Read
from coord.core.blobs.errors import blob_changed
from coord.core.boards import queries
from coord.core.boards.scopes import READS, find_scope, validate_scope
from coord.core.boards.state import board_store, board_tables
from coord.core.boards.store import ALL_KEYS, BoardEvent, Entry, Scope, subject_of
from coord.core.state import State
from coord.core.tasks.queries import check_held
from coord.node.rpc.call import Call, Method, read_method
from coord.node.rpc.needs import begins, reads
from coord.node.rpc.paging import MAX_PAGE_BYTES, page_of
from coord.node.rpc.services.context import Backend, checked
from coord.node.rpc.value_reads import ValueReader
from coord.node.runtime import errors
from coord.node.runtime.watches import subject
from coord.pb import board_pb2 as pb

_PATH: Final = "/coord.v1.Boards/"
_ENTRY_BYTES: Final = LIMITS.max_value_bytes + 4_096
_CHUNK_BYTES: Final = CHUNK_BYTES + 4_096


def _reads(kind: Any) -> Needs:
    """Return the needs of a read whose request is a message of this kind."""

    def in_call(spans: Spans | None, state: State, namespace: str, call: Call) -> Iterable[Span]:
        assert spans is not None
        return spans(state, namespace, call.parse(kind))

    return tuple(need._replace(spans=partial(in_call, need.spans)) for need in READS)


class BoardService:
    """The boards of workflows, and named boards."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        needs = _reads(pb.GetBoardEntryRequest)
        yield read_method(f"{_PATH}Get", self.get, needs, _ENTRY_BYTES)
        yield Method(f"{_PATH}Wait", self.wait, needs=_reads(pb.WaitBoardEntryRequest))
        needs = _reads(pb.ReadBoardChunkRequest)
        yield read_method(f"{_PATH}ReadChunk", self.read_chunk, needs, _CHUNK_BYTES)
        needs = _reads(pb.ListBoardEntriesRequest)
        yield read_method(f"{_PATH}ListEntries", self.list_entries, needs, MAX_PAGE_BYTES)
        needs = reads(Thing.BOARD, begins(pb.ListBoardsRequest, "prefix"))
        yield read_method(f"{_PATH}List", self.list_boards, needs, MAX_PAGE_BYTES)

    async def get(self, call: Call) -> bytes:
        """Return the entry of a key."""
        request, backend = call.parse(pb.GetBoardEntryRequest), self._backend
        _validate(request)
        await backend.read(call, answer_bytes=_ENTRY_BYTES)

        def show(read: Read) -> bytes:
            state, key = backend.state, request.key
            entry = board_store(state).entry(self._scope(call, request), key)
            shown = None if entry is None else _message(state, key, entry, read)
            return backend.show(pb.GetBoardEntryResponse(entry=shown))

        return await backend.with_values(call, show)

    async def wait(self, call: Call) -> bytes:
        """Return the version of a key, once it has changed or the time is over."""
        request, backend = call.parse(pb.WaitBoardEntryRequest), self._backend
        _validate(request)
        until = backend.wait_until(call, request.wait_ms)
        boards = board_store(await backend.newest())
        scope, key = self._scope(call, request), request.key
        if boards.version(scope, key) == request.version:
            changes = [
                subject(BoardEvent.CHANGED, subject_of(scope, one)) for one in (key, ALL_KEYS)
            ]
            with backend.parked(call), backend.watches.watch(changes) as watch:
                await watch.wait(until - asyncio.get_running_loop().time())
        version = board_store(backend.state).version(scope, key)
        return backend.show(pb.WaitBoardEntryResponse(version=version))

    async def read_chunk(self, call: Call) -> bytes:
        """Return one chunk of a large value."""
        request, backend = call.parse(pb.ReadBoardChunkRequest), self._backend
        _validate(request)
        state = await backend.read(call, answer_bytes=_CHUNK_BYTES)
        entry = board_store(state).entry(self._scope(call, request), request.key)
        if entry is None or entry.version != request.version:
            checked(blob_changed(request.key))
        chunk = None if entry is None else chunk_of(state, entry.content, request.chunk)
        if chunk is None:
            raise errors.invalid(f"the value has no chunk {request.chunk}", "chunk")
        return await backend.with_values(
            call, lambda read: backend.show(pb.ReadBoardChunkResponse(data=read(chunk)))
        )

    async def list_entries(self, call: Call) -> bytes:
        """Return a page of a board's entries."""
        request, backend = call.parse(pb.ListBoardEntriesRequest), self._backend
        checked(validate_scope(request.board, request.workflow_id))
        state = await backend.read(call, answer_bytes=MAX_PAGE_BYTES)
        scope, reader = self._scope(call, request), ValueReader(backend.values, call)

        def show(key: str) -> pb.BoardEntry:
            entry = board_store(backend.state).entry(scope, key)
            assert entry is not None
            return _message(backend.state, key, entry, None if request.omit_values else reader.read)

        page = await page_of(
            lambda count, after: queries.key_step(
                backend.state, scope, request.prefix, count, after
            ),
            show,
            page_limit(state.limits, request.limit),
            request.after,
            reader,
        )
        return backend.show(pb.ListBoardEntriesResponse(entries=page.items, more=page.more))

    async def list_boards(self, call: Call) -> bytes:
        """Return a page of the named boards."""
        request, backend = call.parse(pb.ListBoardsRequest), self._backend
        state, namespace = await backend.read(call, answer_bytes=MAX_PAGE_BYTES), call.namespace

        def show(name: str) -> pb.BoardInfo:
            one = board_store(backend.state).boards[namespace, 0, name]
            written_ms = one.written_wall_ms
            return pb.BoardInfo(name=name, keys=one.keys, size=one.size, written_unix_ms=written_ms)

        page = await page_of(
            lambda count, after: queries.name_step(
                backend.state, namespace, request.prefix, count, after
            ),
            show,
            page_limit(state.limits, request.limit),
            request.after,
        )
        return backend.show(pb.ListBoardsResponse(boards=page.items, more=page.more))

    def _scope(self, call: Call, request: Any) -> Scope:
        """Return the scope that a request names. Raises CallError if it has none, or if the
        request names a task that the caller does not hold."""
        state = self._backend.state
        if request.task_id:
            lease, caller = (
                (request.task_id, request.fencing_token),
                self._backend.rules.caller(call),
            )
            checked(check_held(state, *lease, call.namespace, caller))
        tables = board_tables(state)
        return checked(find_scope(tables, call.namespace, request.board, request.workflow_id))


def _validate(request: Any) -> None:
    checked(validate_scope(request.board, request.workflow_id) or validate_name("key", request.key))


def _message(state: State, key: str, entry: Entry, read: Read | None) -> pb.BoardEntry:
    return pb.BoardEntry(
        key=key,
        value=None if read is None or entry.content else read(entry.value),
        size=queries.value_size(state, entry),
        version=entry.version,
        written_unix_ms=entry.written_wall_ms,
        author=pb.BoardAuthor(**entry.author._asdict()),
    )
