"""coord.v1.History: reads of this node's run history, under the access rules of the live runs."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from itertools import islice
from typing import Final

from coord.common.pointers import MARK
from coord.core.auth.grants import Grants
from coord.core.base.access import ALL_NAMES, SOME_NAME, Need, Needs, Span, Thing, Verb, only
from coord.core.base.bounds import check_labels, check_utf8_size, validate_name
from coord.core.base.names import end_of
from coord.core.base.paging import page_limit
from coord.core.base.refusal import Reason, Rejected
from coord.core.base.request import labels_of
from coord.core.costs.state import cost_tables
from coord.core.explain.blockers import sees
from coord.core.state import State
from coord.core.tasks.records import serial_of
from coord.node.history.capture import lease_end
from coord.node.history.records import STATES, TASK, WORKFLOW, Head, LeaseEnd, TaskBody
from coord.node.history.search import (
    LAST,
    Found,
    Page,
    find_task,
    find_turn,
    find_workflow,
    list_matching,
    list_runs,
    small_runs,
)
from coord.node.history.store import Store
from coord.node.history.terms import Filter
from coord.node.rpc.call import Call, Method, read_method
from coord.node.rpc.needs import reads
from coord.node.rpc.paging import MAX_PAGE_BYTES
from coord.node.rpc.services.context import Backend, checked
from coord.node.rpc.services.history.costs import cost_method
from coord.node.rpc.services.history.messages import (
    attempt_messages,
    attempts_response,
    gap_messages,
    run_message,
    run_response,
)
from coord.node.rpc.services.previews import MAX_PREVIEWS, previews
from coord.node.rpc.services.workflows.messages import MAX_WORKFLOW_BYTES, fitting
from coord.node.rpc.status import refusal
from coord.node.rpc.value_reads import ValueReader
from coord.node.runtime import errors
from coord.pb import history_pb2 as pb

_PATH: Final = "/coord.v1.History/"
_MAX_RUNS: Final = 1_000  # of one page
_MAX_QUEUES: Final = 1_000
_MAX_TEXT_BYTES: Final = 1_024
_ALL_STATES: Final = tuple(dict.fromkeys(STATES[TASK] + STATES[WORKFLOW]))


def _kinds_in(request: pb.ListRunsRequest) -> tuple[str, ...]:
    if request.queue or request.kind == TASK:
        return (TASK,)
    return (WORKFLOW,) if request.kind == WORKFLOW else (TASK, WORKFLOW)


def _searched(kind: str, state: State, namespace: str, call: Call) -> Iterable[Span]:
    """Return the queues or the definitions that a search covers."""
    request = call.parse(pb.ListRunsRequest)
    name = request.queue if kind == TASK else request.type
    return (only(name) if name else ALL_NAMES,) if kind in _kinds_in(request) else ()


def _named(field: str, state: State, namespace: str, call: Call) -> Iterable[Span]:
    """Only the history knows the queue or the definition of a run, so `get` checks these later."""
    return (SOME_NAME,) if getattr(call.parse(pb.GetRunRequest), field) else ()


_SEARCHES: Final[Needs] = (
    Need(Verb.READ, Thing.QUEUE, partial(_searched, TASK)),
    Need(Verb.READ, Thing.WORKFLOW, partial(_searched, WORKFLOW)),
)
_GETS: Final[Needs] = (
    Need(Verb.READ, Thing.QUEUE, partial(_named, "task_id")),
    Need(Verb.READ, Thing.WORKFLOW, partial(_named, "workflow_id")),
)


class HistoryService:
    """Finished tasks and workflows."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._history = backend.history

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        yield read_method(f"{_PATH}List", self.list_runs, _SEARCHES, MAX_WORKFLOW_BYTES)
        yield read_method(f"{_PATH}Get", self.get, _GETS, MAX_WORKFLOW_BYTES)
        yield cost_method(self._backend)
        yield read_method(f"{_PATH}Status", self.status, reads(Thing.CLUSTER))

    async def list_runs(self, call: Call) -> bytes:
        """Return a page of the runs that match a filter."""
        request, history = call.parse(pb.ListRunsRequest), self._history
        wanted = _filter_in(request, call.namespace)
        state = await self._backend.read(call, answer_bytes=MAX_WORKFLOW_BYTES)
        wanted = wanted._replace(since_ms=max(wanted.since_ms, history.since_ms))
        limit = min(
            page_limit(state.limits, request.limit),
            MAX_PREVIEWS if request.summarize or request.details else _MAX_RUNS,
        )
        before = min(request.before_revision, LAST)
        caller = self._backend.rules.caller(call)

        def search(store: Store) -> Page:
            if request.roots:
                return list_matching(store, wanted, limit, before, partial(_is_root, caller))
            return list_runs(store, wanted, limit, before)

        page = await history.read(search)
        runs, is_cut = fitting((run_message(head, caller) for head in page.heads), False)
        if request.summarize:
            tasks = {head.serial: head.revision for head in page.heads if head.queue}
            found = await previews(history, ValueReader(self._backend.values, call), {}, tasks)
            for run, head in zip(runs, page.heads, strict=False):
                run.preview = found.get(head.serial, b"")
        gaps = [
            gap
            for gap in history.gaps
            if gap.to_ms >= wanted.since_ms and gap.from_ms < wanted.until_ms
        ]
        response = pb.ListRunsResponse(
            runs=runs,
            next_before_revision=runs[-1].revision if is_cut else page.next_before,
            gaps=gap_messages(gaps),
            enabled=history.tables.records((call.namespace, request.queue)),
            roots=request.roots,
        )
        if request.details:
            small = await history.read(partial(small_runs, heads=page.heads[: len(runs)]))
            await self._add_details(response, small, call)
        return self._backend.show(response)

    async def get(self, call: Call) -> bytes:
        """Return a page of one run."""
        request, backend, namespace = call.parse(pb.GetRunRequest), self._backend, call.namespace
        if bool(request.task_id) == bool(request.workflow_id):
            raise errors.invalid("set either task_id or workflow_id", "task_id")
        if request.attempts_only and request.workflow_id:
            raise errors.invalid("attempts_only can be set only with task_id", "attempts_only")
        run_id = request.task_id or request.workflow_id
        checked(validate_name("task_id" if request.task_id else "workflow_id", run_id))
        await self._backend.read(call, answer_bytes=MAX_WORKFLOW_BYTES)
        since_ms, serial = self._history.since_ms, min(serial_of(request.task_id), LAST)
        created = min(request.create_revision, LAST)
        found = await self._history.read(
            lambda store: (
                find_task(store, namespace, serial, since_ms)
                if request.task_id
                else find_workflow(store, namespace, run_id, since_ms, created)
            )
        )
        if found.records:
            check_reader(self._backend, call, found.records[0].head)
        if request.attempts_only:
            attempts = attempt_messages(found, self._running_lease(call, serial))
            return backend.show(attempts_response(attempts, request.offset))
        if back := request.turns_back:
            found = await self._history.read(
                partial(find_turn, found=found, back=back, since_ms=since_ms)
            )
        if found.run is None:
            raise self._not_found(request)
        caller = backend.rules.caller(call)
        response = await backend.with_values(call, partial(run_response, found, request, caller))
        if request.summarize and request.task_id:
            payloads = {serial: TaskBody(*found.body).payload}
            shown = await previews(self._history, ValueReader(backend.values, call), payloads, {})
            response.run.preview = shown.get(serial, b"")
        response.feature_level = backend.state.level
        return backend.show(response)

    async def status(self, call: Call) -> bytes:
        """Return the settings, and the state of this node's history."""
        call.parse(pb.HistoryStatusRequest)
        totals = cost_tables(await self._backend.read(call))
        history, namespace = self._history, call.namespace
        await history.flush()
        settings, caller = history.tables.settings, self._backend.rules.caller(call)
        excluded = history.tables.excluded.keys_between((namespace, ""), end_of(namespace))
        response = pb.HistoryStatusResponse(
            enabled=settings.enabled,
            retention_ms=settings.retention_ms,
            budget_bytes=settings.budget_bytes,
            excluded_queues=[one[1] for one in islice(excluded, _MAX_QUEUES) if sees(caller, one)],
            database_bytes=history.usage.database_bytes,
            value_bytes=history.value_bytes,
            gaps=gap_messages(history.gaps),
            problem=history.problem,
            cost_labels=[label for label, _ in totals.tracked(namespace)],
        )
        return self._backend.show(response)

    async def _add_details(
        self, response: pb.ListRunsResponse, runs: Iterable[Found], call: Call
    ) -> None:
        """Add runs for as long as they fit."""
        whole, caller = pb.GetRunRequest(accept_pointers=True), self._backend.rules.caller(call)
        left = MAX_PAGE_BYTES - response.ByteSize()
        for found in runs:
            one = await self._backend.with_values(call, partial(run_response, found, whole, caller))
            left -= one.ByteSize()
            if left < 0 or one.next_offset:
                return
            if MARK not in one.result:  # or the caller has to download it
                response.details.append(one)

    def _running_lease(self, call: Call, serial: int) -> LeaseEnd | None:
        state = self._backend.state
        task = state.tasks.get(serial)
        if task is None or task.lease is None or task.queue[0] != call.namespace:
            return None
        check_reader(self._backend, call, Head(0, serial, *task.queue, None))
        end = LeaseEnd(*lease_end(task, task.lease, state.wall_ms, state.now_ms))
        return end._replace(ended_ms=0, outcome="running")

    def _not_found(self, request: pb.GetRunRequest) -> errors.CallError:
        history, kind = self._history, TASK if request.task_id else WORKFLOW
        why = "it has not finished, has expired, was erased, or its queue has opted out"
        if not history.tables.settings.enabled:
            why = "the history is disabled; run 'coord history enable' to record future runs"
        elif history.gaps:
            why += f"; the history of node {self._backend.node_id} also has gaps"
            why += ", which 'coord history status' lists"
        run_id = request.task_id or request.workflow_id
        reason = Reason.TASK_NOT_FOUND if request.task_id else Reason.WORKFLOW_NOT_FOUND
        message = f"{kind} {run_id!r} is not in the history: {why}"
        return refusal(
            Rejected(reason, message, (("task_id" if request.task_id else kind, run_id),))
        )


