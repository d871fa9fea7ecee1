"""One call of `Agent.run`: starts its task or workflow, or finds it again, and gets the result."""

from __future__ import annotations

import dataclasses
import time
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final

from agentnode.hosting.namesakes import belongs_to_namesake
from agentnode.hosting.quiet import notify
from agentnode.hosting.racing import unless_failed
from agentnode.hosting.retrying import retry_if_failed
from agentnode.hosting.scripts import Script, tasks_in
from agentnode.hosting.unnamed import OtherScriptError, automatic_id
from agentnode.hosting.watching import Ref, report_waits
from agentnode.sdk.connections import Connections
from agentnode.sdk.function import TaskFunction
from agentnode.sdk.middleware.submits import around_submit
from agentnode.sdk.run_specs import ARGUMENTS_LABEL, CONFLICT, RETENTION_MS, digest_of, run_spec
from agentnode.sdk.workflow import WorkflowFunction
from coord.client import (
    Client,
    CoordError,
    FailedPreconditionError,
    NotFoundError,
    PayloadForm,
    Task,
    TaskFailedError,
    WorkflowFailedError,
)
from coord.client.transport.stand_in import stand_in
from coord.common.advice import cited
from coord.common.terminal.text import duration

_FRESH_RESULT_MS: Final = 600_000


class Run(ABC):
    """A call whose arguments are valid. `queues` are needed in addition to the agent's."""

    queues: tuple[str, ...] = ()
    _graph = ""  # the digest of a workflow's definition

    def __init__(
        self,
        function: TaskFunction[..., Any] | WorkflowFunction[..., Any],
        digest: str,
        run_id: str | None,
    ) -> None:
        self._name, self._digest, self._id = function.name, digest, run_id
        self._script = Script(function.function, (*self.queues, self._name))
        self._called_ms = (test.unix_ns() if (test := stand_in()) else time.time_ns()) // 1_000_000

    async def finish(self, client: Client) -> Any:
        """Start or resume the run, and return its result."""
        await self._script.register(client, self._graph)
        if self._id is not None:
            try:
                ref, existed = await self._start_own(client, self._id)
            except OtherScriptError as error:
                raise ValueError(str(error)) from None
            return await self._finish(client, ref, existed)
        foreign: set[str] = set()
        while True:
            with suppress(OtherScriptError):
                return await self._finish_unnamed(client, foreign)

    async def _finish_unnamed(self, client: Client, foreign: set[str]) -> Any:
        call = (type(self).__name__, *self.queues, self._name, self._digest)
        while True:
            async with automatic_id(client, call, foreign) as (run_id, was_interrupted):
                ref, existed = await self._start_own(client, run_id)
                if was_interrupted and not existed:
                    notify(f"starting {self._name} again: its unfinished call has no recorded run")
                state, ended_ms = await _ending(client, ref) if existed else ("", 0)
                if state == "CANCELLED":
                    continue
                age_ms = self._called_ms - ended_ms if state == "COMPLETED" else 0
                if age_ms <= _FRESH_RESULT_MS:
                    return await self._finish(client, ref, existed, age_ms)
            # Only the caller knows whether this repeats the old call or asks for new work.
            raise FailedPreconditionError(
                f"{self._completed(ref, age_ms)}. Pass id={run_id!r} to get its result, or repeat "
                "this call to start a new run",
                "UNCOLLECTED_RESULT",
                {"id": run_id},
            )

    async def _start_own(self, client: Client, run_id: str) -> tuple[Ref, bool]:
        ref, existed = await self._start(client, run_id)
        if not existed:
            await self._script.started(client, ref, self._graph)
            return ref, False
        is_namesake = await belongs_to_namesake(client, ref, self._name, self.queues)
        if other := "in another file" if is_namesake else await self._other_script(client, ref):
            raise OtherScriptError(
                f"id {run_id!r} belongs to {ref}, which a different function has started "
                f"({other}): use a new id for this call of {self._name}. If you have moved or "
                "renamed the code, remove the old copy, and list old task names in aliases="
            )
        return ref, True

    async def _other_script(self, client: Client, ref: Ref) -> str:
        """Describe the script that has started an existing run, unless it is this one."""
        return await self._script.other_starter(client, ref, self._graph)

    def _completed(self, ref: Ref, age_ms: int) -> str:
        return f"an interrupted call of {self._name} ({ref}) completed {duration(age_ms)} ago"

    async def _finish(self, client: Client, ref: Ref, existed: bool, age_ms: int = 0) -> Any:
        if existed and await retry_if_failed(client, ref):
            notify(f"retrying {self._name} ({ref}), which failed earlier")
        elif age_ms > 0:
            notify(f"{self._completed(ref, age_ms)}: returning its result")
        elif existed and self._id is None:
            notify(f"resuming {self._name} ({ref}), which was interrupted")
        try:
            waits = report_waits(client, ref, has_id=self._id is not None)
            return await unless_failed(self._result(ref.id), waits)
        except (TaskFailedError, WorkflowFailedError) as error:
            if existed and error.state == "CANCELLED":
                error.add_note("A cancelled run stays cancelled. Use a new id to start over.")
            raise

    @abstractmethod
    async def _start(self, client: Client, run_id: str) -> tuple[Ref, bool]:
        """Return the run with this ID, and whether it already existed."""

    @abstractmethod
    async def _result(self, ref_id: str) -> Any: ...

    def _conflict(self, ref: Ref) -> ValueError:
        return ValueError(
            f"id {self._id!r} belongs to {ref}, which has a different function or different "
            f"arguments: use a new id for this call of {self._name}"
        )


