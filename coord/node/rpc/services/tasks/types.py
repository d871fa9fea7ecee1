"""coord.v1.TaskTypes: the listing of declared task types."""

from __future__ import annotations

from collections.abc import Iterable

from coord.core.base.access import Thing
from coord.core.base.paging import Step, page_limit
from coord.core.tasks.declared.queries import Cursor, TypeInfo, type_step
from coord.node.codec.tasks.types import type_message
from coord.node.rpc.call import Call, Method, read_method
from coord.node.rpc.needs import named, reads
from coord.node.rpc.paging import MAX_PAGE_BYTES, page_of
from coord.node.rpc.services.context import Backend
from coord.pb import task_type_pb2 as pb


class TaskTypeService:
    """The task types that workers have declared."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """Return the methods of this service."""
        needs = reads(Thing.QUEUE, named(pb.ListTaskTypesRequest, "queue"))
        yield read_method("/coord.v1.TaskTypes/List", self.list_types, needs, MAX_PAGE_BYTES)

    async def list_types(self, call: Call) -> bytes:
        """Return a page of types."""
        request, backend = call.parse(pb.ListTaskTypesRequest), self._backend
        state = await backend.read(call, answer_bytes=MAX_PAGE_BYTES)

        def step(count: int, after: Cursor) -> Step:
            return type_step(backend.state, call.namespace, request.queue, count, after)

        after = request.after_queue, request.after_name, request.after_version
        page = await page_of(step, _info, page_limit(state.limits, request.limit), after)
        return backend.show(pb.ListTaskTypesResponse(types=page.items, more=page.more))


def _info(one: TypeInfo) -> pb.TaskTypeInfo:
    return pb.TaskTypeInfo(**{**one._asdict(), "type": type_message(one.type)})
