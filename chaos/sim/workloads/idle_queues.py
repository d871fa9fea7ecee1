"""Queues that are used once, in the profile `idle-queues`.

A client sets the shortest retention period, pauses a queue, and then submits one task to each of
more queues than the cluster keeps. The tasks time out, so sweeps run while the faults strike.

Checked: the paused queue and the most recently used ones stay, and all others are dropped."""

from __future__ import annotations

from collections import deque
from random import Random
from typing import Any, Final

from chaos.sim.invariants import Violation
from chaos.sim.nodes.service import Outcome, item_of
from chaos.sim.workloads.watches import WatchedStage
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.node.codec.cluster import ClusterKind
from coord.node.codec.row import Kind
from coord.node.codec.tasks.commands import TaskKind
from coord.pb import cluster_pb2, task_pb2
from coord.pb.task_spec_pb2 import TaskSpec

_PAUSED: Final = "once-paused"
_SURPLUS: Final = 30  # queues in each of the requests that follow the first
_ROUNDS: Final = 4
_REPEAT_S: Final = 0.3


class QueueUsers:
    """The client of these queues in one run."""

    def __init__(self, stage: WatchedStage) -> None:
        self._stage = stage
        self._rng = Random(f"idle-queues/{stage.plan.seed}")
        self._target = stage.plan.node_ids[0]
        numbers = list(range(LIMITS.max_idle_queues + _ROUNDS * _SURPLUS))
        self._rng.shuffle(numbers)
        self._names = [f"once-{number}" for number in numbers]  # in the order of their use
        starts = [0, *range(LIMITS.max_idle_queues, len(numbers), _SURPLUS)]
        retention = cluster_pb2.SetIdleQueueRetentionRequest(retention_ms=1_000)
        self._requests: deque[tuple[Kind, Any]] = deque()
        self._requests.append((ClusterKind.SET_IDLE_QUEUE_RETENTION, retention))
        self._requests.append(
            (TaskKind.PAUSE_QUEUE, task_pb2.PauseQueueRequest(queue=_PAUSED, paused=True))
        )
        for start, end in zip(starts, [*starts[1:], len(numbers)], strict=True):
            tasks = [
                TaskSpec(queue=name, type=name, total_timeout_ms=1, retention_ms=1)
                for name in self._names[start:end]
            ]
            self._requests.append((TaskKind.SUBMIT_TASKS, task_pb2.SubmitRequest(tasks=tasks)))
        stage.clock.after(0.1, self._send)

    def _send(self) -> None:
        """Repeat the first request until it is acknowledged."""
        if not self._requests:
            return
        first = kind, request = self._requests[0]
        item = item_of(kind, request.SerializeToString())

        def answered(outcome: Outcome) -> None:
            if outcome.kind != "ok":
                self._target = outcome.reply or self._rng.choice(self._stage.plan.all_ids)
            elif not isinstance(outcome.reply, Rejected):
                self._stage.promises.written_at = self._stage.clock.now
                if self._requests and self._requests[0] is first:
                    self._requests.popleft()

        self._stage.ask(self._target, lambda service, done: service.write(item, done), answered)
        self._stage.clock.after(_REPEAT_S, self._send)

    def check(self) -> None:
        """Check the queues in the final state."""
        if self._requests:
            raise Violation("the queues that are used once were not all created")
        left = {name for _, name in self._stage.invariants.machine.state.queues if "once-" in name}
        if _PAUSED not in left:
            raise Violation("a paused queue was dropped")
        wanted = {_PAUSED, *self._names[-LIMITS.max_idle_queues :]}
        if left != wanted:
            raise Violation(
                f"{len(left - wanted)} idle queues were not dropped, and {len(wanted - left)} of "
                "the most recently used ones were"
            )
