"""The events of workflows: their approvals, and their failure.

A workflow is in no queue, so its events go to the topics of the queues that its tasks use."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.events.publishing import (
    APPROVAL_DECIDED,
    APPROVAL_PENDING,
    RUN_DEAD,
    Event,
    Source,
    emit,
)
from coord.core.events.state import EventTables
from coord.core.tasks.events import Notice
from coord.core.tasks.labels import EVENT_LABEL
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.definitions.model import Child
from coord.core.workflows.state.records import (
    FlowNode,
    NodeState,
    Stored,
    Why,
    Workflow,
    WorkflowState,
)
from coord.core.workflows.state.tables import FlowTables

_MAX_QUEUES: Final = 32
_MAX_DEFINITIONS: Final = 16  # that are searched for a task
_FAILED: Final = frozenset({WorkflowState.FAILED, WorkflowState.TIMED_OUT})


def workflow_ended(ctx: Context, tables: EventTables, serial: int) -> None:
    """Publish the failure of a workflow, unless its parent takes that up."""
    workflow = tables.flows.workflows.get(serial)
    if workflow is None or workflow.state not in _FAILED:
        return
    if not workflow.parent[0] or workflow.abandoned:
        emit(ctx, tables, _source_of(tables.flows, workflow), Event(RUN_DEAD))


def approval_changed(ctx: Context, tables: EventTables, serial: int, place: int) -> None:
    """Publish that an approval node has opened or ended."""
    flows, key = tables.flows, (serial, str(place))
    workflow, node = flows.workflows.get(serial), flows.nodes.get((serial, place))
    if workflow is None or node is None:
        tables.close_notice(ctx, key)
        return
    source, name = _source_of(flows, workflow), flows.graph(workflow).nodes[place].name
    if node.state is NodeState.OPEN:
        has_route = any((source.namespace, one) in tables.events.routes for one in source.queues)
        if has_route and tables.open_notice(ctx, key, Notice()):
            emit(ctx, tables, source, Event(APPROVAL_PENDING, name, node.request_id))
    elif tables.close_notice(ctx, key):
        outcome, by = _outcome_of(node)
        emit(ctx, tables, source, Event(APPROVAL_DECIDED, name, node.request_id, outcome, by))


def _outcome_of(node: FlowNode) -> tuple[str, str]:
    """Return how an approval has ended, and the user whose decision has ended it."""
    facts = dict(node.facts)
    if node.state is not NodeState.DONE:
        return "expired" if node.why[0] == Why.TIMEOUT else "cancelled", ""
    if node.why[0] == Why.OPERATOR and "approved" not in facts:
        return "answered", ""
    approved, by = facts.get("approved") is True, str(facts.get("decided_by", ""))
    if node.why[0] != Why.OPERATOR and node.decisions[-1:] != ((by, approved),):
        return "expired", ""  # it has the default answer of its timeout
    return "approved" if approved else "rejected", by


def _source_of(flows: FlowTables, workflow: Workflow) -> Source:
    queues: tuple[str, ...] = ()
    mark = ""
    one: Workflow | None = workflow
    while one is not None:
        queues = queues or _queues_of(flows, flows.stored(one))
        mark = mark or str(dict(one.attributes).get(EVENT_LABEL, ""))
        one = flows.workflows.get(one.parent[0])
    (namespace, workflow_id), name = workflow.name, flows.stored(workflow).definition.name
    queues = queues or ("default",)
    return Source(workflow.serial, namespace, queues, mark, "", "", workflow_id, name)


def _queues_of(flows: FlowTables, stored: Stored) -> tuple[str, ...]:
    """Return the queues of a definition's tasks or, if it has none, those of its nearest child."""
    if stored.queues is None:
        found: list[str] = []
        digests, searched = [stored.digest], 0
        while not found and searched < min(len(digests), _MAX_DEFINITIONS):
            one = flows.definitions.get((stored.namespace, digests[searched]))
            work = [] if one is None else [node.does for node in one.definition.nodes]
            found = [does.queue for does in work if isinstance(does, TaskSpec)]
            digests += [does.digest for does in work if isinstance(does, Child)]
            searched += 1
        stored.queues = tuple(dict.fromkeys(found))[:_MAX_QUEUES]
    return stored.queues
