"""A state machine at the level of scheduling, with workers, limits and a clock."""

from __future__ import annotations

from typing import Any

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Command, Reply, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.scheduling.affinity import DEFAULT_WAIT_MS
from coord.core.scheduling.commands import SetWorker
from coord.core.scheduling.needs import Demands, Needs, Op, Term
from coord.core.sessions.commands import CloseSession, OpenSession, SessionOpened
from coord.core.tasks.commands.claim import Claimed, ClaimTasks
from coord.core.tasks.commands.match import Matched, MatchTasks, WaitingClaim
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.lifecycle.admitting import Submitted
from coord.core.tasks.records import serial_of
from coord.core.tasks.spec import TaskSpec
from tests.support.core_rows import read_rows


def needs(
    where: dict[str, str] | None = None,
    resources: dict[str, int] | None = None,
    limits: dict[str, int] | None = None,
    key: str = "",
    most: int = 1,
    tenant: str = "",
    affinity: str = "",
    wait_ms: int = DEFAULT_WAIT_MS,
) -> Needs:
    """The needs of a task; `where`: labels and the values that they must have."""
    terms = tuple(Term(name, Op.EQUAL, (value,)) for name, value in sorted((where or {}).items()))
    taken = tuple(sorted((resources or {}).items()))
    demands = Demands(terms, taken, tuple(sorted((limits or {}).items())))
    others = (key, most if key else 0, tenant, 0, affinity, wait_ms if affinity else 0)
    return Needs(demands if any(demands) else None, *others)


class SchedulingWorld:
    """Everything happens in queue "q" unless another one is named."""

    def __init__(self, machine: Machine | None = None, now_ms: int = 1_000) -> None:
        self.machine = machine or Machine()
        self.now_ms = now_ms
        self._checked = machine is None  # a copy is asked one question
        self._opened = self._matched = 0
        if machine is None:
            self.apply(RaiseLevel(HIGHEST_LEVEL))

    def apply(self, command: Command, session_id: int = 0) -> Reply:
        """Carry out one command at the present time."""
        request = Request(command, RequestId(session_id, 0, 0) if session_id else None)
        (reply,) = self.machine.apply(Batch(self.now_ms, self.now_ms, [request])).replies
        if self._checked:
            check_state(self.machine.state)
        return reply

    def copy(self) -> SchedulingWorld:
        """The same world, restored from a snapshot."""
        copy = SchedulingWorld(Machine.from_rows(read_rows(self.machine)), self.now_ms)
        copy._matched = self._matched
        return copy

    def worker(
        self,
        queue: str = "q",
        *,
        labels: dict[str, str] | None = None,
        slots: int = 0,
        name: str = "",
        **offer: Any,
    ) -> int:
        """The session of a new worker; it declares an offer if there is one."""
        self._opened += 1
        nonce = f"w{self._opened}"
        who = (nonce.encode(), "worker", name or nonce)
        reply = self.apply(OpenSession(60_000, *who, labels or {}, (queue,), slots))
        assert isinstance(reply, SessionOpened)
        if offer:
            self.apply(SetWorker(labels=labels or {}, **offer), reply.session_id)
        return reply.session_id

    def crowd(self, count: int) -> None:
        """Many workers without any label."""
        opening = [
            OpenSession(60_000, b"c%d" % number, "worker", f"c{number}", queues=("q",))
            for number in range(count)
        ]
        requests = [Request(one, None) for one in opening]
        self.machine.apply(Batch(self.now_ms, self.now_ms, requests))

    def submit(self, wanted: Needs | None = None, **fields: Any) -> str:
        """The id of a new task."""
        spec = TaskSpec(fields.pop("queue", "q"), b"", needs=wanted, **fields)
        reply = self.apply(SubmitTasks([spec]))
        assert isinstance(reply, Submitted), reply
        return reply.tasks[0][0]

    def claim(self, session_id: int, max_tasks: int = 1, queue: str = "q") -> list[str]:
        """The ids of the tasks that a worker is handed."""
        reply = self.apply(ClaimTasks((queue,), max_tasks, 60_000, "w"), session_id)
        assert isinstance(reply, Claimed), reply
        return [task_id for task_id, _, _, _ in reply.tasks]

    def claim_from(self, session_id: int, *queues: str) -> list[str]:
        """The id of the task that a worker of several queues is handed."""
        reply = self.apply(ClaimTasks(queues, 1, 60_000, "w"), session_id)
        assert isinstance(reply, Claimed), reply
        return [task_id for task_id, _, _, _ in reply.tasks]

    def close(self, session_id: int) -> None:
        """The worker leaves."""
        self.apply(CloseSession(session_id))

    def match(
        self, *session_ids: int, free: int | list[int] = 1, queue: str = "q"
    ) -> list[list[str]]:
        """The ids of the tasks that each of these waiting workers is handed. `free`: the slots of
        all or of each."""
        self._matched += 1
        slots = free if isinstance(free, list) else [free] * len(session_ids)
        claims = [
            WaitingClaim(
                RequestId(one, self._matched, self._matched),
                ClaimTasks((queue,), count, 60_000, "w"),
            )
            for one, count in zip(session_ids, slots, strict=True)
            if count
        ]
        reply = self.apply(MatchTasks(queue, tuple(claims)))
        assert isinstance(reply, Matched), reply
        given = []
        for one in reply.replies:
            assert isinstance(one, Claimed), one
            given.append([task_id for task_id, _, _, _ in one.tasks])
        return given

    def gang(self, size: int, wanted: Needs | None = None, **fields: Any) -> list[str]:
        """The ids of the tasks of a new gang."""
        spec = TaskSpec(fields.pop("queue", "q"), b"", needs=wanted, **fields)
        reply = self.apply(SubmitTasks([spec] * size, gang=True))
        assert isinstance(reply, Submitted), reply
        return [task_id for task_id, _, _ in reply.tasks]

    def complete(self, *task_ids: str) -> None:
        """Their workers complete these tasks."""
        tasks = self.machine.state.tasks
        items = [CompleteItem(one, tasks[serial_of(one)].token, b"") for one in task_ids]
        reply = self.apply(CompleteTasks(items))
        assert all(item.rejected is None for item in reply.items), reply
