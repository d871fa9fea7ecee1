"""coord.v1.Output: adding to the output of tasks, and reading what is stored. Live output has a
stream (`coord.node.rpc.streams.output`)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from coord.core.base.access import Thing
from coord.core.base.context import Caller
from coord.core.base.refusal import Rejected
from coord.core.explain.tree import tree_of
from coord.core.journal.queries import read_journal
from coord.core.tasks.commands.shared import HOLDS
from coord.core.tasks.queries import check_held
from coord.node.codec import wire
from coord.node.codec.tasks.commands import item_error
from coord.node.rpc.call import Call, Method, read_method
from coord.node.rpc.needs import queues_of, reads
from coord.node.rpc.services.context import Backend, checked
from coord.node.rpc.services.tasks.stored_output import MAX_PAGE_BYTES, output_page
from coord.node.rpc.services.tasks.tree import tree_page
from coord.node.rpc.value_reads import ValueReader
from coord.node.runtime import errors
from coord.pb import output_pb2 as pb
from coord.pb import task_pb2

MAX_CHUNK_BYTES: Final = 65_536
MAX_CHUNKS: Final = 5_000  # of one request; to add them takes some 10 ms
MAX_ITEMS: Final = 5_000
_CHUNKS: Final = pb.TaskNews.CHUNKS_FIELD_NUMBER
_READS: Final = reads(Thing.QUEUE, queues_of(pb.ReadOutputRequest, lambda one: (one.task_id,)))
_LISTS: Final = reads(Thing.QUEUE, queues_of(pb.ListTreeRequest, lambda one: (one.task_id,)))
_TREE_BYTES: Final = 256 * 1024


class OutputService:
    """Partial output of tasks."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """The table of this service."""
        yield Method("/coord.v1.Output/Emit", self.emit, needs=HOLDS)
        yield read_method("/coord.v1.Output/Read", self.read, _READS, MAX_PAGE_BYTES)
        yield read_method("/coord.v1.Output/ListTree", self.list_tree, _LISTS, _TREE_BYTES)

    async def list_tree(self, call: Call) -> bytes:
        """Return a page of the tasks at and below a task."""
        request, backend = call.parse(pb.ListTreeRequest), self._backend
        state = await backend.read(call, answer_bytes=_TREE_BYTES)
        root = checked(read_journal(state, request.task_id, namespace=call.namespace))
        return backend.show(tree_page(tree_of(state, root, backend.rules.caller(call)), request))

    async def read(self, call: Call) -> bytes:
        """Return a page of a task's durable output."""
        request, backend = call.parse(pb.ReadOutputRequest), self._backend
        await backend.read(call, answer_bytes=MAX_PAGE_BYTES)
        reader = ValueReader(backend.values, call)
        reader.task_id = request.task_id

        def page() -> pb.ReadOutputResponse:
            state = backend.state
            task = checked(read_journal(state, request.task_id, namespace=call.namespace))
            return output_page(state, task, request.fencing_token, request.number, reader.read)

        return backend.show(await reader.build(page))

    async def emit(self, call: Call) -> bytes:
        """Add chunks to the output of tasks that the caller holds."""
        request = call.parse(pb.EmitRequest)
        _check(request)
        if request.term != self._backend.leadership.term:
            results = [task_pb2.ItemResult() for _ in request.items]
            return self._backend.show(pb.EmitResponse(results=results))
        caller = self._backend.rules.caller(call)
        refused = [self._add(call, caller, item) for item in request.items]
        if any(refused):
            # A node that has just begun to lead may not have applied the claim yet.
            await self._backend.newest()
            refused = [
                one and self._add(call, caller, item)
                for one, item in zip(refused, request.items, strict=True)
            ]
        return self._backend.show(pb.EmitResponse(results=map(_result, refused)))

    def _add(self, call: Call, caller: Caller | None, item: pb.EmitItem) -> Rejected | None:
        """Add the chunks of one item, or return why they are refused."""
        refused = check_held(
            self._backend.state, item.task_id, item.fencing_token, call.namespace, caller
        )
        if refused is None:
            chunks = [
                (chunk.number, wire.field(_CHUNKS, chunk.SerializeToString()))
                for chunk in item.chunks
            ]
            self._backend.output.add(item.task_id, item.fencing_token, chunks, call.caller.user)
        return refused


def _check(request: pb.EmitRequest) -> None:
    """Raise CallError for a request that breaks a rule."""
    if len(request.items) > MAX_ITEMS:
        raise errors.invalid(
            f"the request has {len(request.items)} items; at most {MAX_ITEMS} are allowed", "items"
        )
    count = sum(len(item.chunks) for item in request.items)
    if count > MAX_CHUNKS:
        raise errors.invalid(
            f"the request has {count} chunks; at most {MAX_CHUNKS} are allowed", "items.chunks"
        )
    for item in request.items:
        last = 0
        for chunk in item.chunks:
            if chunk.number <= last:
                raise errors.invalid(
                    "chunk numbers must be ascending and at least 1", "chunks.number"
                )
            if len(chunk.data) > MAX_CHUNK_BYTES:
                raise errors.invalid(
                    f"a chunk has {len(chunk.data)} bytes; at most {MAX_CHUNK_BYTES} are allowed",
                    "chunks.data",
                )
            last = chunk.number


def _result(refused: Rejected | None) -> task_pb2.ItemResult:
    if refused is None:
        return task_pb2.ItemResult()
    return task_pb2.ItemResult(error=item_error(refused))
