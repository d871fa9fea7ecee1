"""Searches of the tasks in the state, newest first: see coord.v1.TaskSearch."""

from __future__ import annotations

from typing import Final

from coord.core.auth.grants import Grants
from coord.core.base.paging import Step, page_limit
from coord.core.base.values import Value
from coord.core.explain.brief import awaited_by
from coord.core.search.filters import Filter
from coord.core.search.steps import find_tasks
from coord.core.tasks.parking import is_kept_from_workers, parked_reason
from coord.core.tasks.queries import task_info as info_of
from coord.core.tasks.records import Task, serial_of, task_id_of
from coord.core.tasks.states import TaskState
from coord.node.rpc.paging import page_of
from coord.node.rpc.services.context import Backend
from coord.node.rpc.services.filters import task_filter
from coord.node.rpc.services.previews import MAX_PREVIEWS, previews
from coord.node.rpc.services.tasks.messages import task_info
from coord.node.rpc.value_reads import ValueReader
from coord.node.runtime import errors
from coord.pb import task_pb2 as pb

MAX_STEPS: Final = 100
"""A request ends after this many steps, and its response says where the search continues."""
_ROOT_STEPS: Final = 20  # each of which may also pass many children
_IN_BOTH: Final = ("type", "labels", "error", "since_unix_ms")


def listing_filter(namespace: str, request: pb.ListTasksRequest) -> Filter:
    """Return the filter of a request, with the conditions that its `search` may hold instead.
    Raises CallError if it is invalid."""
    merged, search = request, request.search
    if given := {name: value for name in _IN_BOTH if (value := getattr(search, name))}:
        for name in given:
            if getattr(request, name):
                raise errors.invalid(f"set either {name} or search.{name}, not both", name)
        merged = pb.ListTasksRequest(**given)
        merged.MergeFrom(request)
    return task_filter(namespace, merged, merged)._replace(searches_parked_reason=search.parked)


async def search_tasks(
    backend: Backend,
    request: pb.ListTasksRequest,
    where: Filter,
    reader: ValueReader,
    caller: Grants | None,
) -> pb.ListTasksResponse:
    """Return one page of a search."""
    search = request.search
    parked, release, waited_ms = search.parked, search.release, search.cleanups_waited_ms
    steps, gave_up_at = 0, 0
    live, recorded = dict[int, Value](), dict[int, int]()  # see `previews`

    def matches(task: Task) -> bool:
        return (
            (not parked or bool(parked_reason(task)) or (search.tried and _is_tried(task)))
            and (not release or (task.release == release and task.state is not TaskState.COMPLETED))
            and (not waited_ms or _delays_cleanups(backend, task, waited_ms))
        )

    also = matches if parked or release or waited_ms else None
    is_selective = also is not None or not where.is_indexed
    max_steps = MAX_STEPS if not request.roots else _ROOT_STEPS if is_selective else 1

    def step(count: int, before: int) -> Step:
        nonlocal steps, gave_up_at
        state, roots = backend.state, request.roots
        seen = find_tasks(
            state,
            where,
            count,
            before,
            reverse=True,
            roots=roots,
            parked=parked and not search.tried,
            caller=caller,
            also=also,
        )
        steps += len(seen.found) < count
        gave_up_at = seen.after if steps >= max_steps and not seen.done else 0
        return Step(seen.found, seen.after, seen.done or bool(gave_up_at))

    def show(serial: int) -> pb.TaskInfo:
        state, now_ms = backend.state, backend.clock.now_ms()
        info = info_of(state, task := state.tasks[serial], now_ms)
        shown = task_info(info._replace(result=b""), reader, omit_payload=True)
        if search.summarize:
            for one in awaited_by(state, task, now_ms, caller, backend.open_takes.of):
                shown.awaited.add(kind=one.kind, name=one.name, task_id=one.task_id)
            if info.payload_dropped:
                recorded[serial] = task.mod_revision
            else:
                live[serial] = task.payload
        return shown

    limit = page_limit(backend.state.limits, request.limit)
    before = serial_of(request.after_task_id) or backend.state.revision + 1
    page = await page_of(
        step, show, min(limit, MAX_PREVIEWS) if search.summarize else limit, before
    )
    if search.summarize:
        payloads = await previews(backend.history, reader, live, recorded)
        for item in page.items:
            item.preview = payloads.get(item.create_revision, b"")
    last = page.items[-1].create_revision if page.more else gave_up_at
    next_id = task_id_of(last) if last else ""
    return pb.ListTasksResponse(
        tasks=page.items, more=bool(last), next_task_id=next_id, roots=request.roots, filtered=True
    )


def _delays_cleanups(backend: Backend, task: Task, waited_ms: int) -> bool:
    controls, serial = backend.state.task_tables.family.controls, task.serial
    is_old = task.state is TaskState.DEAD and task.since_ms + waited_ms <= backend.clock.now_ms()
    will_start = serial in controls.exits or serial in controls.exiting
    return is_old and controls.has_cleanups(serial) and not will_start


def _is_tried(task: Task) -> bool:
    return task.lease is not None and is_kept_from_workers(task)
