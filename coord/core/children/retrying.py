"""The command with which a parent's worker asks about a child that has failed.

`coord.core.tasks.lifecycle.descendants` describes how this spreads a retry through a tree. The
caller needs only the parent's lease, because whoever retried the parent has asked for its work."""

from __future__ import annotations

from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access
from coord.core.base.bounds import validate_name
from coord.core.base.context import Context
from coord.core.base.refusal import Rejected
from coord.core.children.state import ChildTables
from coord.core.domain import CommandSpec
from coord.core.state import State
from coord.core.tasks.attempts.leases import ItemOutcome, held_under, settle_task
from coord.core.tasks.commands.shared import HOLDS, ITEM_US, task_id_in, validate_lease
from coord.core.tasks.family import FamilyJob, JobKind
from coord.core.tasks.lifecycle.descendants import is_retry_due
from coord.core.tasks.lifecycle.readmitting import check_readmission, readmit
from coord.core.tasks.records import serial_of
from coord.core.tasks.states import CANCELLED, DEAD
from coord.core.workflows.evaluation.engine import follow
from coord.core.workflows.evaluation.rerun import kept_child, kept_task, reopen
from coord.core.workflows.operations.common import settle_workflow
from coord.core.workflows.operations.redrive import plan_resume, whole_graph_cost
from coord.core.workflows.state.records import TERMINAL, WorkflowState
from coord.core.workflows.state.tables import find_workflow


@dataclass(slots=True)
class RetryChild:
    """See coord.v1.RetryChildRequest."""

    task_id: str
    fencing_token: int
    child_id: str
    handled: bool = False
    cancelled: bool = False


class ChildRetried(NamedTuple):
    """See coord.v1.RetryChildResponse."""

    retried: bool
    revision: int


class _Named(NamedTuple):
    id: str


def _validate(command: RetryChild, level: int) -> Rejected | None:
    return validate_lease(command.task_id, command.fencing_token) or validate_name(
        "child_id", command.child_id
    )


def _cost(state: State, namespace: str, command: RetryChild) -> int:
    if serial_of(command.child_id):
        return 3 * ITEM_US
    return whole_graph_cost(state, namespace, _Named(command.child_id))


def _settle(ctx: Context, tables: ChildTables, command: RetryChild) -> None:
    settle_task(ctx, tables.tasks, serial_of(command.task_id))
    settle_task(ctx, tables.tasks, serial_of(command.child_id))
    settle_workflow(ctx, tables.flows, _Named(command.child_id))


def _retry(ctx: Context, tables: ChildTables, command: RetryChild) -> Rejected | ChildRetried:
    held = held_under(ctx, tables.tasks, command.task_id, command.fencing_token)
    if isinstance(held, ItemOutcome):
        assert held.rejected is not None
        return held.rejected
    workflow = find_workflow(tables.flows, ctx.namespace, command.child_id)
    serial = serial_of(command.child_id) or (0 if workflow is None else workflow.serial)
    link = tables.family.links.get(serial)
    if link is None or link.parent != held[0].serial or not (link.called and link.kept):
        return ChildRetried(False, ctx.revision)
    retried = (_resume if link.is_workflow else _requeue)(ctx, tables, serial, command)
    if isinstance(retried, Rejected):
        return retried
    if retried and link.parent in tables.family.controls.orphans.rows:
        tables.family.push(FamilyJob(int(JobKind.PAUSE_CALLED), link.parent, "", serial, serial))
    if not link.observed:
        tables.family.links.edit(serial).observed = True
    return ChildRetried(retried, ctx.revision)


def _requeue(
    ctx: Context, tables: ChildTables, serial: int, command: RetryChild
) -> Rejected | bool:
    tasks, task = tables.tasks, kept_task(tables.flows, serial)
    if task is None or task.state not in {DEAD, CANCELLED}:
        return task is not None
    is_wanted = not command.handled and (task.state is DEAD or command.cancelled)
    if not is_wanted or not is_retry_due(tasks, serial, task.mod_revision):
        return False
    if refused := check_readmission(tasks, task, ctx.level):
        return refused
    task = tasks.tasks.edit(serial)
    readmit(ctx, tasks, task)
    return not task.finished


def _resume(ctx: Context, tables: ChildTables, serial: int, command: RetryChild) -> Rejected | bool:
    flows, workflow = tables.flows, kept_child(tables.flows, serial)
    if workflow is None or workflow.state is WorkflowState.COMPLETED:
        return False  # a completed one may have failed its parent by having no result
    if workflow.state not in TERMINAL:
        return True
    is_wanted = workflow.goal != WorkflowState.CANCELLED or command.cancelled
    if command.handled or not is_wanted or not is_retry_due(tables.tasks, serial, workflow.stopped):
        return False
    plan = plan_resume(flows, workflow, ctx.level, cancelled=True)
    if isinstance(plan, Rejected):
        return plan
    reason = f"its parent {command.task_id} was retried"
    reopen(ctx, flows, flows.workflows.edit(serial), reason=reason)
    follow(ctx, flows)
    return True


RETRY_CHILD: Final = CommandSpec(
    RetryChild,
    _retry,
    access=Access("coord.v1.Journal/RetryChild", HOLDS, task_id_in),
    validate=_validate,
    settle=_settle,
    cost=_cost,
)
