"""Operations on claimed tasks. Concurrent calls of the same kind are batched."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Protocol

from coord.client.context import ClientContext
from coord.client.durations import Duration, to_ms
from coord.client.journal_types import JournalEntry
from coord.client.name_lists import name_list
from coord.client.tasks.batching import Batcher
from coord.client.tasks.cleanup import is_unanswered
from coord.client.tasks.convert import checked, groups, item_results, journal_entry, size_of
from coord.client.tasks.methods import COMPLETE, FAIL, HEARTBEAT, RELEASE
from coord.client.transport.channel import ClientMethod, Rep, Req
from coord.client.transport.errors import CoordError
from coord.client.transport.retry import Deadline
from coord.client.types import ClaimedTask, ErrorClass, HeartbeatItem, ItemResult, TaskHandle
from coord.common.error_text import fitting_text
from coord.pb import common_pb2, wait_pb2
from coord.pb import task_pb2 as pb
from coord.pb.workflow_pb2 import Commit

SUSPEND = ClientMethod("/coord.v1.Waits/Suspend", wait_pb2.SuspendRequest, wait_pb2.SuspendResponse)


class Write(Protocol):
    """A function that makes a deduplicated write; see `Writer.write`."""

    async def __call__(
        self,
        method: ClientMethod[Req, Rep],
        build: Callable[[common_pb2.RequestHeader], Req],
        deadline: Deadline,
    ) -> Rep: ...


class HeldTasks:
    """Renew, complete, fail and release claimed tasks. Every method accepts `timeout_ms`, which
    defaults to the client's. Failures raise CoordError, which indicates whether the operation may
    have taken effect."""

    def __init__(self, core: ClientContext, write: Write) -> None:
        self._core = core
        self._write = write
        self._heartbeats: Batcher[pb.HeartbeatItem, ItemResult] = Batcher(self._send_heartbeat)
        self._completes: Batcher[pb.CompleteItem, ItemResult] = Batcher(self._send_complete)
        self._fails: Batcher[pb.FailItem, ItemResult] = Batcher(self._send_fail)
        self._releases: Batcher[pb.ReleaseItem, ItemResult] = Batcher(self._send_release)

    async def heartbeat(
        self, items: Sequence[HeartbeatItem], *, timeout_ms: Duration | None = None
    ) -> list[ItemResult]:
        """Renew leases, store checkpoints and report progress. Returns one result per item, in
        order, and raises only if the whole request fails."""
        messages = [
            pb.HeartbeatItem(
                task_id=item.task_id,
                fencing_token=item.fencing_token,
                checkpoint=item.checkpoint,
                progress_permille=item.progress_permille,
                stop_error=item.stop_error,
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
        timeout_ms: Duration | None = None,
    ) -> ItemResult:
        """Complete a task and commit its result. Raises StaleFencingTokenError if the caller no
        longer holds the lease.

        `charges` maps limit names to what the attempt spent. Without it, each budget is charged the
        cost declared at submission. `commit` carries what a workflow task passes on to other nodes;
        if it is rejected, the caller still holds the task.
        """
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
        wait_ms: Duration | None = None,
        keep_concurrency: bool = False,
        journal_length: int | None = None,
        timeout_ms: Duration | None = None,
    ) -> JournalEntry | None:
        """Suspend a task until one of `signals` arrives or `wait_ms` elapses. `agentnode` calls
        this for `ctx.wait` and `ctx.sleep`.

        If the wait identified by `key` has ended, returns the journal entry with its outcome.
        Otherwise returns None: the task is suspended, the caller no longer holds it, and the next
        worker to claim it repeats the call. A `wait_ms` of None waits indefinitely, and 0 only
        polls. With `keep_concurrency`, the task keeps its concurrency key while it is suspended.

        To wait for several things, pass an empty key and the `journal_length` that the handler has
        seen. Any signal or the timeout then resumes the task, and nothing is recorded. If the
        journal has grown, the call returns its last entry instead.
        """

        def build(header: common_pb2.RequestHeader) -> wait_pb2.SuspendRequest:
            return wait_pb2.SuspendRequest(
                header=header,
                task_id=task.task_id,
                fencing_token=task.fencing_token,
                key=key,
                signals=name_list("signals", signals),
                timeout_ms=to_ms(wait_ms),
                keep_concurrency=keep_concurrency,
                journal_length=journal_length,
            )

        reply = await self._core.write(SUSPEND, build, timeout_ms)
        return journal_entry(reply.ended) if reply.HasField("ended") else None

    async def complete_many(
        self,
        items: Sequence[tuple[ClaimedTask | TaskHandle, bytes]],
        *,
        timeout_ms: Duration | None = None,
    ) -> list[ItemResult]:
        """Complete several tasks. Returns one result per item, in order, and raises only if the
        whole request fails."""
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
        retry_after_ms: Duration | None = None,
        error_class: ErrorClass | None = None,
        charges: Mapping[str, int] | None = None,
        fault: bool = False,
        timeout_ms: Duration | None = None,
    ) -> ItemResult:
        """Report a failed attempt. The `state` of the result shows what happened to the task.

        With `retryable=False`, the task is dead immediately. `error_class` classifies the failure
        more precisely and overrides `retryable`. `retry_after_ms` overrides the backoff. Set
        `fault` if the service protected by the task's limits failed or is overloaded, so that their
        circuit breakers count it. `charges` works as in `complete`. An `error` of more than 16 KiB
        is shortened.
        """
        number: Any = int(error_class or 0)
        message = pb.FailItem(
            task_id=task.task_id,
            fencing_token=task.fencing_token,
            error=fitting_text(error),
            retryable=retryable,
            retry_after_ms=to_ms(retry_after_ms),
            error_class=number,
            charges=charges,
            fault=fault,
        )
        return checked(await self._ask_item(self._fails, message, timeout_ms))

    async def release(
        self,
        task: ClaimedTask | TaskHandle,
        *,
        delay_ms: Duration = 0,
        reason: str = "",
        rejected_by: str = "",
        restart: pb.Restart | None = None,
        timeout_ms: Duration | None = None,
    ) -> ItemResult:
        """Return a task to its queue without counting the attempt. `explain` shows `reason` until
        the task is claimed again.

        To park a task whose payload the worker cannot accept, set `rejected_by` to a fingerprint of
        the worker's code. The task then waits for a worker with different code. `restart` empties
        the task's journal and gives its handler a new input, as in `ctx.restart`.

        If the call is cancelled or the cluster cannot be reached, the client repeats a release
        without `restart` in the background, until it has an answer or the session ends.
        """
        message = pb.ReleaseItem(
            task_id=task.task_id,
            fencing_token=task.fencing_token,
            delay_ms=to_ms(delay_ms),
            reason=reason,
            rejected_by=rejected_by,
            restart=restart,
        )
        cleanup = self._core.task_cleanup
        earlier = cleanup.release_in_progress((task.task_id, task.fencing_token))
        try:
            outcome = await self._ask_item(self._releases, message, timeout_ms)
        except (CoordError, asyncio.CancelledError) as error:
            if restart is None and (not isinstance(error, CoordError) or is_unanswered(error)):
                cleanup.release(message)
            raise
        if outcome.error is not None and earlier is not None:
            # This call is the caller's own retry, and the one in the background may have won.
            await asyncio.wait({earlier}, timeout=self._core.timeout_or_default(timeout_ms) / 1_000)
            if earlier.done() and not earlier.cancelled():
                outcome = earlier.result() or outcome
        return checked(outcome)

    async def _close(self) -> None:
        batchers: list[Batcher[Any, Any]] = [
            self._heartbeats,
            self._completes,
            self._fails,
            self._releases,
        ]
        await asyncio.gather(*(batcher.close() for batcher in batchers))

    async def _ask_item(
        self, batcher: Batcher[Any, ItemResult], message: Any, timeout_ms: Duration | None
    ) -> ItemResult:
        deadline = self._core.deadline(timeout_ms)
        return (await batcher.ask((message,), size_of(message), deadline))[0]

    async def _ask_items(
        self,
        batcher: Batcher[Any, ItemResult],
        messages: Sequence[Any],
        timeout_ms: Duration | None,
    ) -> list[ItemResult]:
        deadline = self._core.deadline(timeout_ms)
        done: list[ItemResult] = []
        for group, size_bytes in groups(messages):
            done += await batcher.ask(group, size_bytes, deadline)
        return done

    async def _give_back(self, tasks: Sequence[ClaimedTask]) -> None:
        """Release tasks that no caller has received. If that fails, continue in the background."""
        messages = [
            pb.ReleaseItem(task_id=task.task_id, fencing_token=task.fencing_token) for task in tasks
        ]
        try:
            await self._ask_items(self._releases, messages, None)
        except CoordError:
            self._core.task_cleanup.release_tasks(tasks)
        except asyncio.CancelledError:
            self._core.task_cleanup.release_tasks(tasks)
            raise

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
