"""The summaries of runs that the dashboard and the command line show. Not public API."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from coord.client.bulk.filters import search_request
from coord.client.bulk.types import TaskFilter
from coord.client.history.convert import page_from
from coord.client.history.history import LIST_RUNS
from coord.client.history.types import RunPage
from coord.client.paging import PAGE_ROWS
from coord.client.tasks.convert import task_from
from coord.client.tasks.queues import LIST_QUEUES, queue_from
from coord.client.tasks.tasks import LIST_TASKS
from coord.client.transport.stale import Stale
from coord.client.types import QueueInfo, Task
from coord.pb import history_pb2
from coord.pb import task_pb2 as pb

if TYPE_CHECKING:
    from coord.client.client import Client


class Summary(NamedTuple):
    """A task with the beginning of its payload, and the chain of what it waits for."""

    task: Task
    preview: bytes
    awaited: Sequence[pb.Awaited]


class Summaries(NamedTuple):
    """One page."""

    rows: Sequence[Summary]
    next_before: str


async def awaited_by_roots(
    client: Client, listed: Sequence[Task], *, where: TaskFilter, before: str, stale: Stale | None
) -> dict[str, Sequence[pb.Awaited]]:
    """Return what the unfinished outermost tasks from a listing wait for, with one request for
    each 100. Only a search reports that. It reads backward from the task `before`, or from the
    newest."""
    wanted = {one.task_id: one for one in listed if not one.finished}
    oldest = min([one.create_revision for one in wanted.values()], default=0)
    request = search_request(
        replace(where, states=sorted({one.state for one in wanted.values()})),
        pb.TaskSearch(summarize=True),
        limit=PAGE_ROWS,
        after_task_id=before,
        roots=True,
    )
    core, found = client._core, dict[str, Sequence[pb.Awaited]]()
    while wanted:
        reply = await core.ask(LIST_TASKS, request, core.deadline(None), stale)
        for one in reply.tasks:
            task = wanted.pop(one.task_id, None)
            if task is not None and int(task.state) == one.state:  # or it has continued since
                found[one.task_id] = one.awaited
        if not reply.next_task_id or any(one.create_revision < oldest for one in reply.tasks):
            break
        request.after_task_id = reply.next_task_id
    return found


async def summarize_tasks(
    client: Client, where: TaskFilter, *, roots: bool, limit: int, before: str
) -> Summaries:
    """Search the tasks in the cluster, newest first, with one request."""
    search = pb.TaskSearch(summarize=True)
    request = search_request(where, search, limit=limit, after_task_id=before, roots=roots)
    reply = await client._core.read(LIST_TASKS, request, None)
    rows = [Summary(task_from(one), one.preview, one.awaited) for one in reply.tasks]
    return Summaries(rows, reply.next_task_id)


async def summarize_history(
    client: Client, request: history_pb2.ListRunsRequest
) -> tuple[RunPage, list[bytes]]:
    """Return one page of the history, and the preview of each run."""
    reply = await client._core.read(LIST_RUNS, request, None)
    return page_from(reply), [one.preview for one in reply.runs]


async def summarize_queues(client: Client) -> list[QueueInfo]:
    """Return the busiest queues, and one without a name that has the task counts of the others."""
    reply = await client._core.read(LIST_QUEUES, pb.ListQueuesRequest(summarize=True), None)
    return [queue_from(one) for one in (*reply.queues, reply.others)]
