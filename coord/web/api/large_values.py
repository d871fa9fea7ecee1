"""Values above 1 MiB. The cluster keeps them as blobs and passes pointers
(`coord.common.pointers`), but callers of the HTTP API send and receive the values themselves."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import asynccontextmanager, suppress
from typing import Any, Final

from coord.client import Client, TaskHandle
from coord.client.blobs.large_values import resolved
from coord.client.blobs.transfer import Owner
from coord.client.history.large_results import load_result
from coord.client.mailboxes.types import TOPIC_PREFIX
from coord.client.transport.errors import CoordError, DefiniteError, FailedPreconditionError
from coord.common.pointers import (
    MARK,
    MAX_INLINE_BYTES,
    MAX_VALUE_BYTES,
    is_pointer,
    size_behind,
)
from coord.pb import history_pb2, journal_pb2, mailbox_pb2, task_pb2, topic_pb2, workflow_pb2
from coord.web.context import Web
from coord.web.errors import busy

MAX_UNSENT_BYTES: Final = 128 * 1024 * 1024
_RESERVED_RESPONSES: Final = 4
_RELEASE_DELAY_MS: Final = 1_000
_DISCARD_TIMEOUT_MS: Final = 1_000


@asynccontextmanager
async def uploaded(client: Client, request: Any) -> AsyncIterator[None]:
    """Replace the large values in a request by pointers. They are freed if the block is refused."""
    pointers = []
    try:
        for holder, name, target in _uploads(request):
            if len(data := getattr(holder, name)) > MAX_INLINE_BYTES:
                pointers.append(await client.blobs.upload_value(data, **target))
                setattr(holder, name, pointers[-1])
        yield
    except DefiniteError:
        for pointer in pointers:
            with suppress(CoordError):  # then it expires
                await client.blobs.discard_value(pointer, timeout_ms=_DISCARD_TIMEOUT_MS)
        raise


def _uploads(request: Any) -> Iterator[tuple[Any, str, dict[str, Any]]]:
    """Yield each field that may be large: its message, its name, and the purpose of its upload."""
    if isinstance(request, task_pb2.SubmitRequest):
        yield from ((one, "payload", {"queue": one.queue}) for one in request.tasks)
    elif isinstance(request, task_pb2.CompleteRequest):
        yield from ((one, "result", {"task_id": one.task_id}) for one in request.items)
    elif isinstance(request, journal_pb2.WriteJournalRequest):
        yield from ((one, "outcome", {"task_id": one.task_id}) for one in request.items)
    elif isinstance(request, topic_pb2.PublishRequest):
        yield from ((one, "value", {"topic": one.topic}) for one in request.messages)
    elif isinstance(request, mailbox_pb2.SendMessageRequest):
        topic = request.topic or TOPIC_PREFIX + (request.mailbox or request.group)
        yield request, "value", {"topic": topic}
    elif isinstance(request, workflow_pb2.StartWorkflowRequest):
        yield request, "input", {"definition": request.definition}


class Downloads:
    """Replaces the pointers in one response by their values. No further item of a list is
    loaded once they add up to 64 MiB."""

    def __init__(self, client: Client, web: Web) -> None:
        self._client = client
        self._web = web
        self._loaded = 0
        self._reserved_for = ""

    def close(self) -> None:
        """Stop counting the values against the memory of the process, once they are sent."""
        self._web.large_value_bytes -= self._loaded
        self._web.large_value_users.discard(self._reserved_for)
        self._loaded, self._reserved_for = 0, ""

    async def resolve(self, request: Any, response: Any) -> None:
        """Change a response to this request in place. Raises CoordError."""
        match response:
            case task_pb2.ClaimResponse():
                await self._claimed_tasks(response)
            case task_pb2.GetTaskResponse():
                await self._tasks([response.task])
            case task_pb2.WaitTasksResponse() | task_pb2.ListTasksResponse():
                await self._tasks(response.tasks)
            case topic_pb2.ReadTopicResponse():
                await self._messages(response.messages, Owner(topic=request.topic))
            case topic_pb2.FetchResponse():
                messages = [one.message for one in response.deliveries]
                await self._messages(messages, _subscription(request, response.token))
            case topic_pb2.ListDeadLettersResponse():
                messages = [one.message for one in response.dead_letters]
                await self._messages(messages, _subscription(request, 0))
            case workflow_pb2.GetWorkflowResponse():
                owner = Owner(workflow_id=response.workflow.id)
                await self._fill(response.workflow, "input", owner)
                await self._fill(response.workflow, "result", owner)
            case workflow_pb2.NodeResultsResponse():
                await self._results(request, response.results)
            case journal_pb2.ReadJournalResponse():
                owner = Owner(request.task_id, fencing_token=request.fencing_token)
                await self._journal(response.entries, owner)
            case history_pb2.GetRunResponse():
                await load_result(response, self._value)

    async def _tasks(self, tasks: Iterable[task_pb2.TaskInfo]) -> None:
        for task in tasks:
            self._check_room()
            for holder, name in ((task.spec, "payload"), (task, "result")):
                if is_pointer(getattr(holder, name)):
                    await self._fill(holder, name, Owner(task.task_id))

    async def _messages(self, messages: Iterable[topic_pb2.TopicMessage], owner: Owner) -> None:
        for one in messages:
            if is_pointer(one.value):
                await self._fill(one, "value", owner._replace(offset=one.offset))

    async def _results(self, request: Any, results: Iterable[workflow_pb2.NodeResult]) -> None:
        owner = Owner(workflow_id=request.id)
        for position, one in enumerate(results, request.first):
            self._check_room()
            if request.task_id:
                owner = Owner(request.task_id, "", request.fencing_token, request.node, position)
            await self._fill(one, "result", owner)

    async def _journal(self, entries: Iterable[journal_pb2.JournalEntry], owner: Owner) -> None:
        for entry in entries:
            if is_pointer(entry.outcome):
                self._check_room()
                await self._fill(entry, "outcome", owner)

    async def _claimed_tasks(self, response: task_pb2.ClaimResponse) -> None:
        """Leave out the tasks whose values cannot be loaded, and end their leases."""
        unusable = []
        for index, task in enumerate(response.tasks):
            try:
                await self._claimed(task)
            except CoordError as error:
                unusable.append(index)
                await self._give_up(TaskHandle(task.task_id, task.fencing_token), error)
        for index in reversed(unusable):
            del response.tasks[index]

    async def _claimed(self, task: task_pb2.ClaimedTask) -> None:
        """Upstream results and the journal can be much larger, so large ones are left to the
        methods that read them in pages, as in the Python client."""
        if not task.has_pointers:
            return
        owner, part = Owner(task.task_id, fencing_token=task.fencing_token), task.workflow
        self._check_room()
        if task.HasField("workflow") or is_pointer(task.payload):
            await self._fill(task, "payload", owner)
        await self._fill(part, "workflow_input", owner)
        for argument in part.arguments:
            await self._fill(argument, "value", owner)
        for index, item in enumerate(part.items):
            part.items[index] = await self._value(item, owner)
        for given in part.inputs:
            if any(MARK in one.result for one in given.results):
                given.left_out = True
                given.ClearField("results")
        journal = task.handover.journal
        if large := [at for at, entry in enumerate(journal, 1) if is_pointer(entry.outcome)]:
            del journal[: large[-1]]
        task.has_pointers = False

    async def _give_up(self, task: TaskHandle, error: CoordError) -> None:
        why = f"the task's input could not be read: {error.message}"
        is_final = isinstance(error, DefiniteError) and not error.retryable
        with suppress(CoordError):  # the lease is lost, or expires
            if not is_final or error.reason == "LARGE_VALUE":
                await self._client.tasks.release(task, delay_ms=_RELEASE_DELAY_MS, reason=why)
            else:
                await self._client.tasks.fail(task, why, retryable=error.reason != "BLOB_NOT_FOUND")

    async def _fill(self, holder: Any, name: str, owner: Owner) -> None:
        if MARK in (data := getattr(holder, name)):
            setattr(holder, name, await self._value(data, owner))

    async def _value(self, data: bytes, owner: Owner) -> bytes:
        size = size_behind(data)
        if size and self._web.large_value_bytes - self._loaded >= MAX_UNSENT_BYTES:
            await self._reserve()
        self._loaded += size
        self._web.large_value_bytes += size
        return await resolved(self._client._core, data, owner, None)

    async def _reserve(self) -> None:
        """Admit one response of the user beyond the limit. Raises BusyError."""
        if self._reserved_for:
            return
        users = self._web.large_value_users
        user = (await self._client.auth.whoami()).user
        if not user or user in users or len(users) >= _RESERVED_RESPONSES:
            raise busy("too many large values are being sent")
        users.add(user)
        self._reserved_for = user

    def _check_room(self) -> None:
        if self._loaded >= MAX_VALUE_BYTES:
            raise FailedPreconditionError(
                "the values in the response add up to more than 64 MiB; request fewer items",
                "LARGE_VALUE",
            )


def _subscription(request: Any, token: int) -> Owner:
    return Owner(fencing_token=token, topic=request.topic, subscription=request.subscription)
