"""Parents and children among simulated tasks, in the profile `children`.

Workers submit tasks and start workflows on behalf of tasks that they hold, and anybody cancels a
parent. All draws come from a separate stream, and other profiles draw nothing.

Checked: an accepted child is linked to its parent, and a parent that can still run has a signal for
each called child that has ended. `coord.core.children.state` covers retention and cancellation."""

from __future__ import annotations

from random import Random
from typing import Any, Final

from chaos.sim.invariants import Violation
from chaos.sim.plan import SimPlan
from coord.core.children.state import ChildTables
from coord.core.journal.state import Signals
from coord.core.state import State
from coord.core.tasks.family import TASK_SIGNAL, WORKFLOW_SIGNAL
from coord.core.tasks.records import serial_of, task_id_of
from coord.core.tasks.states import TaskState
from coord.core.workflows.state.records import TERMINAL
from coord.pb import task_pb2 as pb

_TURNS: Final = 0.05  # share of the operations of a client that cancel a parent
_CALLED: Final = 0.7  # share of the children
_RECENT: Final = 10  # parents that are cancelled


class Families:
    """The parents of the children that the cluster has accepted, by the serial of the child."""

    def __init__(self) -> None:
        self.parents: dict[int, str] = {}

    def check_state(self, state: State) -> None:
        """Check the links and signals in the final state."""
        tables: ChildTables = state.parts["children"]
        for child, parent_id in self.parents.items():
            link = tables.family.links.get(child)
            if link is None or link.parent != serial_of(parent_id):
                raise Violation(f"the accepted child {child} of {parent_id} lost its parent")
            parent, name = state.tasks[link.parent], _signal_of_end(tables, child)
            if link.called and name and parent.state is not TaskState.COMPLETED:
                journal = tables.flows.journals.journals.get(link.parent)
                unread = ((journal and journal.signals) or Signals()).unread
                if name not in unread and all(
                    j.signal != name for j in tables.family.jobs.values()
                ):
                    raise Violation(f"{parent_id} has missed the end of a child: {name}")


def _signal_of_end(tables: ChildTables, child: int) -> str:
    """Return the signal that reports the end of a child, or "" if it has not ended."""
    workflow = tables.flows.workflows.get(child)
    if workflow is not None:
        return WORKFLOW_SIGNAL + workflow.name[1] if workflow.state in TERMINAL else ""
    return TASK_SIGNAL + task_id_of(child) if tables.tasks.tasks[child].finished else ""


class Parenting:
    """The draws of one client."""

    def __init__(self, plan: SimPlan, number: int, families: Families) -> None:
        self._rng = Random(f"children/{plan.seed}/{number}")
        self._knows = plan.has("children")
        self._families = families

    def name_parent(self, request: Any, held: list[tuple[str, int]]) -> None:
        """Make a held task the parent in a request that can have one. Its lease may have ended."""
        if self._knows and held and hasattr(request, "parent"):
            request.parent.task_id, request.parent.fencing_token = self._rng.choice(held)
            request.parent.called = self._rng.random() < _CALLED

    def accepted(self, request: Any, serials: list[int]) -> None:
        """Note the children that a request has created."""
        if hasattr(request, "parent") and request.HasField("parent"):
            self._families.parents |= dict.fromkeys(serials, request.parent.task_id)

    def acts(self) -> bool:
        """Return whether the next operation of the client cancels a parent."""
        return bool(self._families.parents) and self._rng.random() < _TURNS

    def next_cancellation(self) -> pb.CancelTaskRequest:
        """Return the cancellation of a recent parent."""
        recent = [*self._families.parents.values()][-_RECENT:]
        return pb.CancelTaskRequest(task_id=self._rng.choice(recent))
