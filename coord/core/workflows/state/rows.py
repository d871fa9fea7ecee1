"""Records and definitions as nested plain tuples, for snapshots and digests.

The order of the fields is stored, so new fields go at the end."""

from __future__ import annotations

from dataclasses import fields
from typing import Any, Final

from coord.core.base.authors import author_at, with_author
from coord.core.base.names import name_in_row, name_row
from coord.core.base.request import labels_in_row, labels_of
from coord.core.base.table import GivenRow, Row
from coord.core.base.values import Ref, Value
from coord.core.scheduling.needs import decode_needs, encode_needs
from coord.core.tasks.flows import CommittedItem
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.definitions.model import (
    NO_CLEANUP,
    Approval,
    Argument,
    Child,
    Cleanup,
    Condition,
    Definition,
    Edge,
    Guards,
    Keys,
    Loop,
    MapList,
    MapOver,
    Node,
    Wait,
    Work,
)
from coord.core.workflows.state.records import (
    Added,
    Event,
    FlowNode,
    HandlerRun,
    Items,
    Job,
    JobKind,
    Lists,
    NodeKey,
    NodeState,
    Part,
    Parts,
    Signal,
    Stored,
    Turn,
    UnitKey,
    WaitKey,
    Workflow,
    WorkflowState,
)

_TASK, _APPROVAL, _WAIT, _CHILD = range(4)
_SPEC_FIELDS: Final = tuple([one.name for one in fields(TaskSpec) if one.init])
_LEVEL_6_FIELDS: Final = _SPEC_FIELDS.index("size") + 1  # later ones are stored only if set
_LEVEL_6_MAP_FIELDS: Final = 4


def spec_row(spec: TaskSpec) -> Row:
    """Return what a task is to do as a row."""
    row = []
    for name in _SPEC_FIELDS:
        value = getattr(spec, name)
        if name == "labels":
            value = labels_of(value)
        elif name == "needs" and value is not None:
            value = encode_needs(value)
        row.append(value)
    while len(row) > _LEVEL_6_FIELDS and not row[-1]:
        row.pop()
    return tuple(row)


def spec_in_row(row: GivenRow) -> TaskSpec:
    """Return what a task is to do. Fields that came later have their defaults."""
    values: dict[str, Any] = dict(zip(_SPEC_FIELDS, row, strict=False))
    values["labels"] = dict(labels_in_row(values["labels"]))
    if values["needs"] is not None:
        values["needs"] = decode_needs(values["needs"])
    return TaskSpec(**values)


def _condition_row(one: Condition) -> Row:
    of = tuple([_condition_row(each) for each in one.of])
    return (int(one.kind), of, *one[2:])  # a digest would tell the name of an enum


def _condition_in(row: GivenRow) -> Condition:
    return Condition(row[0], tuple([_condition_in(each) for each in row[1]]), *row[2:])


def _work_row(work: Work) -> Row:
    if isinstance(work, TaskSpec):
        return (_TASK, spec_row(work))
    if isinstance(work, Approval):
        return (_APPROVAL, tuple(work))
    return (_WAIT if isinstance(work, Wait) else _CHILD, tuple(work))


def _work_in(row: GivenRow) -> Work:
    kind, values = row
    if kind == _TASK:
        return spec_in_row(values)
    if kind == _CHILD:
        digest, abandon, limits = values
        return Child(digest, abandon, tuple([(name, cost) for name, cost in limits]))
    first, *others = values
    names = tuple(first)
    return Approval(names, *others) if kind == _APPROVAL else Wait(names, *others)


def _map_row(over: MapOver) -> Row:
    over = over._replace(lists=tuple([tuple(one) for one in over.lists]))  # type: ignore[misc]
    return tuple(over if any(over[_LEVEL_6_MAP_FIELDS:]) else over[:_LEVEL_6_MAP_FIELDS])


def _cleanup_row(one: Cleanup) -> Row:
    on_failure, on_exit, keep_children = one
    return (on_failure and spec_row(on_failure), on_exit and spec_row(on_exit), keep_children)


def _cleanup_in(row: GivenRow) -> Cleanup:
    on_failure, on_exit, keep = row
    return Cleanup(on_failure and spec_in_row(on_failure), on_exit and spec_in_row(on_exit), keep)


def _map_in(row: GivenRow) -> MapOver:
    values = dict(zip(MapOver._fields, row, strict=False))
    values["lists"] = tuple([MapList(*one) for one in values.get("lists", ())])
    return MapOver(**values)


def node_row(node: Node) -> Row:
    """Return a node as a row."""
    loop = node.loop
    row = (
        node.name,
        _work_row(node.does),
        tuple([tuple(edge) for edge in node.after]),
        node.join,
        node.when and _condition_row(node.when),
        node.args,
        node.map and _map_row(node.map),
        loop and (_condition_row(loop.until), loop.max_iterations),
        node.compensate and spec_row(node.compensate),
        _arguments_row(node.input),
    )
    return (*row, _arguments_row(node.computed)) if node.computed else row


