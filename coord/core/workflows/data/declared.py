"""The declared options of nodes that name their task's type, as those of workflow files do.

A node's task has no payload, so its arguments are found as its worker would assemble them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from coord.core.base.access import Thing, Verb
from coord.core.base.authors import current_rights
from coord.core.base.context import Context
from coord.core.base.json_values import LARGE
from coord.core.base.refusal import Rejected, denied
from coord.core.base.values import Value
from coord.core.tasks.computed import DELAY
from coord.core.tasks.declared.arguments import arguments_in, parse_payload, read_options
from coord.core.tasks.declared.options import (
    declared_limits,
    expected_version,
    merged,
    missing_option,
    open_options,
)
from coord.core.tasks.declared.records import TaskType
from coord.core.tasks.records import is_cleanup_unit, number_of_unit
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.tables import TaskTables
from coord.core.workflows.data.inputs import Input, input_of, input_of_unit, result_to_undo
from coord.core.workflows.data.json_text import Reader
from coord.core.workflows.data.reading import are_at_hand, too_much_to_read
from coord.core.workflows.data.results import single_result
from coord.core.workflows.definitions.model import Argument, ArgumentKind, Node
from coord.core.workflows.errors import bad_option
from coord.core.workflows.state.holding import values_in
from coord.core.workflows.state.records import FlowNode, Parts, Stored, Workflow
from coord.core.workflows.state.tables import FlowTables, version_of

_WHOLE: Final = ""  # in place of a parameter's name: a payload with all arguments
_LIST: Final = b"[]"  # no option comes from a list of results or items

Unit = tuple[int, FlowNode, int]
"""The place of a node, its record, and the number of a task as in `FlowPlace.unit`."""

_Source = tuple[Value | Parts | None, str]  # JSON and a path in it; None if there is no value


def read_by_declaration(
    level: int, tables: FlowTables, workflow: Workflow, spec: Any, unit: Unit
) -> list[Value]:
    """Return the values that `declared_task` looks inside. `spec` is any work of a node."""
    declared = declaration_of(tables, workflow, spec)
    return (
        [] if declared is None else _values(_sources(level, tables, workflow, spec, declared, unit))
    )


def declared_task(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    spec: TaskSpec | Rejected,
    unit: Unit | None,
) -> TaskSpec | Rejected:
    """Return a node's task with its declared options. An exit handler has no `unit`, and gets only
    the fixed ones."""
    declared = declaration_of(tables, workflow, spec)
    if declared is None or isinstance(spec, Rejected):
        return spec
    stored = tables.stored(workflow)
    is_added = unit is not None and unit[0] >= len(stored.definition.nodes)  # by a worker
    if not is_added and (refused := check_author(ctx, stored, declared.limits)):
        return refused
    if unit and (option := missing_option(ctx, tables.tasks, declared, spec, workflow.serial)):
        return bad_option(option, declared.name, "code")
    texts = {one.option: "" for one in open_options(declared, spec)}
    if texts and unit is not None:
        sources = _sources(ctx.level, tables, workflow, spec, declared, unit)
        if not are_at_hand(ctx, _values(sources)):
            return too_much_to_read()
        reader = Reader(ctx)
        given = {name: reader.value(*source) for name, source in sources.items()}
        is_large = LARGE in given.values()
        if _WHOLE in given:
            whole = given[_WHOLE] if sources[_WHOLE][0] else parse_payload(b"")
            given = dict(arguments_in(declared.binding.parameters, whole))
        texts = {} if is_large else read_options(declared.binding, given)
        for one in open_options(declared, spec):
            if one.option not in texts:
                problem = "delay" if one.option == DELAY else "key"
                return bad_option(one.option, one.dotted, "large" if is_large else problem)
    found = merged(tables.tasks, (workflow.name[0], spec.queue), spec, declared, texts)
    if isinstance(found, TaskSpec):  # its workflow decides these
        found.retention_ms, found.not_before_unix_ms = spec.retention_ms, spec.not_before_unix_ms
    return found


def check_author(ctx: Context, stored: Stored, limits: Iterable[str]) -> Rejected | None:
    """Refuse declared limits that a definition's author may not use. A definition outlives its
    author, because it runs for the users who start it."""
    author = current_rights(ctx, stored.author)
    if author is not None:
        for name in limits:
            if not author.may(Verb.USE, Thing.LIMIT, (stored.namespace, name)):
                return denied(author.user, Verb.USE, Thing.LIMIT, stored.namespace)
    return None


def declaration_of(tables: FlowTables, workflow: Workflow, spec: Any) -> TaskType | None:
    """Return the declaration that adds options to the work of a node, if any does."""
    if not tables.tasks.declared.size or not isinstance(spec, TaskSpec) or spec.payload_form:
        return None
    queue = (workflow.name[0], spec.queue)
    version = expected_version(tables.tasks, queue, spec, version_of(tables, workflow), {})
    found = tables.tasks.declared.find(queue, spec.type, version)
    return found if found is not None and found.has_options else None


def limits_declared_for(
    tables: TaskTables, namespace: str, nodes: Iterable[Node], handlers: Iterable[TaskSpec] = ()
) -> set[str]:
    """Return the limits that declarations add to these nodes, to check their author's rights."""
    work: list[Any] = [*handlers, *[one for node in nodes for one in (node.does, node.compensate)]]
    specs = [one for one in work if isinstance(one, TaskSpec)]
    return {name for spec in specs for name in declared_limits(tables, namespace, spec)}


