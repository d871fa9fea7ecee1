"""The data model of workflow definitions.

A definition is immutable. Each node is listed after the nodes that it names, so there is no
cycle."""

from __future__ import annotations

from enum import IntEnum
from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.values import Value
from coord.core.tasks.spec import TaskSpec

FactValue = str | int | float | bool


class EdgeKind(IntEnum):
    """The ends of a node for which an edge holds. Numbers are those of coord.v1.EdgeKind."""

    SUCCESS = 0
    FAILURE = 1
    DONE = 2
    SKIPPED = 3


class Comparison(IntEnum):
    """Numbers are those of coord.v1.Comparison."""

    EQUAL = 0
    NOT_EQUAL = 1
    LESS = 2
    LESS_OR_EQUAL = 3
    GREATER = 4
    GREATER_OR_EQUAL = 5
    PRESENT = 6


class OnTimeout(IntEnum):
    """The fate of a node that has waited too long. Numbers are those of coord.v1.OnTimeout."""

    FAIL = 0
    APPROVE = 1
    REJECT = 2
    GO_ON = 3


class Edge(NamedTuple):
    """`on`: an `EdgeKind`."""

    node: str
    on: int = 0


class Combine(IntEnum):
    """What a condition is. The numbers are stored."""

    FACT = 0
    ALL = 1
    ANY = 2
    NOT = 3


class Condition(NamedTuple):
    """A comparison of a fact of a node with a value or, with other `kind`s (a `Combine`), a
    combination of the conditions in `of`."""

    kind: int
    of: tuple[Condition, ...] = ()
    node: str = ""
    name: str = ""
    comparison: int = 0
    value: FactValue = 0


class Approval(NamedTuple):
    """Waits for people: see coord.v1.ApprovalNode. `quorum` 0: one."""

    roles: tuple[str, ...] = ()
    quorum: int = 0
    timeout_ms: int = 0
    on_timeout: int = 0
    answer_schema: bytes = b""
    starter_may_decide: bool = False
    question: str = ""


class Wait(NamedTuple):
    """Waits for signals, or for a time: see coord.v1.WaitNode."""

    signals: tuple[str, ...] = ()
    all: bool = False
    timeout_ms: int = 0
    on_timeout: int = 0


class Child(NamedTuple):
    """Another workflow: see coord.v1.ChildNode. `limits` are sorted by name."""

    digest: str
    abandon: bool = False
    limits: tuple[tuple[str, int], ...] = ()


class ArgumentKind(IntEnum):
    """What an argument is. The numbers are stored."""

    NODE = 0  # the result of `of`
    INPUT = 1  # the field `of` of the workflow's input; "": all of it
    VALUE = 2
    ITEM = 3  # of a map; `of` is the index of its list in decimal, or empty for the first
    FACT = 4  # the fact `field` of the node `of`


class Argument(NamedTuple):
    """A part of the input of a node, for the parameter `name`; "": for the next one. `field`: only
    this field of the JSON object that is the result of a node; "": all of it. `in_list`: see
    coord.v1.Argument."""

    kind: int
    name: str = ""
    of: str = ""
    value: Value = b""
    in_list: bool = False
    field: str = ""


class ListKind(IntEnum):
    """Where a list of a map comes from: see coord.v1.MapList. The numbers are stored."""

    ITEMS = 0
    RESULT = 1
    INPUT = 2
    VALUE = 3
    FLATTENED = 4


class MapList(NamedTuple):
    """A list that a map works on. `of`: its node, if it has one. `field`: its path in the result of
    that node, or in the input of the workflow."""

    kind: int
    of: str = ""
    field: str = ""
    value: Value = b""


class MapOver(NamedTuple):
    """Does a node once for each item that the node `over` has committed or, if that has a list of
    results, for each of these. Zero is the default. `finish_all`: see coord.v1.MapSpec."""

    over: str
    window: int = 0
    tolerate_permille: int = 0
    batch: int = 0
    finish_all: bool = False
    lists: tuple[MapList, ...] = ()  # in place of `over`


