"""coord.v1.Scheduling: named limits and workers."""

from __future__ import annotations

from collections.abc import Iterable

from google.protobuf.message import Message

from coord.common.months import month_offsets
from coord.core.base.access import Needs, Thing
from coord.core.base.bounds import invalid
from coord.core.base.paging import Step, page_limit
from coord.core.explain.worker import explain_worker
from coord.core.scheduling import queries
from coord.core.scheduling.commands import SetLimit
from coord.core.scheduling.limits.months import MAX_OFFSETS
from coord.core.scheduling.queries import key_step, limit_step, worker_step
from coord.core.scheduling.state import SchedulingTables
from coord.node.codec.scheduling import SchedulingKind
from coord.node.rpc.call import Call, Handler, Method, read_method
from coord.node.rpc.needs import named, reads
from coord.node.rpc.paging import MAX_PAGE_BYTES, page_of
from coord.node.rpc.services.context import Backend, accepted, checked
from coord.node.rpc.services.scheduling_messages import blockers, key_info, limit_info, worker_info
from coord.node.rpc.services.tasks.limit_waits import TakingLimits
from coord.node.rpc.status import refusal
from coord.pb import scheduling_pb2 as pb

_PATH = "/coord.v1.Scheduling/"


def _limits_in(kind: type[Message]) -> Needs:
    return reads(Thing.LIMIT, named(kind, "name"))


class SchedulingService:
    """Limits that tasks share, and the offers of workers."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._taking = TakingLimits(backend)

    def methods(self) -> Iterable[Method]:
        """The table of this service."""
        yield Method(f"{_PATH}SetLimit", self.set_limit, needs=None, writes=True)
        yield Method(f"{_PATH}TakeLimit", self._taking.take, needs=None, writes=True)
        yield self._read("ListLimits", self.list_limits, _limits_in(pb.ListLimitsRequest))
        yield self._read("ListLimitKeys", self.list_keys, _limits_in(pb.ListLimitKeysRequest))
        yield self._read("ListWorkers", self.list_workers, reads(Thing.WORKER))
        yield self._read("ExplainWorker", self.explain_worker, reads(Thing.WORKER))

    def _read(self, name: str, handler: Handler, needs: Needs) -> Method:
        return read_method(_PATH + name, handler, needs, MAX_PAGE_BYTES)

    async def set_limit(self, call: Call) -> bytes:
        """Look up the time zone of a monthly budget, which the state machine cannot do."""
        backend, kind = self._backend, SchedulingKind.SET_LIMIT
        command, request_id = backend.decode(kind, call)
        assert isinstance(command, SetLimit)
        if command.monthly:
            backend.authorize(call, command)
            try:
                offsets = month_offsets(command.time_zone, backend.clock.wall_ms(), MAX_OFFSETS)
            except ValueError as error:
                raise refusal(invalid("time_zone", str(error))) from None
            request = pb.SetLimitRequest.FromString(call.raw)
            request.month_offsets[:] = command.month_offsets = offsets
            call.rewrite(request)
        reply = accepted(await backend.submit(kind, call, command, request_id))
        return backend.respond(call, kind, command, reply)

    async def list_limits(self, call: Call) -> bytes:
        """Limits and what is used of them: one, or a page of all, in order of their names."""
        request = call.parse(pb.ListLimitsRequest)
        backend, namespace = self._backend, call.namespace
        state = await backend.read(call, answer_bytes=MAX_PAGE_BYTES)
        if request.name:
            found = checked(
                queries.get_limit(state, request.name, backend.clock.now_ms(), namespace)
            )
            return backend.show(pb.ListLimitsResponse(limits=[limit_info(found)]))

        def show(name: str) -> pb.LimitInfo:
            tables: SchedulingTables = backend.state.parts["scheduling"]
            limit = tables.limits[namespace, name]
            return limit_info(queries.limit_info(backend.state, limit, backend.clock.now_ms()))

        page = await page_of(
            lambda count, behind: limit_step(backend.state, count, behind, namespace),
            show,
            page_limit(state.limits, request.limit),
            request.after_name,
        )
        return backend.show(pb.ListLimitsResponse(limits=page.items, more=page.more))

    async def list_keys(self, call: Call) -> bytes:
        """Keys of a limit and what is used of them: one, or a page of those that are not as new."""
        request = call.parse(pb.ListLimitKeysRequest)
        backend, name = self._backend, (call.namespace, request.name)
        state = await backend.read(call, answer_bytes=MAX_PAGE_BYTES)
        now_ms = backend.clock.now_ms()
        first = checked(queries.get_key(state, name, request.key, now_ms))
        if request.HasField("key"):
            return backend.show(pb.ListLimitKeysResponse(keys=[key_info(first)]))
        tables: SchedulingTables = state.parts["scheduling"]
        limit = tables.limits[name]

        def step(count: int, after: str | None) -> Step:
            if request.blocked:
                return queries.blocked_key_step(backend.state, limit, after, now_ms)
            return key_step(backend.state, limit, count, after)

        page = await page_of(
            step,
            lambda key: key_info(queries.key_info(backend.state, limit, key, now_ms)),
            page_limit(state.limits, request.limit),
            request.after_key if request.HasField("after_key") else None,
        )
        return backend.show(pb.ListLimitKeysResponse(keys=page.items, more=page.more))

    async def list_workers(self, call: Call) -> bytes:
        """Connected workers and their offers by session id, a page at a time."""
        request = call.parse(pb.ListWorkersRequest)
        backend, namespace = self._backend, call.namespace
        state = await backend.read(call, answer_bytes=MAX_PAGE_BYTES)
        page = await page_of(
            lambda count, behind: worker_step(backend.state, count, behind, namespace),
            self._worker_info,
            page_limit(state.limits, request.limit),
            request.after_session_id,
        )
        return backend.show(pb.ListWorkersResponse(workers=page.items, more=page.more))

    def _worker_info(self, session_id: int) -> pb.WorkerInfo:
        backend = self._backend
        info = worker_info(queries.worker_info(backend.state, session_id))
        if load := backend.worker_loads.get(session_id, backend.clock.now_ms()):
            info.load.CopyFrom(load)
            info.slots = load.slots or info.slots
        return info

    async def explain_worker(self, call: Call) -> bytes:
        """Why a worker is given nothing."""
        request = call.parse(pb.ExplainWorkerRequest)
        state = await self._backend.read(call, answer_bytes=MAX_PAGE_BYTES)
        now_ms = self._backend.clock.now_ms()
        loads = self._backend.worker_loads
        cause = next(iter(loads.causes([request.session_id], now_ms)), "")
        found = checked(explain_worker(state, request.session_id, now_ms, call.namespace, cause))
        queues = [
            pb.QueueForWorker(
                queue=one.queue,
                ready=one.ready,
                takeable=one.takeable,
                blocked_by=blockers(one.blocked_by),
            )
            for one in found.queues
        ]
        return self._backend.show(
            pb.ExplainWorkerResponse(
                summary=found.summary,
                queues=queues,
                task_ids=found.task_ids,
                load=loads.get(request.session_id, now_ms),
            )
        )
