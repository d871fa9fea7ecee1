"""What `ctx.call` can run as a child: a task or a workflow. These are the plain requests to the
cluster. `agentnode.handler.child_calls` makes them durable."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final, Generic, NamedTuple, Protocol, TypeVar

from agentnode.base.prerequisites import NOTHING, Prerequisites, limits_defined
from agentnode.base.uploads import uploaded
from agentnode.base.values import ValueType, to_message
from coord.client import (
    AppVersion,
    Client,
    CoordError,
    Parent,
    TaskFailedError,
    TaskSpec,
    TaskState,
    Workflow,
    WorkflowFailedError,
)
from coord.client.workflows.ending import check_has_result
from coord.client.workflows.workflows import Workflows
from coord.common.records import dataclass
from coord.common.task_options.conflicts import check_options
from coord.workflow.arguments import json_list
from coord.workflow.bundle import Bundle
from coord.workflow.sparing import acting_for

R = TypeVar("R")
R_co = TypeVar("R_co", covariant=True)

Pack = Callable[[Sequence[bytes | None]], bytes]

FAILURES: Final = (TaskFailedError, WorkflowFailedError)
_MAX_ERROR_BYTES: Final = 12_000  # as JSON, so that the failure can be recorded whole


class Status(NamedTuple):
    """How far a child is. It has a `result` or a `failure` once it has ended."""

    result: bytes | None = None
    failure: TaskFailedError | WorkflowFailedError | None = None
    started: bool = True


class ChildKind(Protocol[R_co]):
    """One call of a task or workflow, with its arguments."""

    @property
    def name(self) -> str: ...
    @property
    def payload(self) -> bytes: ...
    @property
    def arguments(self) -> Any:
        """What identifies the call, together with the name."""

    @property
    def hedge_after_ms(self) -> int: ...
    @property
    def aliases(self) -> tuple[str, ...]:
        """Other names under which an earlier attempt may have recorded the call."""

    @property
    def again(self) -> Callable[[], Any] | None:
        """Describes the call again, with the values that its arguments have by then."""

    @property
    def result_type(self) -> ValueType | None: ...

    def signal(self, child_id: str) -> str:
        """Return the name of the signal that the cluster sends when the child ends."""

    async def submit(self, client: Client, token: str, parent: Parent, *, copy: bool) -> str:
        """Create the child, once for each token, and return its id."""

    async def status(self, client: Client, child_id: str) -> Status: ...

    async def cancel(self, client: Client, child_id: str, reason: str) -> None:
        """Cancel the child, unless it has ended."""

    def read(self, child_id: str, data: bytes) -> R_co:
        """Return a result as its annotation says."""

    def run_here(self) -> Any:
        """Run the child without a cluster. Return its result, or an awaitable of it."""


@dataclass(frozen=True, slots=True)
class ChildTask(Generic[R]):
    """A task as a child. Raises TypeError for options that a child cannot have."""

    spec: TaskSpec
    arguments: Any
    read: Callable[[str, bytes], R]
    run_here: Callable[[], Any]
    prerequisites: Prerequisites = NOTHING
    hedge_after_ms: int = 0
    aliases: tuple[str, ...] = ()
    version: str = ""
    again: Callable[[], Any] | None = None
    result_type: ValueType | None = None

    def __post_init__(self) -> None:
        spec = self.spec
        check_options("ctx.call", spec, f"{self.name}: ")
        excludes = spec.concurrency_limit <= 1 or spec.concurrency_strategy
        if self.hedge_after_ms and spec.concurrency_key and excludes:
            raise TypeError(
                f"{self.name}: hedge_after_ms runs two copies at a time, which the concurrency key"
                " prevents: give it a limit of at least 2 and the strategy QUEUE"
            )

    @property
    def name(self) -> str:
        return self.spec.type

    @property
    def payload(self) -> bytes:
        return self.spec.payload

    def signal(self, child_id: str) -> str:
        return f"$task:{child_id}"

    async def submit(self, client: Client, token: str, parent: Parent, *, copy: bool) -> str:
        spec = replace(self.spec, idempotency_key=token)
        if copy:  # it starts now, and not on the worker of the straggler by preference
            spec = replace(spec, delay_ms=0, affinity_key="", affinity_wait_ms=0)
        try:
            async with (
                uploaded(client, spec.payload, task_id=parent.task_id) as payload,
                limits_defined(client, self.prerequisites),
            ):
                spec = spec if payload is spec.payload else replace(spec, payload=payload)
                (task,) = await client.tasks.submit_many(
                    [spec], parent=parent, version=self.version
                )
        except CoordError as error:
            if error.reason != "IDEMPOTENCY_CONFLICT":
                raise
            return error.metadata["task_id"]  # an earlier run has submitted it with other options
        return task.task_id

    async def status(self, client: Client, child_id: str) -> Status:
        task = await client.tasks.get(child_id, omit_payload=True)
        if task.state is TaskState.COMPLETED:
            return Status(task.result)
        if not task.finished:
            return Status(started=task.attempt > 0)
        error = _shortened(task.last_error)
        message = f"task {child_id} is {task.state}" + (f": {error}" if error else "")
        state = task.state.name
        return Status(
            None, TaskFailedError(message, task_id=child_id, state=state, last_error=error)
        )

    async def cancel(self, client: Client, child_id: str, reason: str) -> None:
        try:
            await client.tasks.cancel(child_id, reason)
        except CoordError as error:
            if error.reason not in {"TASK_FINISHED", "TASK_NOT_FOUND"}:
                raise


def child_by_name(spec: TaskSpec, args: Sequence[Any], kwargs: Mapping[str, Any]) -> ChildTask[Any]:
    """Return the call of a task whose handler is in another program. One argument is its payload,
    and keyword arguments form a JSON object. Raises TypeError for any other combination."""
    name = spec.type
    if not name:
        raise TypeError(f"a child needs a type: write TaskSpec({spec.queue!r}, type=NAME)")
    if len(args) + bool(kwargs) + bool(spec.payload) > 1:
        raise TypeError(
            f"{name}: a task has one payload: pass one argument, or keyword arguments, or set the"
            " payload of the TaskSpec"
        )
    value = args[0] if args else dict(kwargs) or spec.payload
    try:
        payload = to_message(value)
    except ValueError as error:
        raise TypeError(f"{name}: the arguments cannot be sent as JSON: {error}") from None

    def run_here() -> Any:
        raise RuntimeError(
            f"task {name!r} needs a cluster, but its parent was called directly: submit the parent"
            " as a task (coord.testing.LocalCluster runs tasks in tests)"
        )

    # The queue is part of the call's identity, because two programs may use the same name.
    arguments = {"queue": spec.queue, "payload": value}
    return ChildTask(replace(spec, payload=payload), arguments, _untyped_result, run_here)


def _untyped_result(child_id: str, data: bytes) -> Any:
    """Return a result as plain JSON values, or as bytes if it is not JSON."""
    try:
        return json.loads(data.decode() or "null")
    except ValueError:
        return data


@dataclass(frozen=True, slots=True)
class ChildWorkflow(Generic[R]):
    """A workflow as a child."""

    name: str
    definition: Bundle
    payload: bytes
    arguments: Any
    read: Callable[[str, bytes], R]
    prerequisites: Prerequisites
    hedge_after_ms: int = 0
    aliases: tuple[str, ...] = ()
    version: AppVersion | None = None
    pack: Pack = json_list
    retention_ms: int = 0
    again: Callable[[], Any] | None = None
    result_type: ValueType | None = None
    is_spared: bool = False  # the parent's; `submit` runs outside its handler

    def signal(self, child_id: str) -> str:
        return f"$workflow:{child_id}"

    async def submit(self, client: Client, token: str, parent: Parent, *, copy: bool) -> str:
        child_id = f"{parent.task_id}-{token}"
        try:
            async with (
                uploaded(client, self.payload, task_id=parent.task_id) as payload,
                limits_defined(client, self.prerequisites),
            ):
                with acting_for(is_spared=self.is_spared):
                    await client.workflows.start(
                        self.definition,
                        payload,
                        workflow_id=child_id,
                        retention_ms=self.retention_ms,
                        parent=parent,
                        version=self.version,
                    )
        except CoordError as error:
            if error.reason != "IDEMPOTENCY_CONFLICT":  # as for tasks
                raise
        return child_id

    async def status(self, client: Client, child_id: str) -> Status:
        workflow = await client.workflows.get(child_id, without_nodes=True)
        if not workflow.state.finished:
            return Status()
        try:
            return Status(await result_data(client.workflows, workflow, self.pack))
        except WorkflowFailedError as failure:
            state, error = failure.state, _shortened(failure.last_error)
            message = _shortened(failure.message)
        return Status(
            None, WorkflowFailedError(message, workflow_id=child_id, state=state, last_error=error)
        )

    async def cancel(self, client: Client, child_id: str, reason: str) -> None:
        try:
            await client.workflows.cancel(child_id, reason)
        except CoordError as error:
            if error.reason not in {"WORKFLOW_ENDED", "WORKFLOW_NOT_FOUND"}:
                raise

    def run_here(self) -> Any:
        raise RuntimeError(
            f"workflow {self.name!r} needs a cluster, but its parent was called directly: submit"
            " the parent as a task (coord.testing.LocalCluster runs tasks in tests)"
        )


async def result_data(workflows: Workflows, end: Workflow, pack: Pack) -> bytes:
    """Return the result of a workflow that has ended. Raises WorkflowFailedError if it has none.
    `pack` turns a list of results into one."""
    check_has_result(end)
    if not end.has_results:
        return end.result
    return pack(await workflows.results(end.workflow_id))


def _shortened(text: str) -> str:
    while len(json.dumps(text)) > _MAX_ERROR_BYTES:
        text = text[: len(text) // 2] + "..."
    return text


def retained(child: ChildKind[R], retention_ms: int) -> ChildKind[R]:
    """Return the child with this retention, unless it has its own."""
    if not retention_ms:
        return child
    if isinstance(child, ChildTask) and not child.spec.retention_ms:
        return replace(child, spec=replace(child.spec, retention_ms=retention_ms))
    return replace(child, retention_ms=retention_ms) if isinstance(child, ChildWorkflow) else child
