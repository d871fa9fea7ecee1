"""Steering a workflow: signalling, pausing, resuming or cancelling it, and retrying, skipping or
completing one of its nodes."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field
from enum import IntEnum
from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access, Need, Span, Thing, Verb, only
from coord.core.base.bounds import (
    check_bytes,
    check_duration,
    check_utf8_size,
    invalid,
    validate_name,
)
from coord.core.base.context import Caller, Context
from coord.core.base.levels import RESUME_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.domain import CommandSpec, always, under_way
from coord.core.state import State
from coord.core.tasks.flows import MAP_ITEM_US, CommittedItem
from coord.core.tasks.lifecycle.readmitting import readmit
from coord.core.tasks.mail import Receipt
from coord.core.tasks.receipts import RECEIPT_TRIM, with_receipt
from coord.core.tasks.states import DEAD
from coord.core.workflows import legacy
from coord.core.workflows.definitions.model import Approval
from coord.core.workflows.definitions.validation import check_facts, check_items, check_signal
from coord.core.workflows.errors import node_not_found, node_not_open, workflow_ended
from coord.core.workflows.evaluation.commits import give_items
from coord.core.workflows.evaluation.engine import follow
from coord.core.workflows.evaluation.propagation import end_early, pause, resume
from coord.core.workflows.evaluation.waits import deliver
from coord.core.workflows.lifecycle.instances import release_key
from coord.core.workflows.lifecycle.keys import blocks_key
from coord.core.workflows.lifecycle.transitions import DEFAULT_GRACE_MS, By, complete, stop
from coord.core.workflows.operations.approvals import gates_of
from coord.core.workflows.operations.common import (
    SERVICE,
    STEP_US,
    USUAL_STEPS,
    NodeChanged,
    id_subject,
    named_workflow,
    node_subject,
    place_here,
    settle_node,
    settle_workflow,
    workflow_here,
)
from coord.core.workflows.operations.redrive import (
    resumed_workflows,
    retry_ended,
    retry_in_children,
    whole_graph_cost,
)
from coord.core.workflows.state.history import user_of
from coord.core.workflows.state.holding import set_results
from coord.core.workflows.state.records import (
    GOES_ON,
    NOT_ENDED,
    TERMINAL,
    Facts,
    FlowNode,
    NodeState,
    Signal,
    Why,
    Workflow,
    WorkflowState,
)
from coord.core.workflows.state.tables import FlowTables, node_within


@dataclass(slots=True)
class SignalWorkflow:
    """A signal with a known `signal_id` is a repeat."""

    id: str
    name: str
    value: bytes
    signal_id: str
    receipt: Receipt | None = None
    expected: int = field(default=0, hash=False)  # see `coord.core.preconditions`


class WorkflowSignalled(NamedTuple):
    """`existed`: the signal had come before."""

    existed: bool
    revision: int


def _validate_signal(command: SignalWorkflow, level: int) -> Rejected | None:
    signal = (command.name, command.value, command.signal_id)
    return validate_name("id", command.id) or check_signal("signal.", *signal)


def _signal(
    ctx: Context, tables: FlowTables, command: SignalWorkflow
) -> Rejected | WorkflowSignalled:
    """Put a signal in the mailbox of a workflow that may still complete; a paused one takes it,
    too."""
    found = workflow_here(ctx, tables, command.id)
    if isinstance(found, Rejected):
        return found
    if found.mailbox is not None and command.signal_id in found.mailbox.by_id:
        return WorkflowSignalled(True, ctx.revision)
    if found.state not in GOES_ON:
        return workflow_ended(found)
    limit = ctx.limits.max_workflow_signals
    if found.signals >= limit:
        return limit_exceeded("signals_of_one_workflow", limit)
    workflow = tables.workflows.edit(found.serial)
    signal = Signal(command.name, command.signal_id, command.value, ctx.wall_ms)
    deliver(ctx, tables, workflow, signal, user_of(ctx))
    return WorkflowSignalled(False, ctx.revision)


SIGNAL: Final = CommandSpec(
    SignalWorkflow,
    with_receipt(_signal, lambda tables: tables.tasks.mail),
    access=Access(
        f"{SERVICE}/Signal", (Need(Verb.START, Thing.WORKFLOW, named_workflow),), id_subject
    ),
    validate=_validate_signal,
    settle=settle_workflow,
    grows=always,
    continues=under_way,
    legacy_digest=legacy.signal_digest,
    trims=(RECEIPT_TRIM,),
)


class WorkflowControl(IntEnum):
    """Numbers are those of coord.v1.WorkflowControl."""

    PAUSE = 1
    RESUME = 2
    CANCEL = 3


@dataclass(slots=True)
class ControlWorkflow:
    """Pause, resume or cancel a workflow. A `grace_ms` of 0 means 10 s."""

    id: str
    control: int
    reason: str = ""
    grace_ms: int = 0


class WorkflowChanged(NamedTuple):
    """`state`: a `WorkflowState`."""

    state: int
    revision: int


_CONTROLS: Final = frozenset(int(one) for one in WorkflowControl)
_CONTROL_NAMES: Final = ", ".join(one.name for one in WorkflowControl)


def _validate_control(command: ControlWorkflow, level: int) -> Rejected | None:
    if command.control not in _CONTROLS:
        return invalid("control", f"control must be one of {_CONTROL_NAMES}")
    return (
        validate_name("id", command.id)
        or check_utf8_size("reason", command.reason, LIMITS.max_error_bytes)
        or check_duration("grace_ms", command.grace_ms)
    )


def _control_cost(state: State, namespace: str, command: ControlWorkflow) -> int:
    return USUAL_STEPS * STEP_US


def _control(
    ctx: Context, tables: FlowTables, command: ControlWorkflow
) -> Rejected | WorkflowChanged:
    """Pause, resume or cancel a workflow. What holds already is done; a workflow that has ended, or
    is about to, refuses a pause."""
    found = workflow_here(ctx, tables, command.id)
    if isinstance(found, Rejected):
        return found
    workflow, by = tables.workflows.edit(found.serial), By(user_of(ctx))
    complete(ctx, tables, workflow)
    if command.control == WorkflowControl.CANCEL and blocks_key(workflow):
        release_key(ctx, tables, workflow)
    elif command.control == WorkflowControl.CANCEL:
        if workflow.state in TERMINAL and workflow.state is not WorkflowState.CANCELLED:
            return workflow_ended(workflow)
        grace_ms, why = command.grace_ms or DEFAULT_GRACE_MS, (int(Why.ASKED), command.reason)
        stop(ctx, tables, workflow, WorkflowState.CANCELLED, why, grace_ms, by)
    elif workflow.state not in GOES_ON:
        return workflow_ended(workflow)
    elif command.control == WorkflowControl.PAUSE and workflow.state is WorkflowState.RUNNING:
        pause(ctx, tables, workflow, by, command.reason)
    elif command.control == WorkflowControl.RESUME and workflow.state is WorkflowState.PAUSED:
        resume(ctx, tables, workflow, by, command.reason)
    follow(ctx, tables)
    return WorkflowChanged(int(workflow.state), workflow.mod_revision)


CONTROL: Final = CommandSpec(
    ControlWorkflow,
    _control,
    access=Access(
        f"{SERVICE}/Control", (Need(Verb.MANAGE, Thing.WORKFLOW, named_workflow),), id_subject
    ),
    validate=_validate_control,
    settle=settle_workflow,
    cost=_control_cost,
    legacy_digest=legacy.CONTROL_DIGEST,
)


class NodeControl(IntEnum):
    """Numbers are those of coord.v1.NodeControl."""

    RETRY = 1
    SKIP = 2
    COMPLETE = 3


@dataclass(slots=True)
class ControlNode:
    """Retry, skip or complete a workflow node. `result`, `facts` and `items` are for COMPLETE."""

    id: str
    node: str
    control: int
    result: bytes = b""
    facts: Facts = ()
    reason: str = ""
    items: tuple[CommittedItem, ...] = ()
    expected: int = field(default=0, hash=False)  # see `coord.core.preconditions`


_NODE_CONTROLS: Final = frozenset(int(one) for one in NodeControl)
_NODE_CONTROL_NAMES: Final = ", ".join(one.name for one in NodeControl)
_REVIVED_AT_ONCE: Final = 200


def _controlled(state: State, namespace: str, command: ControlNode) -> Iterable[Span]:
    spans = resumed_workflows if command.control == NodeControl.RETRY else named_workflow
    return spans(state, namespace, command)


def _limits_of_items(state: State, namespace: str, command: ControlNode) -> Iterable[Span]:
    return {only(name) for item in command.items for name, _ in item.limits}


def _check_gates(
    state: State, caller: Caller, namespace: str, command: ControlNode
) -> Rejected | None:
    """Refuse to complete or skip a gate, or a node behind one if more nodes follow it."""
    gates = gates_of(state, caller, namespace, command.id)
    if gates is None or command.control == NodeControl.RETRY or gates.workflow.state not in GOES_ON:
        return None
    place = gates.graph.places.get(command.node)
    if place is None:
        return None
    found, does = gates.ended_with(place), gates.graph.nodes[place].does
    signed = dict(command.facts).get("decided_by", caller.user)
    if isinstance(does, Approval) and does.roles and signed != caller.user:
        found = (command.node, does)
    is_blocked = gates.row(place).state is NodeState.BLOCKED
    if found is None and is_blocked and gates.graph.successors[place]:
        found = gates.before(place)
    return gates.refusal(found)


def _validate_node(command: ControlNode, level: int) -> Rejected | None:
    if command.control not in _NODE_CONTROLS:
        return invalid("control", f"control must be one of {_NODE_CONTROL_NAMES}")
    return (
        validate_name("id", command.id)
        or validate_name("node", command.node)
        or check_bytes("result", command.result, LIMITS.max_payload_bytes)
        or check_facts("facts", command.facts)
        or check_items("items", command.items)
        or check_utf8_size("reason", command.reason, LIMITS.max_error_bytes)
    )


def _node_cost(state: State, namespace: str, command: ControlNode) -> int:
    if command.control == NodeControl.RETRY:
        return whole_graph_cost(state, namespace, command)
    return USUAL_STEPS * STEP_US + len(command.items) * MAP_ITEM_US


def _control_node(ctx: Context, tables: FlowTables, command: ControlNode) -> Rejected | NodeChanged:
    """Retry, skip or complete a node that has not ended. A retry needs a dead task that the node
    waits for, and a node with running tasks ends as soon as these are cancelled."""
    found = workflow_here(ctx, tables, command.id)
    if isinstance(found, Rejected):
        return found
    if command.control == NodeControl.RETRY:
        return _retry_anywhere(ctx, tables, found, command)
    place = place_here(tables, found, command.node)
    if isinstance(place, Rejected):
        return place
    if found.state not in GOES_ON:
        return workflow_ended(found)
    known = tables.nodes.get((found.serial, place)) or FlowNode()
    if known.state not in NOT_ENDED or known.goal:
        return node_not_open(found, command.node, known.state.name, "open")
    if command.control == NodeControl.COMPLETE and command.items:
        refused = give_items(ctx, tables, found, place, command.items)
        if refused is not None:
            return refused
    workflow, node = tables.workflows.edit(found.serial), tables.node_for_edit(found, place)
    goal = NodeState.SKIPPED
    if command.control == NodeControl.COMPLETE:
        goal, node.facts = NodeState.DONE, command.facts
        set_results(ctx, tables, workflow, node, (command.result,))
    why = (int(Why.OPERATOR), command.reason)
    end_early(ctx, tables, workflow, place, goal, why, By(user_of(ctx)))
    follow(ctx, tables)
    return NodeChanged(int(node.state), node.mod_revision)


def _retry_anywhere(
    ctx: Context, tables: FlowTables, outer: Workflow, command: ControlNode
) -> Rejected | NodeChanged:
    """Retry a node of a workflow or of one of its children, and resume what has failed."""
    if ctx.level < RESUME_LEVEL and (refused := legacy.check_retry(tables, outer, command.node)):
        return refused
    found = node_within(tables, outer, command.node)
    if found is None:
        return node_not_found(outer, command.node)
    workflow, place = found
    graph = tables.graph(workflow)
    if workflow.state not in GOES_ON:
        return retry_ended(ctx, tables, workflow, place, command.reason)
    if graph.starts_workflows(place):
        return retry_in_children(ctx, tables, workflow, place)
    node = tables.nodes.get((workflow.serial, place)) or FlowNode()
    return _retry(ctx, tables, workflow, place, node, graph.nodes[place].name)


def _retry(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, name: str
) -> Rejected | NodeChanged:
    """Put the dead tasks back that a node asks about, so many at once."""
    if not node.asks:
        return node_not_open(workflow, name, node.state.name, "asks")
    tasks, left = tables.tasks, _REVIVED_AT_ONCE
    for unit, serial in enumerate([node.task] if node.tasks is None else node.tasks):
        task = None if node.is_to_redo(unit) else tasks.tasks.get(serial)
        if task is not None and task.state is DEAD and node.asks and left:
            readmit(ctx, tasks, tasks.tasks.edit(serial))
            left -= 1
    if left == _REVIVED_AT_ONCE:
        return node_not_open(workflow, name, node.state.name, "tasks")
    return NodeChanged(int(node.state), node.mod_revision)


CONTROL_NODE: Final = CommandSpec(
    ControlNode,
    _control_node,
    access=Access(
        f"{SERVICE}/ControlNode",
        (
            Need(Verb.MANAGE, Thing.WORKFLOW, _controlled),
            Need(Verb.USE, Thing.LIMIT, _limits_of_items),
        ),
        node_subject,
        rule=_check_gates,
    ),
    validate=_validate_node,
    settle=settle_node,
    cost=_node_cost,
    legacy_digest=legacy.control_node_digest,
    trims=legacy.CONTROL_NODE_TRIMS,
)

COMMANDS: Final[tuple[CommandSpec, ...]] = (SIGNAL, CONTROL, CONTROL_NODE)