def check_reader(backend: Backend, call: Call, head: Head) -> None:
    """Raise CallError unless the caller may read a recorded run."""
    thing, name = (Thing.QUEUE, head.queue) if head.queue else (Thing.WORKFLOW, head.type)
    backend.rules.check(call, reads(thing, lambda *_: (only(name),)), call)


def _is_root(caller: Grants | None, head: Head) -> bool:
    has_parent = head.parent and sees(caller, (head.namespace, head.parent_queue))
    return not (has_parent or head.workflow_id)


def _filter_in(request: pb.ListRunsRequest, namespace: str) -> Filter:
    """Return the filter of a request. Raises CallError if it is invalid."""
    if request.kind not in ("", *STATES):
        raise errors.invalid("kind must be 'task', 'workflow' or empty", "kind")
    if request.kind == WORKFLOW and request.queue:
        raise errors.invalid("workflows have no queue: filter them by type instead", "queue")
    if not set(request.states).issubset(_ALL_STATES):
        allowed = ", ".join(_ALL_STATES)
        raise errors.invalid(f"states must be those of finished runs: {allowed}", "states")
    parent = serial_of(request.parent_task_id)
    if request.parent_task_id and not parent:
        raise errors.invalid("parent_task_id must be a task ID, such as t17", "parent_task_id")
    for field in ("queue", "type", "workflow_id"):
        checked(validate_name(field, getattr(request, field), empty_allowed=True))
    checked(check_utf8_size("error", request.error, _MAX_TEXT_BYTES))
    checked(check_labels(labels := dict(request.labels)))
    return Filter(
        namespace,
        _kinds_in(request),
        request.queue,
        request.type,
        tuple(set(request.states)),
        labels_of(labels),
        request.error,
        min(request.since_unix_ms, LAST),
        min(request.until_unix_ms or LAST, LAST),
        request.workflow_id,
        parent,
    )
