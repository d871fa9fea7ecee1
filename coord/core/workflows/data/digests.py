"""The digest of what a node's task works on, by which the result cache finds equal tasks.

It covers values, and not the names of the nodes that they come from, so different workflows share
results. The core cannot look inside a large value, so a field of one stands for all of it."""

from __future__ import annotations

from typing import Any, Final

from coord.common.journal_keys import RESTART_KEY
from coord.core.base.context import Context
from coord.core.base.levels import READERS_FAIL_LEVEL
from coord.core.base.values import Ref, Value, key_of
from coord.core.tasks.boards import BOARD_CALL
from coord.core.tasks.records import Task, is_cleanup_unit
from coord.core.tasks.spec import PayloadForm
from coord.core.workflows.data.inputs import MAX_INPUT_RESULTS, Before, Input, input_of_task
from coord.core.workflows.data.json_text import value_at
from coord.core.workflows.data.lost_inputs import check_task_input
from coord.core.workflows.data.lost_results import lost_list
from coord.core.workflows.data.results import items_wanted, results_of
from coord.core.workflows.definitions.model import Argument, ArgumentKind
from coord.core.workflows.state.records import Parts, Workflow
from coord.core.workflows.state.tables import FlowTables

_VALUES_A_STEP: Final = 20  # of `Context.steps_left`


def digest_of_input(ctx: Context, tables: FlowTables, task: Task) -> bytes:
    """Return the digest for a task that was just created, or b"" if it cannot use the cache: it
    compensates, handles the end of its workflow, takes too many results, or has lost one."""
    assert task.flow is not None
    serial, place, unit = task.flow
    if is_cleanup_unit(unit):
        return b""
    workflow = tables.workflows[serial]
    if ctx.level >= READERS_FAIL_LEVEL and (
        lost_list(tables, workflow, place, unit) or check_task_input(tables, task)
    ):  # an early task gets its `cache_ms` long after it was created
        return b""
    graph, found = tables.graph(workflow), Input()
    if task.options.payload_form != PayloadForm.NONE:
        found = input_of_task(tables, task, ctx.level, _stand_in)
    count = sum([one.in_all for one in found.before]) + len(found.items)
    if count > MAX_INPUT_RESULTS:
        return b""
    ctx.steps_left -= (count + len(found.arguments)) // _VALUES_A_STEP
    given = {graph.nodes[one.place].name: _results(tables, workflow, one) for one in found.before}
    arguments: list[Any]
    if found.arguments:
        arguments = [
            (one.name, one.in_list, _argument(one, found, given)) for one in found.arguments
        ]
    else:
        own = found.parts or found.items or found.payload
        arguments = [found.is_value, *[_digest(one) for one in (own, *given.values())]]
    # What a task commits with its result depends on its place.
    role = (graph.nodes[place].map is not None, items_wanted(tables, workflow, place))
    return b"n" + key_of(ascii((role, arguments)).encode())


def may_have_used_board(tables: FlowTables, task: Task) -> bool:
    """Return whether the journal of a task has a call of a board, or may have had one before a
    restart emptied it."""
    journal = tables.journals.journals.get(task.serial)
    if journal is None:
        return False
    return bool([key for key in journal.steps if key == RESTART_KEY or key.startswith(BOARD_CALL)])


def _stand_in(value: Value) -> bytes:
    """A `Read` that returns equal bytes exactly for equal values."""
    return b"<%b>" % _key(value).hex().encode()


def _key(value: Value) -> bytes:
    return value.key if isinstance(value, Ref) else key_of(value)


def _results(tables: FlowTables, workflow: Workflow, before: Before) -> Any:
    """Return the only result of a node, or a tuple of its results with their indexes."""
    found = results_of(tables, workflow, before.place, 0, before.in_all) if before.in_all else []
    if before.is_list:
        return tuple(found)
    return found[0][1] if found else None


def _argument(one: Argument, found: Input, given: dict[str, Any]) -> Any:
    if one.kind == ArgumentKind.NODE:
        return _field(given[one.of], one.field)
    if one.kind == ArgumentKind.INPUT:
        return _field(found.parts or found.of_workflow, one.of)
    if one.kind == ArgumentKind.ITEM:
        return _digest(found.items or found.payload)
    return _digest(one.value)


def _field(whole: Value | Parts | None, path: str) -> Any:
    part = value_at(whole, path) if path and isinstance(whole, bytes) else None
    if part is not None:
        return _digest(part)
    return (path, _digest(whole)) if path else _digest(whole)


def _digest(value: Any) -> Any:
    """Replace the values in nested tuples by their hashes."""
    if isinstance(value, tuple):
        return [_digest(one) for one in value]
    return _key(value) if isinstance(value, bytes | Ref) else value
