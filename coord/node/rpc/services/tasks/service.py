"""coord.v1.Tasks: commands, and reads behind a barrier. Claiming has its own file."""

from __future__ import annotations

from collections.abc import Iterable
from operator import attrgetter
from typing import Final

from google.protobuf.message import Message

from coord.core.base.access import Spans, Thing
from coord.core.base.bounds import validate_name
from coord.core.base.limits import LIMITS
from coord.core.base.paging import Step, page_limit
from coord.core.base.replies import OUTDATED
from coord.core.base.values import size_of
from coord.core.explain import queues
from coord.core.explain.blockers import workers_of
from coord.core.explain.relatives import relatives_of
from coord.core.explain.task import explain_task
from coord.core.search.steps import find_tasks
from coord.core.tasks import queries
from coord.core.tasks.commands.claim import claim_size
from coord.core.tasks.commands.reports import HeartbeatTasks
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.queries import queue_step
from coord.core.tasks.records import serial_of, task_id_of
from coord.node.codec.tasks.commands import TaskKind
from coord.node.codec.workflows.inputs import input_shown
from coord.node.rpc.call import Call, Handler, Method, read_method
from coord.node.rpc.needs import named, queues_of, reads
from coord.node.rpc.paging import MAX_PAGE_BYTES, page_of
from coord.node.rpc.services.context import Backend, accepted, checked
from coord.node.rpc.services.scheduling_messages import blockers
from coord.node.rpc.services.tasks.claim_preview import show_claim
from coord.node.rpc.services.tasks.claims import Claiming
from coord.node.rpc.services.tasks.messages import (
    MAX_TASK_BYTES,
    queue_info,
    show_relatives,
    task_info,
)
from coord.node.rpc.services.tasks.payloads import PayloadReader
from coord.node.rpc.services.tasks.queue_summary import summarize_queues
from coord.node.rpc.services.tasks.search import listing_filter, search_tasks
from coord.node.rpc.services.tasks.waits import TaskWaits
from coord.node.rpc.value_reads import ValueReader
from coord.node.runtime import errors
from coord.pb import task_pb2 as pb

_SUBMIT_TRIES: Final = 2
_RETRY_AFTER_MS: Final = 100
_PATH = "/coord.v1.Tasks/"


_WAITS_FOR = reads(Thing.QUEUE, queues_of(pb.WaitTasksRequest, attrgetter("task_ids")))


def _task_in(kind: type[Message]) -> Spans:
    """Return a function that returns the queue of the task that a request names."""
    return queues_of(kind, lambda request: (request.task_id,))


