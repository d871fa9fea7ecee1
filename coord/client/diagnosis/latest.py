"""`coord task retry --latest`: a move to the current release, followed by a retry.

The two are separate writes. After an interruption between them, the run is still dead but already
on the current release, so the same call completes the repair. This is not public API."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple, TypeVar

from coord.client.bulk.types import BulkPlan, BulkProgress, TaskFilter
from coord.client.deployment_types import PINS_LABEL
from coord.client.diagnosis.failures import diagnose_failure, has_failed, is_node
from coord.client.diagnosis.releases import is_pinned
from coord.client.diagnosis.runs import AnyRun, id_of, kind_of
from coord.client.journal_types import RunChange
from coord.client.scheduling_types import WorkerInfo
from coord.client.tasks.parked import parked_tasks
from coord.client.tasks.recovery.retrying import is_resumable
from coord.client.transport.errors import (
    CoordError,
    FailedPreconditionError,
    PermissionDeniedError,
)
from coord.client.types import Task, TaskState
from coord.client.workflow_types import Workflow
from coord.common.advice import cited
from coord.common.causes import NOT_CAUSED_BY_CODE

if TYPE_CHECKING:
    from coord.client.client import Client

_T = TypeVar("_T")
_CONCURRENT_RUNS: Final = 32
_VERSION_TERM: Final = "coord/version="
_NO_LONGER_FAILED: Final = (
    "TASK_NOT_FOUND",
    "TASK_NOT_FINISHED",
    "TASK_FINISHED",
    "TASK_CLEANED_UP",
)


class LatestRetry(NamedTuple):
    """The state of a retried task. It has moved from the release `former` to `release`, which may
    be the same. Both are empty if nothing was pinned to a release."""

    state: TaskState
    release: str = ""
    former: str = ""
    has_version: bool = False

    @property
    def notice(self) -> str:
        """Which code the task gets, for a person; "" after a plain retry."""
        if self.has_version:
            return "It stays on its version. Another version needs `coord deployment move`."
        if not self.release:
            return ""
        if self.release == self.former:
            return f"It was already on the current release, {self.release}."
        return (
            f"It has moved from release {self.former} to {self.release}, and will be parked if it"
            " does not fit that code. It keeps its recorded results, even if that code gives them"
            " another meaning."
        )


async def retry_latest(
    client: Client, task_id: str, *, from_entry: int | RunChange | None = None
) -> LatestRetry:
    """Move a failed task and its failed descendants to the current release, and retry it. A node
    moves and resumes its workflow, and a parked task only moves. `from_entry` is as in
    `Tasks.retry`, and also moves the failed callers that it retries.

    Raises FailedPreconditionError before any change unless exactly one release is current."""
    task = await _get(client, task_id)
    if from_entry is not None and not has_failed(task):
        return LatestRetry(await client.tasks.retry(task_id, from_entry=from_entry))
    mover = await _Mover.create(client)
    targets = await mover.targets(task)
    run = await _run_of(client, task)
    if targets and from_entry is not None:
        top = (await diagnose_failure(client, task)).top
        run = await _run_of(client, top)
    await mover.move(run, targets)
    release, former = next(iter(targets.items()), ("", ""))
    try:
        if task.parked and targets:
            state = task.state
        elif from_entry is None and await _resumes_workflow(client, task):
            await client.workflows.redrive(task.workflow_id)
            state = TaskState.READY  # a large workflow requeues its tasks after the response
        else:
            state = await client.tasks.retry(task_id, from_entry=from_entry)
    except CoordError as error:
        if targets:
            error.add_note(f"The run has moved to release {release}, which a later retry will use.")
        raise
    has_version = any(one.startswith(_VERSION_TERM) for one in task.spec.requires)
    return LatestRetry(state, release, former, has_version)


def may_take_fix(task: Task) -> bool:
    """Return whether a task is parked, and only a move gives it code that may continue it."""
    return bool(task.parked) and is_pinned(task) and task.return_cause not in NOT_CAUSED_BY_CODE


async def parked_matches(client: Client, where: TaskFilter, revision: int = 0) -> list[str]:
    """Return the parked tasks that a bulk retry moves, oldest first. Their reason counts as their
    error. The cluster's own search for a retry finds only failed tasks."""
    return [
        one.task_id
        async for one in parked_tasks(client, replace(where, states=(), error="", ids=None))
        if may_take_fix(one)
        and where.error.casefold() in one.parked.casefold()
        and not one.create_revision > revision > 0
    ][::-1]


