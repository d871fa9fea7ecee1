"""Definitions as nested plain tuples, for snapshots and digests. The order of the fields is stored,
so new ones go to the end."""

from __future__ import annotations

from dataclasses import fields
from typing import Any, Final

from coord.core.base.request import labels_in_row, labels_of
from coord.core.base.table import GivenRow, Row
from coord.core.scheduling.needs import decode_needs, encode_needs
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.definitions import (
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

_TASK, _APPROVAL, _WAIT, _CHILD = range(4)
_SPEC_FIELDS: Final = tuple([one.name for one in fields(TaskSpec) if one.init])
_LEVEL_6_FIELDS: Final = _SPEC_FIELDS.index("size") + 1  # later ones are stored only if one is set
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
    return tuple(row if any(row[_LEVEL_6_FIELDS:]) else row[:_LEVEL_6_FIELDS])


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
    over = MapOver(*row)
    return over._replace(lists=tuple([MapList(*one) for one in over.lists]))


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


def node_in_row(row: GivenRow) -> Node:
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


def definition_row(one: Definition) -> Row:
    """Return a definition as a row."""
    nodes = tuple([node_row(node) for node in one.nodes])
    row = (one.name, nodes, one.deadline_ms, tuple(one.guards), one.output, one.input_schema)
    if one.keys is not None:
        return (*row, _cleanup_row(one.cleanup), (_arguments_row(one.keys.computed), *one.keys[1:]))
    return row if one.cleanup == NO_CLEANUP else (*row, _cleanup_row(one.cleanup))


def definition_in_row(row: GivenRow) -> Definition:
    """Return the definition in a row."""
    name, nodes, deadline_ms, guards, *others = row
    if others[2:]:
        others[2] = _cleanup_in(others[2])
    if others[3:] and others[3] is not None:
        others[3] = Keys(_arguments_in(others[3][0]), *others[3][1:])
    return Definition(
        name, tuple([node_in_row(node) for node in nodes]), deadline_ms, Guards(*guards), *others
    )
