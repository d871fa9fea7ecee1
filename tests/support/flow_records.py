"""What the model in `tests.support.flow_model` knows of workflows."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from coord.core.workflows.definitions.model import Definition, Node


@dataclass
class ModelTask:
    """A task that has not ended, or about whose death somebody is to decide."""

    held: bool = False
    asks: bool = False


@dataclass(eq=False)
class ModelNode:
    spec: Node
    parent: str = ""  # the node whose task has added this one
    unit: int = 0  # the number of that task in its map
    state: str = "BLOCKED"
    opened: bool = False
    told: bool = False  # its edges are decided
    goal: str = ""  # how it ends as soon as its tasks have ended
    tasks: dict[int, ModelTask] = field(default_factory=dict)
    facts: dict[str, Any] = field(default_factory=dict)
    items: int = 0  # that it has committed
    tail: str = ""  # the only added node without a successor, whose result replaces its own
    tail_items: int = 0  # that this node has committed
    total: int = 0
    units: list[str] = field(default_factory=list)
    """Of a map: how each task has ended, or "". It GROWS while nodes go on that it has added."""
    stopped: set[int] = field(default_factory=set)  # units that ended after the map had a goal
    missing: set[int] = field(default_factory=set)  # units for which there was no item
    iteration: int = 0
    again: bool = False  # a loop that is to be done once more
    due_ms: int = 0
    signal_ids: set[str] = field(default_factory=set)  # taken from its own workflow's mailbox
    approvals: set[str] = field(default_factory=set)
    committed: int = 0  # its place in the order of commits; 0: none
    child: str = ""
    undo: list[int] = field(default_factory=list)
    undo_failed: bool = False
    completed: list[str] = field(default_factory=list)  # children that may have to be undone
    given: bool = False  # an operator has given its result and its facts
    why: str = ""  # JOIN, LOOP, OPERATOR or ADDER, if that is why it has ended
    ended: int = 0  # its place in the order of ends
    late: bool = False  # it ended after its workflow had begun to stop
    has_result: bool = False  # its latest task has completed
    cut: bool = False  # its task committed nodes too late
    inherited: bool = False  # by a fork

    def failed_units(self) -> int:
        return sum(how in {"DEAD", "CANCELLED"} for how in self.units)


@dataclass
class Flow:
    id: str
    definition: Definition
    nodes: dict[str, ModelNode]
    deadline_ms: int
    parent: tuple[str, str] | None = None
    state: str = "RUNNING"
    goal: str = ""
    revoked_ms: int = 0
    signals: list[tuple[str, str]] = field(default_factory=list)  # (name, id), not taken
    signal_ids: set[str] = field(default_factory=set)
    undoing: list[str] | None = None
    torn: bool = False  # a failure has stopped it while others were still to be told of ends
    handlers: dict[str, ModelNode] = field(default_factory=dict)  # of its latest ending
    undone_for: tuple[str, str] | None = None  # the node that waits for its compensation

    def working(self) -> dict[str, ModelNode]:
        """All that can have tasks."""
        return self.nodes | self.handlers

    def open(self) -> list[str]:
        return [name for name, node in self.nodes.items() if node.state == "OPEN"]