async def move_parked(client: Client, task_ids: Sequence[str]) -> int:
    """Move the tasks that are still parked to the current release, and return their number. Call
    `check_latest` beforehand."""
    mover = await _Mover.create(client)

    async def move(task_id: str) -> bool:
        if (task := await _get(client, task_id)).parked:
            await mover.move(await _run_of(client, task), await mover.targets(task))
        return bool(task.parked)

    return sum(await _for_each(task_ids, move))


async def check_latest(client: Client, plan: BulkPlan | None, parked: Sequence[str] = ()) -> str:
    """Return where a bulk retry moves its pinned runs, for a person, or "" if it has none. Raises
    FailedPreconditionError unless each has exactly one current release."""
    mover, releases, unmoved = await _Mover.create(client), set[str](), 0

    async def targets(task_id: str) -> dict[str, str]:
        return await mover.targets(await _get(client, task_id))

    async def batches() -> AsyncGenerator[Sequence[str]]:
        yield parked
        if plan is not None:
            async for ids in client.bulk._matches(plan):
                yield ids

    async for ids in batches():
        for found in filter(None, await _for_each(ids, targets)):
            releases.update(found)
            unmoved += all(release == former for release, former in found.items())
    if not releases:
        return ""
    return (
        f"Pinned runs get release {' or '.join(sorted(releases))}"
        + (f", which {unmoved:,} of them already had" if unmoved else "")
        + ". Those that do not fit its code will be parked: check with `coord task parked`."
    )


async def retry_latest_batches(
    client: Client, plan: BulkPlan, parked: Sequence[str] = ()
) -> AsyncGenerator[BulkProgress]:
    """Like `Bulk.run_batches` for a retry of tasks, but move each batch first. The plan's count
    includes the `parked` tasks. Call `check_latest` beforehand, so that a refusal comes before any
    change."""
    mover, total = await _Mover.create(client), BulkProgress(plan.count)
    if parked:
        yield (total := BulkProgress(plan.count, await move_parked(client, parked)))

    async def move(task_id: str) -> str:
        task = await _get(client, task_id)
        await mover.move(await _run_of(client, task), await mover.targets(task))
        return task_id

    async for ids in client.bulk._matches(plan):
        moved = await _for_each(ids, move)
        done = await client.bulk.run(replace(plan, filter=replace(plan.filter, ids=moved)))
        changed = total.changed + done.changed
        yield (total := BulkProgress(max(plan.count, changed), changed))
    yield replace(total, skipped=total.total - total.changed, finished=True)