def _arguments_row(arguments: tuple[Argument, ...]) -> Row:
    return tuple([(int(one.kind), *one[1:]) for one in arguments])


def _arguments_in(row: GivenRow) -> tuple[Argument, ...]:
    return tuple([Argument(*one) for one in row])


def _node_in_row(row: GivenRow) -> Node:
    """Return the node in a row."""
    name, does, after, join, when, args, over, loop, compensate, parts = row[:10]
    return Node(
        name,
        _work_in(does),
        tuple([Edge(*edge) for edge in after]),
        join,
        when and _condition_in(when),
        args,
        over and _map_in(over),
        loop and Loop(_condition_in(loop[0]), loop[1]),
        compensate and spec_in_row(compensate),
        _arguments_in(parts),
        _arguments_in(row[10]) if len(row) > 10 else (),
    )


def _definition_row(one: Definition) -> Row:
    """Return a definition as a row."""
    nodes = tuple([node_row(node) for node in one.nodes])
    row = (one.name, nodes, one.deadline_ms, tuple(one.guards), one.output, one.input_schema)
    if one.keys is not None:
        return (*row, _cleanup_row(one.cleanup), (_arguments_row(one.keys.computed), *one.keys[1:]))
    return row if one.cleanup == NO_CLEANUP else (*row, _cleanup_row(one.cleanup))


def _definition_in_row(row: GivenRow) -> Definition:
    """Return the definition in a row."""
    name, nodes, deadline_ms, guards, *others = row
    if others[2:]:
        others[2] = _cleanup_in(others[2])
    if others[3:] and others[3] is not None:
        others[3] = Keys(_arguments_in(others[3][0]), *others[3][1:])
    return Definition(
        name, tuple([_node_in_row(node) for node in nodes]), deadline_ms, Guards(*guards), *others
    )


def _trimmed(row: Row, fewest: int, defaults: Row) -> Row:
    """Leave out defaults at the end of a row, so that small things have small rows."""
    length = len(row)
    while length > fewest and row[length - 1] == defaults[length - 1]:
        length -= 1
    return row[:length]


_WORKFLOW_FEWEST: Final = 10  # fields without a default
_EVENT_FEWEST: Final = 3


def _workflow_row(w: Workflow) -> Row:
    return (
        w.serial,
        name_row(w.name),
        w.digest,
        int(w.state),
        w.input,
        w.attributes,
        w.started_by,
        w.retention_ms,
        w.started_wall_ms,
        w.mod_revision,
        w.deadline_ms,
        w.parent,
        w.depth,
        w.ended,
        w.open,
        w.added,
        w.tasks,
        w.events,
        w.goal,
        w.why,
        w.revoked_ms,
        w.ended_ms,
        w.ended_wall_ms,
        w.signals,
        w.undone,
        w.abandoned,
        w.parts,
        w.limits,
        w.order,
        w.began_at_level_8,
        w.undo_state,
        tuple([tuple(run) for run in w.handlers]),
        w.turn and w.turn[: 7 if w.turn.is_away or w.turn.has_begun else 5],
        w.fairness_key,
        w.version,
        w.stopped,
        w.resumes,
        w.forked_from,
        w.forked_at,
        w.inputs,
        w.requesters,
        w.trace,
        w.retention_given,
        w.lost_inputs,
    )


def encode_workflow(_: int, w: Workflow) -> Row:
    return _trimmed(_workflow_row(w), _WORKFLOW_FEWEST, _NEW_WORKFLOW)


def decode_workflow(row: GivenRow) -> tuple[int, Workflow]:
    values: list[Any] = [*row, *_NEW_WORKFLOW[len(row) :]]
    values[1] = name_in_row(values[1])
    values[3] = WorkflowState(values[3])
    values[5] = tuple([(name, value) for name, value in values[5]])
    values[11] = tuple(values[11])
    values[19] = tuple(values[19])
    values[26] = _parts_in(values[26])
    values[27] = tuple([(name, cost) for name, cost in values[27]])
    values[28] = tuple(values[28])
    values[31] = _handlers_in(values[31])
    values[32] = values[32] and Turn(*values[32])
    values[39] = tuple([(name, value) for name, value in values[39]])
    values[40] = tuple(values[40])
    values[43] = None if values[43] is None else tuple(values[43])
    return row[0], Workflow(*values)


def _handlers_in(rows: GivenRow) -> tuple[HandlerRun, ...]:
    return tuple([HandlerRun(name, state, task, tuple(why)) for name, state, task, why in rows])


def _parts_in(rows: GivenRow) -> Parts:
    return tuple(
        [
            Part(name, value if isinstance(value, bytes | Ref) else _parts_in(value), *others)
            for name, value, *others in rows
        ]
    )