class _TaskRun(Run):
    def __init__(
        self,
        function: TaskFunction[..., Any],
        args: Sequence[Any],
        kwargs: Mapping[str, Any],
        run_id: str | None,
    ) -> None:
        spec = function.spec(*args, **kwargs)
        if spec.idempotency_key and run_id not in (None, spec.idempotency_key):
            raise TypeError("id is the task's idempotency key: pass only one of them")
        digest = digest_of(function._signature.given(args, kwargs), spec.payload)
        self._function, self._spec, self.queues = function, spec, (spec.queue,)
        super().__init__(function, digest, run_id or spec.idempotency_key or None)

    async def _start(self, client: Client, run_id: str) -> tuple[Ref, bool]:
        # A conflict that is resolved here is not an error for the middleware to report.
        submit = partial(self._submit, client, run_id)
        function = self._function
        return await around_submit(function._middleware, self._name, submit)

    async def _submit(self, client: Client, run_id: str) -> tuple[Ref, bool]:
        spec = dataclasses.replace(self._spec, idempotency_key=run_id)
        try:
            (handle,) = await self._function._send([run_spec(spec, self._digest)])
        except CoordError as error:
            if error.reason != CONFLICT:
                raise
            ref = Ref("task", error.metadata["task_id"])
            if self._is_same_call(await client.tasks.get(ref.id)):
                return ref, True
            if (found := await self._function._resend(spec)) is None:  # as `submit` sends it
                raise self._conflict(ref) from None
            handle = found
        return Ref("task", handle.task_id), handle.existed

    def _is_same_call(self, task: Task) -> bool:
        """An edit of the function's options or signature does not make it another call."""
        if task.spec.type not in (self._name, *self._function._aliases):
            return False
        if task.spec.labels.get(ARGUMENTS_LABEL) == self._digest:
            return True
        is_same = self._function._signature.has_same_arguments
        return not task.payload_dropped and is_same(task.spec.payload, self._spec.payload)

    async def _result(self, ref_id: str) -> Any:
        try:
            result = await self._function.handle(ref_id).result()
        except TaskFailedError as error:
            if error.state == "CANCELLED":
                await self._await_cleanups(ref_id)
            raise
        await self._await_cleanups(ref_id)
        return result

    async def _await_cleanups(self, task_id: str) -> None:
        """They need this worker too."""
        tasks = (await self._function._connections.client()).tasks
        with suppress(NotFoundError):
            while True:
                task = await tasks.get(task_id, omit_payload=True, omit_large=True)
                cleanups = [one for one in task.relatives.children if one.cleanup]
                if all(one.finished for one in cleanups):
                    break
                await tasks.wait([one.id for one in cleanups])
            for one in cleanups:
                if one.state == "dead":
                    notify(
                        f"cleanup {one.id} has failed: see {cited('coord task explain', one.id)}"
                    )


