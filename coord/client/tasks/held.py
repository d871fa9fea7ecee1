"""The calls about tasks that are held. Calls of one kind that are made at the same time travel
together."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Protocol

from coord.client.context import ClientContext
from coord.client.journal_types import JournalEntry
from coord.client.tasks.batching import Batcher
from coord.client.tasks.convert import checked, groups, item_results, journal_entry, size_of
from coord.client.tasks.methods import COMPLETE, FAIL, HEARTBEAT, RELEASE, SUSPEND
from coord.client.transport.channel import ClientMethod, Rep, Req
from coord.client.transport.errors import CoordError
from coord.client.transport.retry import Deadline
from coord.client.types import ClaimedTask, ErrorClass, HeartbeatItem, ItemResult, TaskHandle
from coord.pb import common_pb2, wait_pb2
from coord.pb import task_pb2 as pb
from coord.pb.workflow_pb2 import Commit


class Write(Protocol):
    """A function that makes a deduplicated write; see `Writer.write`."""

    async def __call__(
        self,
        method: ClientMethod[Req, Rep],
        build: Callable[[common_pb2.RequestHeader], Req],
        deadline: Deadline,
    ) -> Rep: ...


class HeldTasks:
    """Keep, commit and give back what was claimed. Every method takes `timeout_ms` (default: the
    client's) and raises CoordError; the error tells whether the operation may have happened."""

    def __init__(self, core: ClientContext, write: Write) -> None:
        self._core = core
        self._write = write
        self._heartbeats: Batcher[pb.HeartbeatItem, ItemResult] = Batcher(self._send_heartbeat)
        self._completes: Batcher[pb.CompleteItem, ItemResult] = Batcher(self._send_complete)
        self._fails: Batcher[pb.FailItem, ItemResult] = Batcher(self._send_fail)
        self._releases: Batcher[pb.ReleaseItem, ItemResult] = Batcher(self._send_release)

    async def heartbeat(
        self, items: Sequence[HeartbeatItem], *, timeout_ms: int | None = None
    ) -> list[ItemResult]:
        """Renew leases, store checkpoints, report progress. Returns one result for each item, in
        order. Raises only when the call itself fails."""
        messages = [
            pb.HeartbeatItem(
                task_id=item.task_id,
                fencing_token=item.fencing_token,
                checkpoint=item.checkpoint,
                progress_permille=item.progress_permille,
            )
            for item in items
        ]
        return await self._ask_items(self._heartbeats, messages, timeout_ms)

    async def complete(
        self,
        task: ClaimedTask | TaskHandle,
        result: bytes = b"",
        *,
        charges: Mapping[str, int] | None = None,
        commit: Commit | None = None,
        timeout_ms: int | None = None,
    ) -> ItemResult:
        """Commit the result. Raises StaleFencingTokenError when somebody else has the lease by now,
        or nobody. `charges` is what the attempt has spent of budgets, by the names of the limits;
        without it, a budget is charged the cost that the task was submitted with. `commit` is what
        a task of a workflow leaves to others; if it is refused, the task is still held."""
        message = pb.CompleteItem(
            task_id=task.task_id,
            fencing_token=task.fencing_token,
            result=result,
            charges=charges,
            commit=commit,
        )
        return checked(await self._ask_item(self._completes, message, timeout_ms))

    async def suspend(
        self,
        task: ClaimedTask | TaskHandle,
        key: str,
        signals: Sequence[str] = (),
        *,
        wait_ms: int | None = None,
        keep_concurrency: bool = False,
        journal_length: int | None = None,
        timeout_ms: int | None = None,
    ) -> JournalEntry | None:
        """Wait on behalf of the handler of a task: for one of these signals, or only for a time.
        `agentnode` does this (`ctx.wait`, `ctx.sleep`).

        Returns the entry of the journal that says how the wait under this key has ended. None means
        that it goes on: the caller does not hold the task any more, and whoever gets it next makes
        the same call. `wait_ms` None is without end, and 0 only looks. With `keep_concurrency`, no
        other task gets the concurrency key of this one meanwhile.

        A handler that waits for several things passes an empty key and the `journal_length` that it
        has seen (feature level 8). Any signal or the timeout then resumes the task, and nothing is
        recorded. If the journal has grown, the call returns its last entry instead."""

        def build(header: common_pb2.RequestHeader) -> wait_pb2.SuspendRequest:
            return wait_pb2.SuspendRequest(
                header=header,
                task_id=task.task_id,
                fencing_token=task.fencing_token,
                key=key,
                signals=signals,
                timeout_ms=wait_ms,
                keep_concurrency=keep_concurrency,
                journal_length=journal_length,
            )

        reply = await self._core.write(SUSPEND, build, timeout_ms)
        return journal_entry(reply.ended) if reply.HasField("ended") else None

    async def complete_many(
        self,
        items: Sequence[tuple[ClaimedTask | TaskHandle, bytes]],
        *,
        timeout_ms: int | None = None,
    ) -> list[ItemResult]:
        """Commit results. Returns one result for each item, in order. Raises only when the call
        itself fails."""
        messages = [
            pb.CompleteItem(task_id=task.task_id, fencing_token=task.fencing_token, result=result)
            for task, result in items
        ]
        return await self._ask_items(self._completes, messages, timeout_ms)

    async def fail(
        self,
        task: ClaimedTask | TaskHandle,
        error: str,
        *,
        retryable: bool = True,
        retry_after_ms: int | None = None,
        error_class: ErrorClass | None = None,
        charges: Mapping[str, int] | None = None,
        fault: bool = False,
        timeout_ms: int | None = None,
    ) -> ItemResult:
        """Report a failed attempt. If it is not `retryable`, the task is dead at once. An
        `error_class` says so too, and more; `retryable` is not looked at then. `retry_after_ms`
        overrides the backoff. `charges` are as for `complete`. `fault` says that the service which
        the limits of the task protect has failed or is overloaded: their circuit breakers count it.
        The `state` of the result tells what became of the task."""
        number: Any = int(error_class or 0)
        message = pb.FailItem(
            task_id=task.task_id,
            fencing_token=task.fencing_token,
            error=error,
            retryable=retryable,
            retry_after_ms=retry_after_ms,
            error_class=number,
            charges=charges,
            fault=fault,
        )
        return checked(await self._ask_item(self._fails, message, timeout_ms))

    async def release(
        self,
        task: ClaimedTask | TaskHandle,
        *,
        delay_ms: int = 0,
        reason: str = "",
        rejected_by: str = "",
        timeout_ms: int | None = None,
    ) -> ItemResult:
        """Give the task back without counting the attempt. The `reason` is for people; `explain`
        shows it until the task is claimed again. `rejected_by` parks a task whose payload does not
        fit: it is a fingerprint of the worker's code, and the task waits for other code."""
        message = pb.ReleaseItem(
            task_id=task.task_id,
            fencing_token=task.fencing_token,
            delay_ms=delay_ms,
            reason=reason,
            rejected_by=rejected_by,
        )
        return checked(await self._ask_item(self._releases, message, timeout_ms))

    async def _close(self) -> None:
        batchers: list[Batcher[Any, Any]] = [
            self._heartbeats,
            self._completes,
            self._fails,
            self._releases,
        ]
        await asyncio.gather(*(batcher.close() for batcher in batchers))

    async def _ask_item(
        self, batcher: Batcher[Any, ItemResult], message: Any, timeout_ms: int | None
    ) -> ItemResult:
        deadline = self._core.deadline(timeout_ms)
        return (await batcher.ask((message,), size_of(message), deadline))[0]

    async def _ask_items(
        self, batcher: Batcher[Any, ItemResult], messages: Sequence[Any], timeout_ms: int | None
    ) -> list[ItemResult]:
        deadline = self._core.deadline(timeout_ms)
        done: list[ItemResult] = []
        for group, size_bytes in groups(messages):
            done += await batcher.ask(group, size_bytes, deadline)
        return done

    async def _give_back(self, tasks: Sequence[ClaimedTask]) -> None:
        messages = [
            pb.ReleaseItem(task_id=task.task_id, fencing_token=task.fencing_token) for task in tasks
        ]
        try:
            await self._ask_items(self._releases, messages, None)
        except CoordError:
            return  # then their leases run out

    async def _send_heartbeat(
        self, items: Sequence[pb.HeartbeatItem], deadline: Deadline
    ) -> Sequence[ItemResult]:
        def build(header: common_pb2.RequestHeader) -> pb.HeartbeatRequest:
            return pb.HeartbeatRequest(header=header, items=items)

        return item_results(await self._write(HEARTBEAT, build, deadline))

    async def _send_complete(
        self, items: Sequence[pb.CompleteItem], deadline: Deadline
    ) -> Sequence[ItemResult]:
        def build(header: common_pb2.RequestHeader) -> pb.CompleteRequest:
            return pb.CompleteRequest(header=header, items=items)

        return item_results(await self._write(COMPLETE, build, deadline))

    async def _send_fail(
        self, items: Sequence[pb.FailItem], deadline: Deadline
    ) -> Sequence[ItemResult]:
        def build(header: common_pb2.RequestHeader) -> pb.FailRequest:
            return pb.FailRequest(header=header, items=items)

        return item_results(await self._write(FAIL, build, deadline))

    async def _send_release(
        self, items: Sequence[pb.ReleaseItem], deadline: Deadline
    ) -> Sequence[ItemResult]:
        def build(header: common_pb2.RequestHeader) -> pb.ReleaseRequest:
            return pb.ReleaseRequest(header=header, items=items)

        return item_results(await self._write(RELEASE, build, deadline))
