"""Reads what a replay needs of a run: what a worker would receive, with the whole journal and all
large values. This claims nothing, and needs only the right to read."""

from __future__ import annotations

import contextlib
import json
from collections.abc import AsyncIterator
from typing import Final, NamedTuple

from coord.client.blobs.large_values import resolved
from coord.client.blobs.transfer import Owner
from coord.client.client import Client
from coord.client.history.convert import details_from
from coord.client.journal_types import Handover, JournalEntry
from coord.client.paging import Pager
from coord.client.tasks.claims import claimed_task
from coord.client.tasks.methods import GET_TASK
from coord.client.tasks.needs import needs_from
from coord.client.tasks.tasks import LIST_TASKS
from coord.client.transport.errors import NotFoundError
from coord.client.types import ClaimedTask, SparedTask, TaskState
from coord.common.journal_keys import RESTART_HINT
from coord.common.pointers import TOO_LARGE_TO_SHOW, is_pointer
from coord.pb import history_pb2
from coord.pb import task_pb2 as pb
from coord.pb.workflow_pb2 import WorkflowPart

_PINNED: Final = "coord/version="
_READS: Final = 3  # of a task that restarts while its journal is being read
_UNFINISHED: Final = [
    pb.TaskState.Name(one) for one in TaskState if not one.finished and one is not TaskState.UNKNOWN
]


class RecordingError(ValueError):
    """A run that cannot be replayed, because data is missing or damaged."""


class Recording(NamedTuple):
    """A run at one moment. The handover of its `claim` has the whole journal."""

    claim: ClaimedTask
    state: str
    result: bytes = b""
    error: str = ""
    lacks_baggage: bool = False  # its reader may not see it, or it comes from the history
    is_from_file: bool = False

    @property
    def journal(self) -> tuple[JournalEntry, ...]:
        return () if self.claim.handover is None else self.claim.handover.journal

    @property
    def has_result(self) -> bool:
        """That of an earlier turn, whose state is "restarted", is the input of the next one."""
        return self.state in ("completed", "restarted")

    def with_journal(self, journal: tuple[JournalEntry, ...]) -> Recording:
        """Return the same run with other entries."""
        left = self.claim.handover or Handover("", 0, "", 0, 0, (), ())
        left = left._replace(journal=journal, journal_length=len(journal), open_effects=())
        return self._replace(claim=self.claim._replace(handover=left))


async def read_recording(client: Client, task_id: str, turns_back: int = 0) -> Recording:
    """Return a run in any state, or an earlier turn. Raises NotFoundError or RecordingError."""
    if turns_back:
        return await _earlier_turn(client, task_id, turns_back)
    try:
        info = await _get(client, task_id)
    except NotFoundError:
        return await _from_history(client, task_id)
    if info.cached_from:
        raise RecordingError(f"it has the cached result of {info.cached_from}: use that task")
    if info.no_claim and TaskState(info.state).finished:
        try:
            return await _from_history(client, task_id)
        except NotFoundError:
            raise RecordingError(info.no_claim) from None
    found = await recording_of(client, info)
    if "payload" not in info.withheld:
        return found
    try:
        payload = (await _from_history(client, task_id)).claim.payload
    except NotFoundError, RecordingError:
        raise RecordingError(
            "the run history lacks its input, which therefore needs the right to work on its queue"
        ) from None
    return found._replace(claim=found.claim._replace(payload=payload))


async def unfinished_tasks(
    client: Client, queue: str, *, with_dead: bool = False
) -> AsyncIterator[pb.TaskInfo]:
    """Yield the tasks of a queue that are unfinished now, for `recording_of`."""
    states = [*_UNFINISHED, *[pb.TaskState.Name(TaskState.DEAD)] * with_dead]
    request = pb.ListTasksRequest(queue=queue, states=states, with_claim=True, accept_pointers=True)
    pager, last = Pager(client._core, None), 0
    async for reply in pager.pages(LIST_TASKS, request, "tasks", after_task_id="task_id"):
        last = last or reply.header.revision
        for info in reply.tasks:
            if info.create_revision > last:
                return
            yield info


def pinned_version(info: pb.TaskInfo) -> str:
    """Return the application version that a task is pinned to, or ""."""
    terms = needs_from(info.spec.needs)["requires"] if info.spec.HasField("needs") else ()
    return next((one.removeprefix(_PINNED) for one in terms if one.startswith(_PINNED)), "")


