"""The contexts of task functions that are called where they are, without a cluster.

They work as in a worker, but remember nothing beyond the call, and nobody gives the attempt up.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Final, TypeVar, cast

from agentnode.context import AsyncTaskContext, ContextServices, TaskContext
from agentnode.errors import NotConnectedError
from agentnode.flow_input import Page
from agentnode.held import HeldTask
from agentnode.ports import ClaimedTask, JournalEntry, JournalState, KvApi, NewToken
from coord import clock
from coord.client import Client
from coord.client.tasks.emitted import encode
from coord.pb.workflow_pb2 import WorkflowPart

_T = TypeVar("_T")
_EVER_MS: Final = 366 * 86_400_000


def coroutine_context(task_name: str, client: Callable[[], Client]) -> AsyncTaskContext:
    """Return a context for a coroutine on the running event loop. `client` returns `ctx.client`."""
    return AsyncTaskContext(_held(task_name), _services(asyncio.get_running_loop(), client))


def plain_context(task_name: str) -> TaskContext:
    """Return a context for a plain function in any thread."""
    return _PlainContext(_held(task_name), _services(None, _no_client))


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
        raise RuntimeError("a call without a cluster cannot wait")

    def _tell(self) -> None:
        return


class _Effects:
    """The effects of one call, as a journal that nobody else reads. Steps need none."""

    def __init__(self) -> None:
        self._entries: dict[str, JournalEntry] = {}

    async def record(self, task: ClaimedTask, key: str, outcome: bytes) -> None:
        return

    async def begin(self, task: ClaimedTask, key: str, *, repeatable: bool) -> JournalEntry | None:
        known = self._entries.get(key)
        if known is not None and not (repeatable and known.state is JournalState.EFFECT_BEGUN):
            return known
        self._write(task, key, JournalState.EFFECT_BEGUN)
        return None

    async def end(self, task: ClaimedTask, key: str, outcome: bytes) -> None:
        self._write(task, key, JournalState.EFFECT_DONE, outcome)

    async def withdraw(self, task: ClaimedTask, key: str) -> None:
        del self._entries[key]

    async def read(
        self, task_id: str, *, fencing_token: int, after: int, limit: int
    ) -> list[JournalEntry]:
        return []

    def _write(self, task: ClaimedTask, key: str, state: JournalState, data: bytes = b"") -> None:
        number, own = len(self._entries) + 1, (task.fencing_token, task.attempt, "", 0)
        self._entries[key] = JournalEntry(number, state, key, data, len(data), *own)


class _Worker:
    """Limits, heartbeats and output for one call. Limits have room for everything, and nobody reads
    the output."""

    async def take(
        self, task: ClaimedTask, name: str, cost: int = 1, *, use: int, wait_ms: int
    ) -> bool:
        return True

    async def give_back(
        self, task: ClaimedTask, name: str, *, use: int, succeeded: bool | None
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
    ) -> JournalEntry:
        """End a wait at once, because nobody can send a signal."""
        if signals and wait_ms is None:
            raise RuntimeError(
                f"nobody can send {' or '.join(signals)!r} to a task that runs without a cluster"
            )
        return JournalEntry(1, JournalState.TIMED_OUT, key, b"", 0, 1, 1, "", 0)

    async def results(
        self, workflow_id: str, node: str, *, first: int, limit: int, task: ClaimedTask
    ) -> Page:
        raise RuntimeError("there is no workflow without a cluster")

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


def _services(loop: Any, client: Callable[[], Client]) -> ContextServices:
    worker, unused = _Worker(), cast("KvApi", None)  # it is for tasks that others had before
    return ContextServices(
        auth=worker,
        journal=_Effects(),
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