class _WorkflowRun(Run):
    def __init__(
        self,
        function: WorkflowFunction[..., Any],
        args: Sequence[Any],
        kwargs: Mapping[str, Any],
        run_id: str | None,
    ) -> None:
        payload = function._payload(args, kwargs)
        digest = digest_of(function._signature.given(args, kwargs), payload)
        super().__init__(function, digest, run_id)
        self._function, self._graph = function, function.definition.digest
        self._begin = partial(function.start, *args, **kwargs)

    async def _start(self, client: Client, run_id: str) -> tuple[Ref, bool]:
        ref = Ref("workflow", run_id)
        try:
            handle = await self._begin(id=run_id, retention_ms=RETENTION_MS)
        except CoordError as error:
            if error.reason != CONFLICT:
                raise
            if not await self._is_same_call(client, run_id):
                raise self._conflict(ref) from None
            return ref, True
        return ref, handle.existed

    async def _other_script(self, client: Client, ref: Ref) -> str:
        graph = (await client.workflows.get(ref.id, without_nodes=True, omit_large=True)).digest
        if graph == self._graph:
            return await super()._other_script(client, ref)
        known = tasks_in(self._function.definition.definition)
        for one in self._function._registry or ():
            known |= {(one.queue, name) for name in (one.name, *one.aliases)}
        if other := await self._script.other_author(client, ref, graph, known):
            return other
        notify(f"{ref} keeps the graph that it started with; a new id uses the edited one")
        return ""

    async def _is_same_call(self, client: Client, run_id: str) -> bool:
        """The input may differ only in the order of a set, which changes between processes."""
        found = await client.workflows.get(run_id, without_nodes=True)
        for form in (PayloadForm.NAMED, PayloadForm.SINGLE):
            with suppress(ValueError, TypeError):
                given = self._function._signature.given_in(found.input, form)
                if digest_of(given, found.input) == self._digest:
                    return found.name == self._name
        return False

    async def _result(self, ref_id: str) -> Any:
        handle = self._function.handle(ref_id)
        await handle.wait_for_handlers()  # they need this worker too
        return await handle.result()


def run_of(
    connections: Connections,
    function: object,
    args: Sequence[Any],
    kwargs: Mapping[str, Any],
    run_id: str | None,
) -> Run:
    """Validate a call of the agent with these connections. Raises TypeError or ValueError."""
    if not isinstance(function, TaskFunction | WorkflowFunction):
        raise TypeError(
            "agent.run(f, *args) takes a function decorated with @agent.task() or "
            f"@agent.workflow(), not {function!r}"
        )
    if function._connections is not connections:
        raise ValueError(f"{function.name} belongs to another agent: call that agent's run()")
    if not isinstance(run_id, str | None):
        raise TypeError(f"id must be a string, not {run_id!r}")
    if run_id == "":
        raise ValueError("id must not be empty: omit it to start a new run")
    if run_id is not None and "id" in function._signature.names[len(args) :]:
        raise TypeError(f"id= names the run: pass the `id` of {function.name} by position")
    if isinstance(function, TaskFunction):
        return _TaskRun(function, args, kwargs, run_id)
    return _WorkflowRun(function, args, kwargs, run_id)


async def _ending(client: Client, ref: Ref) -> tuple[str, int]:
    """Return the name of a run's state, and the Unix time at which it ended."""
    if ref.kind == "task":
        task = await client.tasks.get(ref.id, omit_large=True)
        return task.state.name, task.finished_unix_ms
    workflow = await client.workflows.get(ref.id, without_nodes=True, omit_large=True)
    return workflow.state.name, workflow.ended_unix_ms