def lists_of(over: MapOver) -> tuple[MapList, ...]:
    """Return the lists of a map, in either of its two forms."""
    return over.lists or (MapList(int(ListKind.ITEMS), over.over),)


class Loop(NamedTuple):
    until: Condition
    max_iterations: int


Work = TaskSpec | Approval | Wait | Child


class Node(NamedTuple):
    """`join`: so many edges of `after` must hold; 0: all. `args` None: the input is what `input`
    says or, if that is empty, what comes before."""

    name: str
    does: Work
    after: tuple[Edge, ...] = ()
    join: int = 0
    when: Condition | None = None
    args: Value | None = None
    map: MapOver | None = None
    loop: Loop | None = None
    compensate: TaskSpec | None = None
    input: tuple[Argument, ...] = ()
    computed: tuple[Argument, ...] = ()  # see `coord.core.workflows.data.computed`


class Keys(NamedTuple):
    """The keys of a whole workflow: see coord.v1.WorkflowKeys. `strategy`: a `Strategy`."""

    computed: tuple[Argument, ...]
    limit: int = 0
    strategy: int = 0


class Guards(NamedTuple):
    """Zero is the default."""

    max_tasks: int = 0
    max_depth: int = 0
    max_repeats: int = 0


class Cleanup(NamedTuple):
    """What happens when a workflow ends: see coord.v1.WorkflowDefinition."""

    on_failure: TaskSpec | None = None
    on_exit: TaskSpec | None = None
    keep_children: bool = False

    def handlers(self) -> list[TaskSpec]:
        """Return the handlers that are set."""
        return [spec for spec in (self.on_failure, self.on_exit) if spec is not None]


NO_CLEANUP: Final = Cleanup()


class Definition(NamedTuple):
    """`output`: the node whose result is that of the workflow; empty: the only one that nothing
    comes after."""

    name: str
    nodes: tuple[Node, ...]
    deadline_ms: int = 0
    guards: Guards = Guards()
    output: str = ""
    input_schema: bytes = b""
    cleanup: Cleanup = NO_CLEANUP
    keys: Keys | None = None


def digests_of(nodes: tuple[Node, ...]) -> set[str]:
    """Return the digests of the workflows that nodes start."""
    return {node.does.digest for node in nodes if isinstance(node.does, Child)}


NODE_ARGUMENTS: Final = frozenset({ArgumentKind.NODE, ArgumentKind.FACT})


def facts_in(condition: Condition) -> list[Condition]:
    """Return all comparisons in a condition."""
    if condition.kind == Combine.FACT:
        return [condition]
    return [fact for one in condition.of for fact in facts_in(one)]


def queues_of(nodes: tuple[Node, ...]) -> set[str]:
    """Return the queues that nodes use."""
    specs = [spec for node in nodes for spec in (node.does, node.compensate)]
    return {spec.queue for spec in specs if isinstance(spec, TaskSpec)}


# `Node.computed` can set this option, and those in `coord.core.tasks.computed`.
SLEEP: Final = "sleep_ms"
UNDO: Final = "compensate."
"""The prefix of the options of a node's compensation."""


def options_of(computed: tuple[Argument, ...], *, undo: bool) -> tuple[Argument, ...]:
    """Return the options of a node's own work, or those of its compensation."""
    found = [one for one in computed if one.name.startswith(UNDO) == undo]
    return tuple([one._replace(name=one.name.removeprefix(UNDO)) for one in found])


def values_in_node(node: Node) -> list[Value]:
    """Return the arguments and the literal lists of a node. Those of a definition are always bytes;
    a node that a task has added holds large ones by reference."""
    found = [one.value for one in node.input]
    if node.map is not None:
        found += [one.value for one in node.map.lists]
    return found if node.args is None else [*found, node.args]
