"""The promises to clients: the client history of a run, and its judge.

Checked: registers are linearizable. Every acknowledged task exists at the end, once, with its
payload, and every acknowledged completion with its result. A lease (of a task, or of a session on
its locks) does not pass to another client before its time is over on the fastest clock. The tokens
of a task or lock rise in real time. `chaos.sim.workloads.journals` judges steps and effects, and
`chaos.sim.workloads.workflows` workflows.
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from hashlib import sha256
from typing import Any

from chaos.checkers.grants import check_elections, check_semaphores
from chaos.checkers.linearizable import Bounds, check
from chaos.checkers.models import MODELS
from chaos.checkers.result import CheckBounds
from chaos.histories.history import NEMESIS, EventType, HistoryEvent, operations
from chaos.sim.invariants import Violation
from chaos.sim.plan import MAX_RATE
from chaos.sim.workloads.children import Families
from chaos.sim.workloads.journals import Deeds
from chaos.sim.workloads.large import LargeValues
from chaos.sim.workloads.order import check_order
from chaos.sim.workloads.resumes import was_resumed
from chaos.sim.workloads.rules import Credentials
from chaos.sim.workloads.waits import Signals
from chaos.sim.workloads.workflows import Flows
from coord.core.base.values import same_content
from coord.core.state import State
from coord.core.tasks.accounting import is_compact
from coord.core.tasks.labels import SCHEDULE_LABEL
from coord.core.tasks.mail import served_mailbox
from coord.core.tasks.records import Task
from coord.core.tasks.states import TaskState

REGISTER = ("read", "write", "cas")
MAX_STATES = 300_000


@dataclass(slots=True)
class _Grant:
    token: int
    client: int
    told_at: float
    safe_until: float  # no other client can get it earlier


class Promises:
    """The history of one run. Times are in seconds."""

    def __init__(self, *, resumes: bool = False) -> None:
        self.events: list[HistoryEvent] = []
        self.submitted: dict[str, bytes] = {}
        self.completed: dict[str, bytes] = {}
        self.written_at = 0.0  # time of the last acknowledged write
        self.deeds = Deeds()
        self.signals = Signals()
        self.flows = Flows()
        self.families = Families()
        self.large = LargeValues()
        self.credentials = Credentials()
        self._grants: dict[tuple[str, str], _Grant] = {}
        self._resumes = resumes
        self._early: list[tuple[str, range, Violation]] = []  # only a resume excuses these grants

    def record(
        self,
        now_s: float,
        process: int | str,
        kind: EventType,
        f: str,
        key: str | None = None,
        value: Any = None,
    ) -> None:
        """Add a line to the history."""
        time_ns = round(now_s * 1_000_000_000)
        self.events.append(HistoryEvent(len(self.events), process, kind, f, key, value, time_ns))

    def fault(self, now_s: float, name: str, value: Any = None) -> None:
        """Record a fault of the cluster."""
        self.record(now_s, NEMESIS, "info", name, None, value)

    def granted(
        self,
        what: tuple[str, str],
        client: int,
        token: int,
        asked_at: float,
        told_at: float,
        lease_ms: int,
    ) -> None:
        """Check a grant that a client was told of."""
        known = self._grants.get(what)
        safe_until = asked_at + lease_ms / 1000 / MAX_RATE
        if known is not None and known.token != token:
            if token > known.token and told_at < known.safe_until:
                violation = Violation(
                    f"{what} went to client {client} at {told_at:.3f}; client {known.client} had "
                    f"it until {known.safe_until:.3f} at the least"
                )
                if not self._resumes or what[0] != "task":
                    raise violation
                self._early.append((what[1], range(known.token, token), violation))
            if token < known.token and asked_at > known.told_at:
                raise Violation(f"the tokens of {what} fall from {known.token} to {token}")
            if token < known.token:
                return
        elif known is not None:
            safe_until = max(safe_until, known.safe_until)
        self._grants[what] = _Grant(token, client, told_at, safe_until)

    def renewed(self, what: tuple[str, str], token: int, asked_at: float, lease_ms: int) -> None:
        """Extend the lease of a holder that was told of its renewal."""
        known = self._grants.get(what)
        if known is not None and known.token == token:
            known.safe_until = max(known.safe_until, asked_at + lease_ms / 1000 / MAX_RATE)

    def giving_up(self, what: tuple[str, str], token: int) -> None:
        """Note that the holder is about to release what it holds, as far as it knows."""
        known = self._grants.get(what)
        if known is not None and known.token == token:
            known.safe_until = 0.0

    def check_state(self, state: State) -> None:
        """Check that the final state has everything that was acknowledged."""
        tasks = {task.task_id: task for task in state.tasks.values()}
        for task_id, payload in self.submitted.items():
            task = tasks.get(task_id)
            if task is None or task.type != payload.decode().rstrip():
                raise Violation(f"the acknowledged task {task_id} was lost")
            if not same_content(task.payload, payload) and not is_compact(state.task_tables, task):
                raise Violation(f"the payload of the acknowledged task {task_id} was lost")
        for task_id, result in self.completed.items():
            task = tasks[task_id]
            if task.state is not TaskState.COMPLETED or not same_content(task.result, result):
                raise Violation(f"the acknowledged completion of {task_id} was lost")
        for task_id, revisions, violation in self._early:
            if not was_resumed(state, tasks[task_id], revisions):
                raise violation
        self.deeds.check_state(state)
        self.signals.check_state(state)
        check_order(state)
        self.flows.check_state(state)
        self.families.check_state(state)
        self.large.check_state(state)
        types = [task.type for task in tasks.values() if _is_first_of_its_type(task)]
        if len(set(types)) != len(types):
            twice = next(one for one in types if types.count(one) > 1)
            raise Violation(f"the task {twice!r} was submitted twice")

    def check_history(self) -> None:
        """Check that registers are linearizable, and that semaphores and elections hold."""
        for name, checker in (("semaphore", check_semaphores), ("election", check_elections)):
            result = checker([event for event in self.events if event.key == name], CheckBounds())
            if result.valid is False:
                raise Violation(result.anomalies[0])
        calls = list(operations(event for event in self.events if event.f in REGISTER))
        verdict = check(calls, MODELS["cas-register"], Bounds(60.0, MAX_STATES), clock=lambda: 0.0)
        for key in verdict.keys:
            if key.valid is False:
                raise Violation(f"the register {key.key} is not linearizable")

    def lines(self) -> list[str]:
        """Return the history as JSON lines."""
        return [event.to_json() for event in self.events]


def _is_first_of_its_type(task: Task) -> bool:
    """Return whether no other task has the type of this one, unless it was submitted twice. The
    tasks of a gang share a type, and so do those of workflows, schedules and mailbox agents."""
    if task.flow is not None or served_mailbox(task) or SCHEDULE_LABEL in dict(task.labels):
        return False
    demands = None if task.needs is None else task.needs.demands
    return demands is None or demands.gang in {0, task.serial}


def history_digest(lines: list[str]) -> str:
    """Return the SHA-256 of a history's bytes."""
    return sha256("\n".join(lines).encode()).hexdigest()


def combined_digest(digests: list[str]) -> str:
    """Return one digest for many histories, in order."""
    return sha256(json.dumps(digests).encode()).hexdigest()
