"""The contexts of task functions that are called where they are, without a cluster.

They work as in a worker, but remember nothing beyond the call, and nobody gives the attempt up.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Final, TypeVar, Unpack, cast

from agentnode.base.durations import Duration
from agentnode.base.held import HeldTask
from agentnode.base.ports import (
    ClaimedTask,
    JournalEntry,
    JournalResult,
    JournalState,
    JournalWrite,
    KvApi,
    NewToken,
)
from agentnode.errors import NotConnectedError
from agentnode.handler.context import AsyncTaskContext, ContextServices, TaskContext
from agentnode.handler.workflow_input import Page
from agentnode.replay.calls.events import Event, SleepOptions, WaitOptions, duration_of, event_of
from agentnode.replay.choosing import rule_set
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.call import wait_of
from coord.client import Client
from coord.client.tasks.emitted import encode
from coord.common import clock
from coord.common.journal_keys import split_key
from coord.pb.workflow_pb2 import WorkflowPart

_T = TypeVar("_T")
_EVER_MS: Final = 366 * 86_400_000


def coroutine_context(
    task_name: str, client: Callable[[], Client], handler: object
) -> AsyncTaskContext:
    """Return a context for a coroutine on the running event loop. `client` returns `ctx.client`."""
    held, services = _held(task_name), local_services(asyncio.get_running_loop(), client)
    return AsyncTaskContext(held, services, _new_run(held, services, handler))


def plain_context(task_name: str, handler: object) -> TaskContext:
    """Return a context for a plain function in any thread."""
    held, services = _held(task_name), local_services(None, _no_client)
    run = _new_run(held, services, handler)
    run.watch_thread()
    return _PlainContext(held, services, run)


def _new_run(held: HeldTask, services: ContextServices, handler: object) -> Run:
    run = Run(held, services, rule_set("", handler))
    run.only_logs_attempt = True  # a direct call has only one
    return run


def _no_client() -> Client:
    raise NotConnectedError(
        "ctx.client needs a worker, but this function was called directly: submit it as a task"
        " (coord.testing.LocalCluster runs tasks in tests)"
    )


class _PlainContext(TaskContext):
    """A context that needs no event loop, because nothing that it asks for takes time."""

    def _on_loop(self, work: Coroutine[Any, Any, _T]) -> _T:
        try:
            work.send(None)
        except StopIteration as end:
            found: _T = end.value
            return found
        raise RuntimeError("a task called without a cluster cannot wait")

    def _wait(self, signals: Sequence[str], returns: Any, options: WaitOptions) -> Event:
        name, duration_ms = wait_of(signals, options.get("key")), duration_of(signals, options)
        return event_of(_timed_out(name.identity, signals, duration_ms), returns)

    def sleep(self, duration_ms: Duration, **options: Unpack[SleepOptions]) -> None:
        duration_of((), {"timeout_ms": duration_ms})

    def _tell(self) -> None:
        return


class _Journal:
    """The journal of one call, which nothing else reads. It keeps only unfinished effects."""

    def __init__(self) -> None:
        self._begun: dict[str, JournalEntry] = {}

    async def write(self, task: ClaimedTask, items: Sequence[JournalWrite]) -> list[JournalResult]:
        return [JournalResult(self._write(task, item), None) for item in items]

    async def read(
        self, task_id: str, *, fencing_token: int, after: int, limit: int, omit_outcomes: bool
    ) -> list[JournalEntry]:
        return []

    def _write(self, task: ClaimedTask, item: JournalWrite) -> JournalEntry | None:
        if item.state is JournalState.EFFECT_BEGUN:
            if item.key in self._begun and not item.repeatable:
                return self._begun[item.key]
            own = task.fencing_token, task.attempt, "", 0
            self._begun[item.key] = JournalEntry(1, item.state, item.key, b"", 0, *own)
        elif item.state is not JournalState.STEP:
            del self._begun[item.key]
        return None


class _Worker:
    """Limits, heartbeats and output for one call. Limits have room for everything, and nobody reads
    the output."""

    async def take(
        self,
        task: ClaimedTask,
        name: str,
        cost: int = 1,
        *,
        use: int,
        wait_ms: int,
        for_request: bool = False,
        itemized: bool = False,
        expected_cost: int = 0,
    ) -> bool:
        return True

    async def give_back(
        self, task: ClaimedTask, name: str, *, use: int, succeeded: bool | None, charge: int | None
    ) -> None:
        return

    async def suspend(
        self,
        task: ClaimedTask,
        key: str,
        signals: Sequence[str],
        *,
        wait_ms: int | None,
        keep_concurrency: bool,
        journal_length: int | None,
    ) -> JournalEntry:
        return _timed_out(key, signals, wait_ms)

    async def results(
        self, workflow_id: str, node: str, *, first: int, limit: int, task: ClaimedTask
    ) -> Page:
        raise RuntimeError("workflows require a cluster")

    async def create_task_token(self, task: ClaimedTask, *, roles: Sequence[str]) -> NewToken:
        """Return an empty token, as clusters do that are not secured."""
        return NewToken("")

    def emit(self, task: ClaimedTask, chunk: Any, *, number: int = 0) -> None:
        encode(chunk)  # for its errors

    def reported(self, held: HeldTask) -> None:
        held.confirm(held.pending())

    async def confirm(self, held: HeldTask) -> bool:
        self.reported(held)
        return True


def _timed_out(key: str, signals: Sequence[str], wait_ms: int | None) -> JournalEntry:
    """End a wait immediately, because no signal can arrive."""
    if signals and wait_ms is None:
        raise RuntimeError(
            f"a task that runs without a cluster cannot receive the signal {' or '.join(signals)!r}"
        )
    return JournalEntry(1, JournalState.TIMED_OUT, split_key(key)[0], b"", 0, 1, 1, "", 0)


def _held(task_name: str) -> HeldTask:
    claim = ClaimedTask(
        task_id="local",
        queue="local",
        type=task_name,
        payload=b"",
        fencing_token=1,
        attempt=1,
        max_attempts=1,
        lease_ttl_ms=_EVER_MS,
        workflow=WorkflowPart(workflow_id="local", node=task_name),
    )
    return HeldTask(claim, lease_start=clock.now_s())


def local_services(loop: Any, client: Callable[[], Client]) -> ContextServices:
    """Return services that need no cluster."""
    worker, unused = _Worker(), cast("KvApi", None)  # it is for tasks that others had before
    return ContextServices(
        auth=worker,
        journal=_Journal(),
        kv=unused,
        limits=worker,
        output=worker,
        waits=worker,
        leases=worker,
        flows=worker,
        loop=loop,
        draining=lambda: False,
        client=client,
    )
