"""The limits of workflows: requests of any size, and what the state may hold."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Reason, Rejected
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Command, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.machine import Machine
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks
from coord.core.tasks.flows import Commit, CommittedItem, CommittedSignal
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.definitions.model import (
    Approval,
    Combine,
    Condition,
    Definition,
    Edge,
    MapOver,
    Node,
    Wait,
)
from coord.core.workflows.operations.control import SignalWorkflow
from coord.core.workflows.operations.definitions import PutDefinition
from coord.core.workflows.operations.start import StartWorkflow
from coord.core.workflows.queries.views import history
from coord.core.workflows.state.tables import flow_tables

SMALL = 3
Ask = Callable[[int], Command]

_TASK = TaskSpec("q", b"")
_FIRST = Node("a", _TASK)
_FACT = Condition(Combine.FACT, (), "a", "n")


def _put(*nodes: Node, source: bytes = b"", name: str = "w") -> PutDefinition:
    return PutDefinition(Definition(name, nodes), source, name.encode().hex().rjust(64, "0"))


def _commit(**parts: Any) -> CompleteTasks:
    return CompleteTasks([CompleteItem("t1", 1, b"", commit=Commit(**parts))])


def _edges(count: int) -> PutDefinition:
    """A first node, and others with so many edges to it together."""
    each = LIMITS.max_workflow_edges // 40
    nodes = [_FIRST]
    while count > 0:
        nodes.append(Node(f"b{count}", _TASK, (Edge("a"),) * min(each, count)))
        count -= each
    return _put(*nodes)


def _asks(condition: Condition) -> PutDefinition:
    return _put(_FIRST, Node("b", _TASK, (Edge("a"),), when=condition))


def _deep(depth: int) -> PutDefinition:
    condition = _FACT
    for _ in range(depth - 1):
        condition = Condition(Combine.NOT, (condition,))
    return _asks(condition)


def _facts(count: int) -> Any:
    return tuple((f"f{n:04}", n) for n in range(count))


WORKFLOW_REQUESTS: dict[str, tuple[Ask, ...]] = {
    "max_definition_bytes": (lambda n: _put(_FIRST, source=b"s" * n),),
    "max_workflow_nodes": (lambda n: _put(*(Node(f"n{k}", _TASK) for k in range(n))),),
    "max_workflow_edges": (_edges,),
    "max_conditions": (lambda n: _asks(Condition(Combine.ALL, (_FACT,) * n)),),
    "max_condition_depth": (_deep,),
    "max_facts": (
        lambda n: _commit(facts=_facts(n)),
        lambda n: StartWorkflow("w", "w", b"", _facts(n)),
    ),
    "max_fact_bytes": (lambda n: _commit(facts=(("f", "v" * n),)),),
    "max_map_items": (lambda n: _commit(items=(CommittedItem(b""),) * n),),
    "max_commit_bytes": (lambda n: _commit(items=(CommittedItem(b"i" * n),)),),
    "max_added_nodes": (lambda n: _commit(children=tuple(Node(f"n{k}", _TASK) for k in range(n))),),
    "max_commit_signals": (lambda n: _commit(signals=(CommittedSignal("s", b"", "i"),) * n),),
    "max_commit_releases": (lambda n: _commit(releases=tuple((f"l{k}", 1) for k in range(n))),),
    "max_decisions": (lambda n: _put(Node("a", Approval(quorum=n))),),
}


class Flow:
    """A machine with one limit scaled down, and a definition of one wait."""

    def __init__(self, name: str, limit: int = SMALL) -> None:
        self.machine = Machine(limits=replace(LIMITS, **{name: limit}))
        self.do(RaiseLevel(HIGHEST_LEVEL), OpenSession(60_000, b"n"))
        self.do(_put(Node("a", Wait(("go",)))))

    def do(self, *commands: Command) -> list[Any]:
        own = RequestId(1, 0, 0)
        requests = [
            Request(command, own if isinstance(command, ClaimTasks) else None)
            for command in commands
        ]
        return self.machine.apply(Batch(1, 1, requests)).replies

    def fits(self, make: Callable[[int], Command], count: int) -> None:
        """So many can be made, and not one more."""
        replies = self.do(*[make(number) for number in range(count + 1)])
        assert not any(isinstance(reply, Rejected) for reply in replies[:-1])
        assert replies[-1].reason is Reason.LIMIT_EXCEEDED


def definitions() -> None:
    Flow("max_definitions").fits(lambda n: _put(_FIRST, name=f"w{n}"), SMALL - 1)


def workflows() -> None:
    Flow("max_workflows").fits(lambda n: StartWorkflow(f"w{n}", "w", b""), SMALL)


def signals() -> None:
    flow = Flow("max_workflow_signals")
    flow.do(StartWorkflow("w", "w", b""))
    flow.fits(lambda n: SignalWorkflow("w", "other", b"", f"{n}"), SMALL)


def events() -> None:
    """The beginning stays, and so does the end."""
    flow = Flow("max_workflow_events", 10)
    flow.do(StartWorkflow("w", "w", b""))
    flow.do(*[SignalWorkflow("w", "other", b"", f"{n}") for n in range(12)])
    found = history(flow.machine.state, "w")
    assert not isinstance(found, Rejected)
    assert [event.number for event in found[0]] == [1, *range(6, 15)]


def steps() -> None:
    """What is too much for one entry goes on in the next ones."""
    flow = Flow("max_workflow_steps")
    work = Node("b", _TASK, (Edge("a"),), map=MapOver("a"))
    flow.do(_put(_FIRST, work, name="m"), StartWorkflow("w", "m", b""))
    (claimed,) = flow.do(ClaimTasks(("q",), 1, 5_000))
    ((task_id, token, _, _),) = claimed.tasks
    items = Commit(items=(CommittedItem(b""),) * 8)
    flow.do(CompleteTasks([CompleteItem(task_id, token, b"", commit=items)]))
    made = []
    while flow.machine.has_chores:
        made.append(len(flow.machine.state.tasks) - 1)
        flow.machine.apply(Batch(1, 1, []))
    assert made == sorted(made)
    assert made[0] < SMALL
    assert len(flow.machine.state.tasks) == 9
    assert not flow_tables(flow.machine.state).left


WORKFLOW_STATES: dict[str, Callable[[], None]] = {
    "max_definitions": definitions,
    "max_workflows": workflows,
    "max_workflow_signals": signals,
    "max_workflow_events": events,
    "max_workflow_steps": steps,
}