class TaskService:
    """Queues of work."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._claiming = Claiming(backend)
        self._payloads = PayloadReader(backend)
        self._waits = TaskWaits(backend)

    def methods(self) -> Iterable[Method]:
        """The table of this service."""
        yield Method(f"{_PATH}Submit", self.submit, needs=None, writes=True)
        yield Method(f"{_PATH}Claim", self._claiming.claim, needs=None, writes=True)
        yield Method(f"{_PATH}Heartbeat", self.heartbeat, needs=None, writes=True)
        yield self._read("Get", self.get, _task_in(pb.GetTaskRequest), MAX_TASK_BYTES)
        yield self._read("Find", self.find, named(pb.FindTaskRequest, "queue"))
        yield Method(f"{_PATH}Wait", self._waits.wait, needs=_WAITS_FOR, relay=self._waits.relay)
        of_queue = named(pb.ListTasksRequest, "queue")
        yield self._read("List", self.list_tasks, of_queue, MAX_PAGE_BYTES + MAX_TASK_BYTES)
        yield self._read("Explain", self.explain, _task_in(pb.ExplainTaskRequest))
        of_queue = named(pb.ListQueuesRequest, "queue")
        yield self._read("ListQueues", self.list_queues, of_queue, MAX_PAGE_BYTES)
        yield self._read("QueueStats", self.queue_stats, named(pb.QueueStatsRequest, "queue"))

    def _read(self, name: str, handler: Handler, queues: Spans, answer_bytes: int = 0) -> Method:
        return read_method(_PATH + name, handler, reads(Thing.QUEUE, queues), answer_bytes)

    async def submit(self, call: Call) -> bytes:
        """Accept tasks."""
        backend, kind = self._backend, TaskKind.SUBMIT_TASKS
        command, request_id = backend.decode(kind, call)
        assert isinstance(command, SubmitTasks)
        most = max((spec.max_lost_leases for spec in command.tasks), default=0)
        if most > LIMITS.max_attempts:
            raise errors.invalid(
                f"max_lost_leases is {most}; allowed values are 0 to {LIMITS.max_attempts}",
                "max_lost_leases",
            )
        for _ in range(_SUBMIT_TRIES):
            declared = backend.state.task_tables.declared
            if declared.affected and declared.affects(call.namespace, command.tasks):
                await self._payloads.complete(call, command, request_id)
            reply = await backend.submit(kind, call, command, request_id)
            if reply != OUTDATED:
                return backend.respond(call, kind, command, accepted(reply))
        raise errors.busy(_RETRY_AFTER_MS, "workers are redeclaring the task's type")

    async def heartbeat(self, call: Call) -> bytes:
        """Renew leases. Held back a little, so that many share one log entry."""
        backend, kind = self._backend, TaskKind.HEARTBEAT_TASKS
        command, request_id = backend.decode(kind, call)
        assert isinstance(command, HeartbeatTasks)
        hold_ms = backend.hold_for(self._shortest_lease_ms(command))
        reply = accepted(await backend.submit(kind, call, command, request_id, hold_ms))
        return backend.respond(call, kind, command, reply)

    def _shortest_lease_ms(self, command: HeartbeatTasks) -> int:
        """Return how long it is until the first of the leases, or of the time-outs it pushes,
        ends."""
        tasks, now_ms = self._backend.state.tasks, self._backend.clock.now_ms()
        stopping = self._backend.state.lock_tables.blocks.stopping
        shortest = LIMITS.max_ttl_ms
        for item in command.items:
            task = tasks.get(serial_of(item.task_id))
            if task is not None and task.lease is not None:
                lease = task.lease
                ends_ms = min(lease.expires_at_ms, lease.progress_due_at_ms or lease.expires_at_ms)
                shortest = min(shortest, ends_ms - now_ms)
            elif (row := stopping.get(serial_of(item.task_id))) is not None:
                shortest = min(shortest, row.until_ms - now_ms)
        return shortest

    async def get(self, call: Call) -> bytes:
        """Return one task."""
        request = call.parse(pb.GetTaskRequest)
        backend = self._backend
        await backend.read(call)
        await call.room(self._size_shown(call, request))
        reader = ValueReader(backend.values, call)

        def show() -> bytes:
            state, now_ms = backend.state, backend.clock.now_ms()
            info = checked(queries.get_task(state, request.task_id, now_ms, call.namespace))
            shown = task_info(info, reader, omit_payload=request.omit_payload or request.with_claim)
            if request.with_claim:
                show_claim(state, call, shown, reader.read)
            elif info.place is not None and not request.omit_payload:
                shown.input = input_shown(state, state.tasks[info.create_revision], reader.read)
            since_ms = state.tasks[info.create_revision].since_ms
            shown.since_unix_ms = max(0, state.wall_ms - (state.now_ms - since_ms))
            show_relatives(
                relatives_of(state, info.create_revision, backend.rules.caller(call)), shown
            )
            return backend.show(pb.GetTaskResponse(task=shown))

        return await reader.build(show)

    async def find(self, call: Call) -> bytes:
        """Return the ID of the task that has an idempotency key."""
        request = call.parse(pb.FindTaskRequest)
        for field in ("queue", "idempotency_key"):
            checked(validate_name(field, getattr(request, field)))
        state, response = await self._backend.read(call), pb.FindTaskResponse()
        queue = state.queues.get((call.namespace, request.queue))
        if queue is not None and (serial := queue.known_keys.get(request.idempotency_key)):
            task = state.tasks.get(serial)
            response.task_id, response.type = task_id_of(serial), task.type if task else ""
        return self._backend.show(response)

    def _size_shown(self, call: Call, request: pb.GetTaskRequest) -> int:
        """Return roughly how many bytes of values the response to a `get` has."""
        state = self._backend.state
        task = state.tasks.get(serial_of(request.task_id))
        if task is None or task.queue[0] != call.namespace:
            return 0
        if request.with_claim:
            return MAX_TASK_BYTES
        given = 0 if request.omit_payload else claim_size(state.level, state.task_tables, task)
        return min(given + size_of(task.result), MAX_TASK_BYTES)

    async def list_tasks(self, call: Call) -> bytes:
        """Tasks in order of submission, a page at a time."""
        request = call.parse(pb.ListTasksRequest)
        backend, namespace = self._backend, call.namespace
        where = listing_filter(namespace, request)
        state = await backend.read(call, answer_bytes=MAX_PAGE_BYTES + MAX_TASK_BYTES)
        after = checked(
            queries.task_page_start(state, request.queue, request.after_task_id, namespace)
        )

        reader, caller = ValueReader(backend.values, call), backend.rules.caller(call)
        if request.HasField("search"):
            found = await search_tasks(backend, request, where, reader, caller)
            return backend.show(found)

        def step(count: int, last: int) -> Step:
            return find_tasks(backend.state, where, count, last, roots=request.roots, caller=caller)

        def show(serial: int) -> pb.TaskInfo:
            info = queries.task_info(
                backend.state, backend.state.tasks[serial], backend.clock.now_ms()
            )
            shown = task_info(info, reader, omit_payload=request.omit_payload or request.with_claim)
            if request.with_claim:
                show_claim(backend.state, call, shown, reader.read)
            return shown

        page = await page_of(step, show, page_limit(state.limits, request.limit), after, reader)
        response = pb.ListTasksResponse(
            tasks=page.items, more=page.more, roots=request.roots, filtered=True
        )
        return backend.show(response)

    async def explain(self, call: Call) -> bytes:
        """Why a task is not running."""
        request = call.parse(pb.ExplainTaskRequest)
        state = await self._backend.read(call)
        now_ms, caller = self._backend.clock.now_ms(), self._backend.rules.caller(call)
        causes, takes = self._backend.worker_loads.causes, self._backend.open_takes.of
        found = checked(
            explain_task(
                state, request.task_id, now_ms, call.namespace, caller, causes, takes=takes
            )
        )
        shown = {
            **found._asdict(),
            "blocked_by": blockers(found.blocked_by),
            "lead": found.lead._asdict(),
        }
        del shown["relatives"]
        response = pb.ExplainTaskResponse(**shown)
        show_relatives(found.relatives, response)
        return self._backend.show(response)

    async def queue_stats(self, call: Call) -> bytes:
        """Return how far the workers of a queue keep up with it."""
        request = call.parse(pb.QueueStatsRequest)
        state = await self._backend.read(call)
        now_ms = self._backend.clock.now_ms()
        workers = workers_of(state, (call.namespace, request.queue))
        undeclared = [one for one in workers if not state.sessions[one].slots]
        slots = self._backend.worker_loads.automatic_slots(undeclared, now_ms)
        found = checked(queues.queue_stats(state, request.queue, now_ms, call.namespace, slots))
        return self._backend.show(pb.QueueStatsResponse(**found._asdict()))

    async def list_queues(self, call: Call) -> bytes:
        """Queues and their figures: one, or a page of all, in order of their names."""
        request = call.parse(pb.ListQueuesRequest)
        backend, namespace = self._backend, call.namespace
        state = await backend.read(call, answer_bytes=MAX_PAGE_BYTES)
        if request.queue:
            found = checked(
                queues.list_queues(state, request.queue, backend.clock.now_ms(), namespace)
            )
            return backend.show(pb.ListQueuesResponse(queues=[queue_info(one) for one in found]))
        if request.summarize:
            return backend.show(await summarize_queues(backend, namespace))

        def show(name: str) -> pb.QueueInfo:
            queue = backend.state.queues[namespace, name]
            return queue_info(queues.queue_info(backend.state, queue, backend.clock.now_ms()))

        page = await page_of(
            lambda count, behind: queue_step(backend.state, count, behind, namespace),
            show,
            page_limit(state.limits, request.limit or LIMITS.max_list_items),
            request.after_queue,
        )
        # Who sets no limit does not look at `more`.
        if page.more and not request.limit:
            raise errors.response_too_large(MAX_PAGE_BYTES, "set limit and after_queue")
        return backend.show(pb.ListQueuesResponse(queues=page.items, more=page.more))