async def recording_of(client: Client, info: pb.TaskInfo) -> Recording:
    """Read what did not come with a task. Raises NotFoundError or RecordingError."""
    for _ in range(_READS):
        found = await _with_values(client, info)
        left, tail = found.claim.handover, found.journal
        is_whole = left is None or len(tail) == left.journal_length
        if left is None or (is_whole and not any(is_pointer(one.outcome) for one in tail)):
            return found
        journal = await client.journal.read(info.task_id)
        # Entries may have been added since, but a restart replaces the first one.
        first = await client.journal.read(info.task_id, limit=1, omit_outcomes=True)
        token = info.fencing_token or found.claim.fencing_token
        has_restarted = (
            bool(first) and first[0].hint == RESTART_HINT and first[0].fencing_token >= token
        )
        if len(journal) >= left.journal_length and not has_restarted:
            return found.with_journal(tuple(journal[: left.journal_length]))
        info = await _get(client, info.task_id)
    raise RecordingError("it restarts faster than its journal can be read: try again")


async def _get(client: Client, task_id: str) -> pb.TaskInfo:
    request = pb.GetTaskRequest(task_id=task_id, with_claim=True, accept_pointers=True)
    return (await client._core.read(GET_TASK, request, None)).task


async def _with_values(client: Client, info: pb.TaskInfo) -> Recording:
    if info.no_claim:
        raise RecordingError(info.no_claim)
    claim, own = claimed_task(info.claim, 0, 0.0), Owner(info.task_id)
    claim = claim._replace(fencing_token=info.mod_revision + 1)  # above that of every entry
    place, result = claim.workflow, info.result
    if place is not None:
        await _load_inputs(client, place)
    if place is not None or is_pointer(claim.payload):
        owner = own if place is None else Owner(workflow_id=place.workflow_id)
        claim = claim._replace(payload=await resolved(client._core, claim.payload, owner, None))
    if is_pointer(result):
        result = await resolved(client._core, result, own, None)
    state = TaskState(info.state).name.lower()
    if state == "suspended" and not (info.waits_for or info.ready_in_ms):
        state = "ready"  # the cluster holds it, and its handler is in no wait
    return Recording(claim, state, result, info.last_error, "baggage" in info.withheld)


async def _load_inputs(client: Client, place: WorkflowPart) -> None:
    async def whole(data: bytes) -> bytes:
        return await resolved(client._core, data, Owner(workflow_id=place.workflow_id), None)

    for given in place.inputs:
        for one in given.results:
            if one.result:
                one.result = await whole(one.result)
        if given.left_out:
            results = await client.workflows.results(place.workflow_id, given.node)
            given.left_out = False
            for index, result in enumerate(results):
                given.results.add(index=index, result=result)
    place.items[:] = [await whole(item) for item in place.items]
    for argument in place.arguments:
        if argument.value:
            argument.value = await whole(argument.value)
    place.workflow_input = await whole(place.workflow_input)


def not_kept(what: str) -> str:
    """Return the error message for a large value of a purged run."""
    return (
        f"the run history has not kept {what}, which is too large. Export such a run before the"
        " cluster purges it, or raise its retention_ms"
    )


async def _earlier_turn(client: Client, task_id: str, back: int) -> Recording:
    with contextlib.suppress(NotFoundError):
        return await _from_history(client, task_id, min(back, 2**32 - 1))
    raise RecordingError(
        "the run history does not have that turn. It keeps a turn only if a step has recorded its"
        " input: set Agent(record_inputs=True)"
    )


async def _from_history(client: Client, task_id: str, turns_back: int = 0) -> Recording:
    request = history_pb2.GetRunRequest(task_id=task_id, turns_back=turns_back)
    pages = await client.history._pages(request, None, None)
    first, details = pages[0], details_from(pages)
    run = details.run
    given = next(
        (one.outcome for one in details.steps[:1] if one.hint == RESTART_HINT), details.input
    )
    if first.input_incomplete or given == TOO_LARGE_TO_SHOW:
        raise RecordingError(not_kept("its input"))
    attempt = max(1, run.attempt)
    claim = SparedTask(  # the run history does not record whether it was
        *(task_id, run.queue, run.type, details.input, run.revision + 1, attempt, attempt, 0),
        labels=run.labels,
        lost_leases=sum(one.outcome == "lost" for one in details.attempts),
        workflow=_place_of(first) if run.workflow_id else None,
        payload_form=first.payload_form,
        feature_level=first.feature_level,
        claimed_unix_ms=run.finished_unix_ms,
        submitted_unix_ms=run.submitted_unix_ms,
    )
    found = Recording(claim, run.state, details.result, run.error, lacks_baggage=True)
    return found.with_journal(details.steps) if details.steps else found


def _place_of(run: history_pb2.GetRunResponse) -> WorkflowPart:
    """Split the input of a workflow's task into its arguments again."""
    place = WorkflowPart(workflow_id=run.run.workflow_id, node=run.run.node)
    names = list(run.argument_names)
    place.is_value = names == [""]
    if names and not place.is_value:
        try:
            given = json.loads(run.input)
        except ValueError:
            raise RecordingError("the run history cannot separate its binary inputs") from None
        for at, name in enumerate(names):
            value = given[name] if all(names) else given[at]
            place.arguments.add(name=name, value=json.dumps(value).encode())
    return place