def _node_row(n: FlowNode) -> Row:
    return (
        int(n.state),
        n.held,
        n.missed,
        n.hurt,
        n.mod_revision,
        n.since_ms,
        n.task,
        n.facts,
        n.why,
        n.results,
        n.committed,
        n.due_ms,
        n.iteration,
        n.total,
        n.next,
        n.done,
        n.failed,
        n.live,
        n.children,
        n.tail,
        n.workflow,
        n.before,
        n.decisions,
        n.asks,
        n.goal,
        n.undoing,
        n.grown,
        n.tail_before,
        n.is_list,
        n.call,
        n.redo,
        n.cut,
        n.lost,
        n.lost_results,
        n.lost_data,
        n.request_id,
        n.is_repeated,
        n.cancelled,
    )


def encode_node(at: NodeKey, n: FlowNode) -> Row:
    return (*at, *_trimmed(_node_row(n), 1, _NEW_NODE))


def decode_node(row: GivenRow) -> tuple[NodeKey, FlowNode]:
    values: list[Any] = [*row[2:], *_NEW_NODE[len(row) - 2 :]]
    values[0] = NodeState(values[0])
    values[7] = tuple([(name, value) for name, value in values[7]])
    values[8] = tuple(values[8])
    values[9] = None if values[9] is None else tuple(values[9])
    values[22] = tuple([(user, approved) for user, approved in values[22]])
    return (row[0], row[1]), FlowNode(*values)


_NEW_WORKFLOW: Final = _workflow_row(
    Workflow(0, ("", ""), "", WorkflowState.RUNNING, b"", (), "", 0, 0, 0)
)
_NEW_NODE: Final = _node_row(FlowNode())


def encode_stored(_: tuple[str, str], one: Stored) -> Row:
    row = (
        one.namespace,
        one.digest,
        one.version,
        one.source,
        _definition_row(one.definition),
        one.create_revision,
        one.create_wall_ms,
        one.deleted,
    )
    return with_author(row, one.author)


def decode_stored(row: GivenRow) -> tuple[tuple[str, str], Stored]:
    namespace, digest, version, source, definition, *others = row[:8]
    one = Stored(namespace, digest, version, source, _definition_in_row(definition), *others)
    one.author = author_at(row, 8)
    return (namespace, digest), one


def encode_items(at: NodeKey, items: Items) -> Row:
    """One row holds the items of a node: they never change."""
    return (*at, tuple([tuple(item) for item in items]))


def decode_items(row: GivenRow) -> tuple[NodeKey, Items]:
    return (row[0], row[1]), _items_in(row[2])


def _items_in(rows: GivenRow) -> Items:
    items = [
        CommittedItem(payload, key, tuple([(name, cost) for name, cost in limits]))
        for payload, key, limits in rows
    ]
    return tuple(items)


def encode_lists(key: UnitKey, lists: Lists) -> Row:
    rows = [None if one is None else tuple([tuple(item) for item in one]) for one in lists.items]
    return (*key, lists.at, tuple(rows))


def decode_lists(row: GivenRow) -> tuple[UnitKey, Lists]:
    found = tuple([None if items is None else _items_in(items) for items in row[4]])
    return (row[0], row[1], row[2]), Lists(row[3], found)


def encode_signal(at: tuple[int, int], one: Signal) -> Row:
    return (*at, one.name, one.id, one.value, one.wall_ms, one.taken)


def decode_signal(row: GivenRow) -> tuple[tuple[int, int], Signal]:
    return (row[0], row[1]), Signal(*row[2:])


def encode_event(revision: int, one: Event) -> Row:
    return (revision, *_trimmed(tuple(one), _EVENT_FEWEST, _NEW_EVENT))


def decode_event(row: GivenRow) -> tuple[int, Event]:
    return row[0], Event(*row[1:])


_NEW_EVENT: Final = tuple(Event(0, 0, 0))


def encode_jobs(number: int, jobs: tuple[Job, ...]) -> Row:
    return (number, tuple([tuple(job) for job in jobs]))


def decode_jobs(row: GivenRow) -> tuple[int, tuple[Job, ...]]:
    """The state digest spells a `JobKind` differently from its number, so a node that has loaded
    a job must have the same type as one that has created it."""
    return row[0], tuple([Job(JobKind(kind), *rest) for kind, *rest in row[1]])


def encode_added(at: NodeKey, one: Added) -> Row:
    return (*at, one.parent, node_row(one.node), one.unit)


def decode_added(row: GivenRow) -> tuple[NodeKey, Added]:
    return (row[0], row[1]), Added(row[2], _node_in_row(row[3]), row[4])


def encode_outcome(at: UnitKey, result: Value | None) -> Row:
    """What came of one workflow of a map: None if it did not complete."""
    return (*at, result)


def decode_outcome(row: GivenRow) -> tuple[UnitKey, Value | None]:
    return (row[0], row[1], row[2]), row[3]


def encode_waiting(key: WaitKey, refs: tuple[Ref, ...]) -> Row:
    return (*key, refs)


def decode_waiting(row: GivenRow) -> tuple[WaitKey, tuple[Ref, ...]]:
    return (row[0], row[1], row[2], row[3]), tuple(row[4])
