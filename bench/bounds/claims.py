"""The processor time of claims in the state machine, without a cluster."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from bench.bounds.measure import RefusedError
from bench.bounds.world import HOUR_MS, World
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.node.codec.row import Kind
from coord.node.codec.scheduling import SchedulingKind
from coord.node.codec.tasks.commands import TaskKind
from coord.pb import scheduling_pb2, task_pb2

QUEUE = "q"


@dataclass(frozen=True, slots=True)
class TimedClaim:
    """The ids and fencing tokens of claimed tasks, and the processor time for decoding and applying
    their claim."""

    tasks: Sequence[tuple[str, int]]
    took_ms: float


class Claims:
    """A state machine at the newest feature level with one queue. Tasks are given by their needs. A
    session of 0 is that of a client that offers nothing."""

    def __init__(self) -> None:
        self._world = World(0)

    def set_limit(self, name: str, slots: int) -> None:
        self._do(SchedulingKind.SET_LIMIT, scheduling_pb2.SetLimitRequest(name=name, slots=slots))

    def worker(self, **offer: Any) -> int:
        """Return the session of a new worker that offers this."""
        session_id = self._world.open_session()
        request = scheduling_pb2.SetWorkerRequest(**offer)
        self._do(SchedulingKind.SET_WORKER, request, session_id)
        return session_id

    def submit(self, needs: Sequence[scheduling_pb2.Needs]) -> None:
        for at in range(0, len(needs), LIMITS.max_batch_items):
            some = needs[at : at + LIMITS.max_batch_items]
            tasks = [task_pb2.TaskSpec(queue=QUEUE, payload=b"p" * 100, needs=one) for one in some]
            self._do(TaskKind.SUBMIT_TASKS, task_pb2.SubmitRequest(tasks=tasks))

    def claim(self, max_tasks: int = 1, session_id: int = 0) -> TimedClaim:
        request = task_pb2.ClaimRequest(queues=[QUEUE], max_tasks=max_tasks, lease_ttl_ms=HOUR_MS)
        reply, took_ms = self._do(TaskKind.CLAIM_TASKS, request, session_id)
        return TimedClaim([(task_id, token) for task_id, token, *_ in reply.tasks], took_ms)

    def complete(self, tasks: Sequence[tuple[str, int]], session_id: int = 0) -> None:
        items = [task_pb2.CompleteItem(task_id=one, fencing_token=token) for one, token in tasks]
        self._do(TaskKind.COMPLETE_TASKS, task_pb2.CompleteRequest(items=items), session_id)

    def _do(self, kind: Kind, message: Any, session_id: int = 0) -> tuple[Any, float]:
        measured = self._world.run(kind, message, session_id)
        if isinstance(measured.reply, Rejected):
            raise RefusedError(f"{kind.name}: {measured.reply.reason.name}")
        return measured.reply, measured.total_ms
