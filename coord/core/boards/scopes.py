"""How a request names a board, and the rights that this takes.

A named board has rules of its own. The board of a workflow belongs to the workflow: its tasks and
those of its child workflows use it under their leases. Other callers need the right to read the
workflow, or to signal it."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from coord.core.base.access import SOME_NAME, Need, Span, Thing, Verb, only
from coord.core.base.bounds import invalid, validate_name
from coord.core.base.refusal import Rejected
from coord.core.boards.state import BoardTables, board_tables
from coord.core.boards.store import Scope
from coord.core.state import State
from coord.core.tasks.records import serial_of
from coord.core.workflows.errors import workflow_not_found
from coord.core.workflows.operations.common import span_of_workflow
from coord.core.workflows.state.tables import find_workflow


def validate_scope(board: str, workflow_id: str) -> Rejected | None:
    """Return why these do not identify a board, or None."""
    if bool(board) == bool(workflow_id):
        return invalid("board", "set either board or workflow_id")
    return validate_name("board", board) if board else validate_name("workflow_id", workflow_id)


def find_scope(
    tables: BoardTables, namespace: str, board: str, workflow_id: str
) -> Rejected | Scope:
    """Return the scope of a board, which need not have keys."""
    if board:
        return (namespace, 0, board)
    workflow = find_workflow(tables.flows, namespace, workflow_id)
    return workflow_not_found(workflow_id) if workflow is None else (namespace, workflow.serial, "")


def _named(state: State, namespace: str, request: Any) -> Iterable[Span]:
    return (only(request.board),) if request.board else ()


def _as_holder(state: State, namespace: str, request: Any) -> Iterable[Span]:
    """The queue of the task is checked with its lease."""
    return (SOME_NAME,) if request.task_id else ()


def _foreign_workflow(state: State, namespace: str, request: Any) -> Iterable[Span]:
    if not request.workflow_id:
        return ()
    flows, task = board_tables(state).flows, state.tasks.get(serial_of(request.task_id))
    serial = 0 if task is None or task.flow is None else task.flow.workflow
    wanted = find_workflow(flows, namespace, request.workflow_id)
    while (own := flows.workflows.get(serial)) is not None:
        if own is wanted:
            return ()
        serial = own.parent[0]
    return (span_of_workflow(state, namespace, request.workflow_id),)


def scope_subject(request: Any) -> str:
    """Return the board of a request, for the audit log."""
    subject: str = request.board or request.workflow_id
    return subject


# For requests with `board`, `workflow_id` and `task_id`. One that names a task must hold its lease.
READS: Final[tuple[Need, ...]] = (
    Need(Verb.WORK, Thing.QUEUE, _as_holder),
    Need(Verb.READ, Thing.BOARD, _named),
    Need(Verb.READ, Thing.WORKFLOW, _foreign_workflow),
)
WRITES: Final[tuple[Need, ...]] = (
    Need(Verb.WORK, Thing.QUEUE, _as_holder),
    Need(Verb.WRITE, Thing.BOARD, _named),
    Need(Verb.START, Thing.WORKFLOW, _foreign_workflow),
)
