"""Task types, key budgets, hard budgets, priorities and erasures, in the profile `operators`.

Each client changes only its own tasks and its own key of a budget. In the end, each must have the
last acknowledged value, or that of a call whose outcome is unknown."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import Any, Final

from chaos.histories.history import HistoryEvent
from chaos.sim.invariants import Violation
from chaos.sim.workloads.clients import SimClient
from coord.core.state import State
from coord.node.codec.row import Kind
from coord.node.codec.scheduling import SchedulingKind
from coord.node.codec.tasks.commands import TaskKind
from coord.node.codec.tasks.history import HistoryKind
from coord.node.codec.tasks.types import TaskTypeKind
from coord.pb import erasure_pb2, scheduling_pb2, task_pb2, task_type_pb2

_LIMIT: Final = "plan"
_CAP: Final = "cap"  # a hard budget that no task names
_SET: Final = "set"
_ABSENT: Final = "absent"


class OperatorClient(SimClient):
    """A client with its own queue. Each task has a new type, which declares its priority."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._name = f"operator-{self.number}"
        self._step: Callable[[], None] | None = self._set_limit
        self._own: list[tuple[str, int]] = []  # the type and serial of each task

    def _next(self) -> None:
        if self.stopped or not self._session:
            super()._next()
            return
        choices = [self._declare, self._declare, self._set_limit, self._set_budget, self._work]
        choices += [self._set_cap, self._work]
        choices += [self._prioritize, self._prioritize, self._erase] if self._own else []
        step, self._step = self._step, None
        (step or self._rng.choice(choices))()

    def _do(self, kind: Kind, request: Any, then: Callable[[], None] | None = None) -> None:
        def finish(_: Any) -> tuple[bool, Any]:
            self._step = then
            return True, None

        self._log(kind.name.lower(), None, None, kind, request, finish)

    def _set_limit(self) -> None:
        budget = scheduling_pb2.Budget(amount=self._rng.randint(1, 3), period_ms=1_000)
        request = scheduling_pb2.SetLimitRequest(name=_LIMIT, by="user", budget=budget)
        self._do(SchedulingKind.SET_LIMIT, request)

    def _set_cap(self) -> None:
        rng = self._rng
        request = scheduling_pb2.SetLimitRequest(name=_CAP, by=rng.choice(("", "user")))
        request.budget.amount, request.budget.hard = rng.randint(1, 3), rng.random() < 0.9
        if rng.random() < 0.3:
            request.budget.monthly, request.budget.time_zone = True, "Asia/Tokyo"
            request.month_offsets.append(9)
        else:
            request.budget.period_ms = 1_000
        self._do(SchedulingKind.SET_LIMIT, request)

    def _set_budget(self) -> None:
        amount = self._rng.choice((None, 0, 1, 5, 50))
        request = scheduling_pb2.SetKeyBudgetRequest(name=_LIMIT, key=self._name, amount=amount)
        value, kind = _ABSENT if amount is None else amount, SchedulingKind.SET_KEY_BUDGET
        self._log(_SET, self._name, value, kind, request, lambda _: (True, None))

    def _declare(self) -> None:
        name, priority = f"type-{self._new_value()}", self._rng.randint(1, 99)
        declared = task_type_pb2.TaskType(name=name, options=task_pb2.TaskSpec(priority=priority))
        request = task_type_pb2.DeclareTaskTypesRequest(
            queue=self._name, fingerprint=name, types=[declared]
        )
        self._do(TaskTypeKind.DECLARE_TASK_TYPES, request, lambda: self._start(name, priority))

    def _start(self, name: str, priority: int) -> None:
        def finish(reply: Any) -> tuple[bool, Any]:
            self._own.append((name, reply.tasks[0][1]))
            return True, None

        spec = task_pb2.TaskSpec(queue=self._name, type=name, labels={"user": self._name})
        spec.needs.limits[_LIMIT] = 1
        request = task_pb2.SubmitRequest(tasks=[spec])
        self._log(_SET, name, priority, TaskKind.SUBMIT_TASKS, request, finish)

    def _work(self) -> None:
        def finish(reply: Any) -> tuple[bool, Any]:
            if reply.tasks:
                task_id, token = reply.tasks[0][:2]
                self._step = lambda: self._request({"task_id": task_id, "fencing_token": token})
            return True, None

        request = task_pb2.ClaimRequest(queues=[self._name], max_tasks=2, lease_ttl_ms=600)
        self._log("claim", None, None, TaskKind.CLAIM_TASKS, request, finish)

    def _request(self, lease: dict[str, Any]) -> None:
        """Ask the hard budget to admit a model request, and then charge it or release the task."""

        def charge() -> None:
            request = scheduling_pb2.ChargeRequest(**lease)
            request.charges.new[_CAP] = 2
            self._do(
                SchedulingKind.CHARGE, request, give_back if self._rng.random() < 0.5 else None
            )

        def give_back() -> None:
            self._do(
                SchedulingKind.RETURN_LIMIT, scheduling_pb2.ReturnLimitRequest(name=_CAP, **lease)
            )

        def release() -> None:
            items = [task_pb2.ReleaseItem(**lease)]
            self._do(TaskKind.RELEASE_TASKS, task_pb2.ReleaseRequest(items=items))

        def finish(reply: Any) -> tuple[bool, Any]:
            self._step = charge if reply.taken else release
            return True, None

        request = scheduling_pb2.TakeLimitRequest(name=_CAP, cost=3, for_request=True, **lease)
        self._log("admit", None, None, SchedulingKind.TAKE_LIMIT, request, finish)

    def _prioritize(self) -> None:
        (name, serial), priority = self._rng.choice(self._own), self._rng.randint(-99, 99)
        request = task_pb2.SetTaskPriorityRequest(task_id=f"t{serial}", priority=priority)
        self._log(_SET, name, priority, TaskKind.SET_TASK_PRIORITY, request, lambda _: (True, None))

    def _erase(self) -> None:
        (name, serial), kind = self._rng.choice(self._own), HistoryKind.ERASE

        def step(which: str) -> erasure_pb2.EraseRequest:
            return erasure_pb2.EraseRequest(step=which, kind="tasks", keys=[str(serial)])

        def removed(reply: Any) -> tuple[bool, Any]:
            self._step = lambda: self._do(kind, erasure_pb2.EraseRequest(step="wipe"))
            return not reply.pending, None

        def remove() -> None:
            self._log(_SET, name, _ABSENT, kind, step("remove"), removed)

        self._do(kind, step("cancel"), remove)


def check_operators(events: Sequence[HistoryEvent], state: State) -> None:
    """Check the final priority of each task, and the final budget of each key."""
    found: dict[Any, int] = {task.type: task.priority for task in state.tasks.values()}
    overrides = state.task_tables.scheduling.overrides
    found |= {name[2]: overrides[name] for name in overrides}
    acknowledged, possible = {}, defaultdict(list)
    for event in events:
        if (event.f, event.type) == (_SET, "ok"):
            acknowledged[event.key] = event.value
        elif (event.f, event.type) == (_SET, "info"):
            possible[event.key].append(event.value)
    for key, value in acknowledged.items():
        if (final := found.get(key, _ABSENT)) not in (value, *possible[key]):
            raise Violation(f"{key} is {final}, but {value} was acknowledged")