class _Mover:
    """Moves runs to the releases that were current when it was created. Each application has its
    own, which is recognized by the queues and task types of its workers."""

    def __init__(
        self, client: Client, workers: Sequence[WorkerInfo], denied: CoordError | None = None
    ) -> None:
        self._client, self._denied = client, denied
        self._queues: dict[str, set[str]] = {}
        self._types: dict[str, set[str]] = {}
        for worker in workers:
            self._queues.setdefault(worker.labels[PINS_LABEL], set()).update(worker.queues)
            self._types.setdefault(worker.labels[PINS_LABEL], set()).update(worker.types)

    @classmethod
    async def create(cls, client: Client) -> _Mover:
        try:
            workers = await client.workers.list()
            workers = [one for one in workers if PINS_LABEL in one.labels and not one.draining]
            releases = await client.deployments.releases() if workers else []
        except PermissionDeniedError as error:  # which matters only for a pinned task
            return cls(client, [], error)
        retired = {one.name for one in releases if one.retired}
        return cls(client, [one for one in workers if one.labels[PINS_LABEL] not in retired])

    async def targets(self, task: Task) -> dict[str, str]:
        """Return the current releases of a task and of the descendants that made it fail, each
        with the release that it replaces."""
        if task.state is TaskState.COMPLETED:
            return {}
        own = self._current(task)
        found = {own: task.release} if own else {}
        may_have_others = self._denied is not None or len(self._types) > len(found)
        if may_have_others and task.relatives.child_count and has_failed(task):
            for run in (await diagnose_failure(self._client, task)).path[1:]:
                if isinstance(run, Task) and (release := self._current(run)):
                    found.setdefault(release, run.release)
        return found

    async def move(self, run: AnyRun, targets: dict[str, str]) -> None:
        scope = {f"{kind_of(run)}_id": id_of(run)}
        for target in targets:
            await self._client.deployments._move(None, target=target, park=True, **scope)

    def _current(self, task: Task) -> str:
        """Return the release to which a task must move, or "" if a plain retry is enough."""
        found = sorted(
            release
            for release, types in self._types.items()
            if task.release and task.type in types and task.spec.queue in self._queues[release]
        )
        if len(found) > 1:
            raise FailedPreconditionError(
                f"task {task.task_id} has more than one current release, {' and '.join(found)}, so"
                " nothing was changed. Wait until the deploy has finished, or stop the workers of"
                " the old release (`coord worker list`), and try again",
                "VERSION_NOT_FOUND",
            )
        if not found and is_pinned(task):
            options = (("--unpin", True), ("--task", task.task_id))
            raise self._denied or FailedPreconditionError(
                f"task {task.task_id} has no current release, so nothing was changed. Start a"
                f" worker that pins releases for {task.type!r} in queue {task.spec.queue!r}, or"
                f" unpin the run with {cited('coord deployment move', task.release, *options)},"
                " and try again",
                "VERSION_NOT_FOUND",
            )
        return found[0] if found else ""


async def _get(client: Client, task_id: str) -> Task:
    return await client.tasks.get(task_id, omit_payload=True, omit_large=True)


async def _workflow(client: Client, workflow_id: str) -> Workflow:
    return await client.workflows.get(workflow_id, without_nodes=True, omit_large=True)


async def _resumes_workflow(client: Client, task: Task) -> bool:
    """Return whether a task runs again only if its workflow is resumed."""
    if not (is_node(task) and has_failed(task)):
        return False
    return is_resumable(await _workflow(client, task.workflow_id))


async def _run_of(client: Client, run: AnyRun) -> AnyRun:
    """Return what must move. For a node that can run again, that is its outermost workflow, whose
    later nodes may depend on the fix. The cluster refuses the move of any other node."""
    if isinstance(run, Task) and is_node(run) and (has_failed(run) or run.parked):
        flow = await client.workflows.get(run.workflow_id, omit_large=True)
        asks = any(one.name == run.node and one.asks for one in flow.nodes)
        if asks or run.parked or is_resumable(flow):
            run = flow
    while isinstance(run, Workflow) and run.parent_id:
        run = await _workflow(client, run.parent_id)
    return run


async def _for_each(ids: Sequence[str], call: Callable[[str], Awaitable[_T]]) -> list[_T]:
    """Return the results of a call for each task, except those purged or retried meanwhile."""
    results: list[_T] = []
    for start in range(0, len(ids), _CONCURRENT_RUNS):
        calls = map(call, ids[start : start + _CONCURRENT_RUNS])
        for result in await asyncio.gather(*calls, return_exceptions=True):
            if not isinstance(result, BaseException):
                results.append(result)
            elif not (isinstance(result, CoordError) and result.reason in _NO_LONGER_FAILED):
                raise result
    return results
