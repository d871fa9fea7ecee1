"""Approvals: nodes that wait for people, and keep no worker.

One who rejects is enough; as many as the quorum must approve. Each user decides once: the same
decision again changes nothing, another one is refused. Whoever started the workflow may decide only
if the node says so. An approval ends DONE either way, and its facts `approved` and `decided_by` say
how; its result is the answer of whoever decided last."""

from __future__ import annotations

from typing import Final

from coord.core.base.access import Thing, Verb
from coord.core.base.context import Caller, Context
from coord.core.base.refusal import Rejected, denied
from coord.core.workflows.commands import Decide, NodeChanged
from coord.core.workflows.definitions import Approval, OnTimeout
from coord.core.workflows.history import note
from coord.core.workflows.lookup import find_workflow, place_here, workflow_here
from coord.core.workflows.records import EventKind, FlowNode, Why, Workflow
from coord.core.workflows.refusals import (
    already_decided,
    node_not_open,
    others_decide,
    too_early_to_decide,
    workflow_ended,
    workflow_not_found,
)
from coord.core.workflows.sizes import results_size
from coord.core.workflows.states import GOES_ON, NodeState
from coord.core.workflows.tables import FlowTables
from coord.core.workflows.transitions import By, end_node

_HIDING_LEVEL: Final = 7  # from which on other nodes than approvals tell strangers nothing
_EARLY_LEVEL: Final = 8  # from which on a decision that is too early has a refusal of its own
_APPROVED: Final = {OnTimeout.APPROVE: True, OnTimeout.REJECT: False}


def decide(ctx: Context, tables: FlowTables, command: Decide) -> Rejected | NodeChanged:
    """Count a decision. The node stays open until enough have approved, or one has rejected."""
    workflow = workflow_here(ctx, tables, command.id)
    if isinstance(workflow, Rejected):
        return workflow
    if ctx.level >= _HIDING_LEVEL and _is_hidden(ctx.caller, tables, workflow, command.node):
        return workflow_not_found(command.id)
    place = place_here(tables, workflow, command.node)
    if isinstance(place, Rejected):
        return place
    does = tables.graph(workflow).nodes[place].does
    user = command.by if ctx.caller is None else ctx.caller.user
    refused = None
    if ctx.caller is not None and isinstance(does, Approval):
        refused = _check_caller(ctx.caller, tables, workflow, command.node, does)
    if refused is not None:
        return refused
    node = tables.nodes.get((workflow.serial, place)) or FlowNode()
    before = dict(node.decisions).get(user)
    if before is command.approve:
        return NodeChanged(int(node.state), node.mod_revision)
    refused = _check_open(ctx, workflow, node, command.node, does)
    if refused is not None:
        return refused
    if before is not None:
        return already_decided(workflow, command.node, user)
    assert isinstance(does, Approval)
    if user and user in requesters_of(workflow) and not does.starter_may_decide:
        return others_decide(workflow, command.node, user)
    workflow = tables.workflows.edit(workflow.serial)
    return _count(ctx, tables, workflow, place, does, user, command)


def requesters_of(workflow: Workflow) -> tuple[str, ...]:
    """Return the users who count as the starter of a workflow in its approvals. For a fork, these
    are the one who started the first run, and those who have changed it in a fork since."""
    return workflow.requesters or (workflow.started_by,)


def _is_hidden(caller: Caller | None, tables: FlowTables, workflow: Workflow, node: str) -> bool:
    """Return whether a caller may not read a workflow, and names none of its approvals."""
    name = (workflow.name[0], tables.stored(workflow).definition.name)
    if caller is None or caller.may(Verb.READ, Thing.WORKFLOW, name):
        return False
    return _approval(tables, workflow, node) is None


def _approval(tables: FlowTables, workflow: Workflow, node: str) -> Approval | None:
    graph = tables.graph(workflow)
    place = graph.places.get(node)
    does = None if place is None else graph.nodes[place].does
    return does if isinstance(does, Approval) else None


def _check_caller(
    caller: Caller, tables: FlowTables, workflow: Workflow, node: str, does: Approval
) -> Rejected | None:
    """Whoever has a role of the node may decide or, if it names none, whoever may start the
    workflow. To those who may not even read it, it does not exist."""
    namespace, name = workflow.name[0], tables.stored(workflow).definition.name
    if does.roles:
        may = any(caller.has_role(role, namespace) for role in does.roles)
    else:
        may = caller.may(Verb.SUBMIT, Thing.WORKFLOW, (namespace, name))
    if may:
        return None
    if not caller.may(Verb.READ, Thing.WORKFLOW, (namespace, name)):
        return workflow_not_found(workflow.name[1])
    if does.roles:
        return others_decide(workflow, node, caller.user, does.roles)
    return denied(caller.user, Verb.SUBMIT, Thing.WORKFLOW, namespace)


def answer_schema(
    tables: FlowTables, namespace: str, command: Decide, caller: Caller | None
) -> bytes | Rejected:
    """Return the JSON Schema that the answer must match; empty if there is none. Refuses a caller
    who may not decide, so that it learns nothing."""
    workflow = find_workflow(tables, namespace, command.id)
    if workflow is None:
        return b""
    does = _approval(tables, workflow, command.node)
    if does is None:
        return b""
    if caller is None:
        return does.answer_schema
    return _check_caller(caller, tables, workflow, command.node, does) or does.answer_schema


def _check_open(
    ctx: Context, workflow: Workflow, node: FlowNode, name: str, does: object
) -> Rejected | None:
    if workflow.state not in GOES_ON:
        return workflow_ended(workflow)
    if isinstance(does, Approval) and node.state is NodeState.BLOCKED and ctx.level >= _EARLY_LEVEL:
        return too_early_to_decide(workflow, name)
    if not isinstance(does, Approval) or node.state is not NodeState.OPEN:
        return node_not_open(workflow, name, node.state.name, "approval")
    return None


def _count(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    does: Approval,
    user: str,
    command: Decide,
) -> NodeChanged:
    node = tables.nodes.edit((workflow.serial, place))
    node.decisions = (*node.decisions, (user, command.approve))
    said = "approved" if command.approve else "rejected"
    note(ctx, tables, workflow, EventKind.DECIDED, place, user, detail=said)
    node.mod_revision = ctx.revision
    if not command.approve or len(node.decisions) >= (does.quorum or 1):
        _end(ctx, tables, workflow, place, node, command.approve, user, command.answer)
    return NodeChanged(int(node.state), node.mod_revision)


def _end(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    node: FlowNode,
    approved: bool,
    user: str,
    answer: bytes,
) -> None:
    node.facts = (("approved", approved), ("decided_by", user))
    node.results = (answer,)
    tables.size += results_size(node.results)
    end_node(ctx, tables, workflow, place, NodeState.DONE, by=By(user))


def time_out_approval(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    node: FlowNode,
    does: Approval,
) -> None:
    """Nobody has decided in time: the default answer holds, or the node has failed."""
    if does.on_timeout == OnTimeout.FAIL:
        end_node(ctx, tables, workflow, place, NodeState.FAILED, (int(Why.TIMEOUT), ""))
    else:
        approved = _APPROVED[OnTimeout(does.on_timeout)]
        _end(ctx, tables, workflow, place, node, approved, "", b"")