def _values(sources: dict[str, _Source]) -> list[Value]:
    return [value for data, _ in sources.values() for value in values_in(data)]


def _sources(
    level: int,
    tables: FlowTables,
    workflow: Workflow,
    spec: TaskSpec,
    declared: TaskType,
    unit: Unit,
) -> dict[str, _Source]:
    """Return where the arguments are that options come from, by parameter."""
    wanted = {one.path[0].names[0] for one in open_options(declared, spec)}
    if not wanted:
        return {}
    given = _input(level, tables, workflow, unit)
    if not (given.arguments or given.before or given.items or given.is_value):
        return {_WHOLE: (given.parts or given.payload, "")}
    parameters = declared.binding.parameters
    names, required = [one.name for one in parameters], {p.name for p in parameters if p.required}
    found: dict[str, _Source] = {}
    for named, (data, path) in _parts(tables, workflow, given):
        name = named or (names.pop(0) if names else _WHOLE)
        if name in wanted and (data is not None or name in required):
            found[name] = (b"", "") if data is None else (data, path)
    return found


def _input(level: int, tables: FlowTables, workflow: Workflow, unit: Unit) -> Input:
    place, node, number = unit
    if is_cleanup_unit(number):
        result = result_to_undo(tables, workflow, place, node, number_of_unit(number))
        return Input(result or b"", is_value=True)
    if tables.graph(workflow).nodes[place].map is None:
        return input_of(tables, workflow, place, node, level)
    return input_of_unit(tables, workflow, place, number, lambda _: b"null")


def _parts(tables: FlowTables, workflow: Workflow, given: Input) -> list[tuple[str, _Source]]:
    """Return the arguments in order, with the names of their parameters if they have any."""
    item = _LIST if given.items else given.payload or None
    results = {
        place: _LIST if is_list else single_result(tables, workflow, place) if count else None
        for place, count, is_list in given.before
    }
    if not given.arguments:
        return [("", (one, "")) for one in list(results.values()) or [item]]

    def source_of(one: Argument) -> _Source:
        if one.in_list:
            return _LIST, ""
        if one.kind == ArgumentKind.NODE:
            return results.get(tables.graph(workflow).places[one.of]), one.field
        if one.kind == ArgumentKind.INPUT:
            return given.parts or given.of_workflow, one.of
        return item if one.kind == ArgumentKind.ITEM else one.value, ""

    # The members of a list are one argument.
    distinct = {one.name if one.in_list else at: one for at, one in enumerate(given.arguments)}
    return [(one.name, source_of(one)) for one in distinct.values()]
