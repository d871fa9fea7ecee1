"""Workflows: graphs of tasks, waits and approvals that the state machine itself evaluates."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from typing import Any, Final

from coord.core.base.limits import Limits
from coord.core.base.replies import ReplyKind
from coord.core.domain import Chore, Follow, Steps, always, domain_of_tables
from coord.core.workflows.access import ACCESS
from coord.core.workflows.approvals import decide
from coord.core.workflows.bounds import BOUNDS
from coord.core.workflows.checks import check, check_step, mark
from coord.core.workflows.commands import (
    ControlNode,
    ControlWorkflow,
    Decide,
    DefinitionPut,
    DeleteDefinition,
    ForkWorkflow,
    NodeChanged,
    PutDefinition,
    RedriveWorkflow,
    SignalWorkflow,
    StartWorkflow,
    UpgradeWorkflow,
    WorkflowChanged,
    WorkflowRedriven,
    WorkflowSignalled,
    WorkflowStarted,
    WorkflowUpgraded,
)
from coord.core.workflows.cost import COSTS
from coord.core.workflows.digests import DIGESTS
from coord.core.workflows.evaluation import follow, go_on, has_left
from coord.core.workflows.forking import fork_workflow
from coord.core.workflows.handlers import (
    control_workflow,
    delete_definition,
    put_definition,
    signal_workflow,
    start_workflow,
    workflow_due,
)
from coord.core.workflows.hooks import Hooks
from coord.core.workflows.kinds import NODE_TIMER, WORKFLOW_TIMER
from coord.core.workflows.levels import TRIMS
from coord.core.workflows.operating import control_node, node_due
from coord.core.workflows.rebuilding import rebuild
from coord.core.workflows.records import Job
from coord.core.workflows.resuming import redrive_workflow
from coord.core.workflows.sentences import SENTENCES
from coord.core.workflows.settling import settle_node, settle_workflow
from coord.core.workflows.tables import FlowTables
from coord.core.workflows.upgrading import upgrade_workflow


def _make_tables(limits: Limits, parts: Mapping[str, Any]) -> FlowTables:
    """Return empty tables, and have the tasks tell what becomes of them."""
    tables = FlowTables(parts["tasks"], parts["locks"], parts["journal"])
    tables.tasks.flows = Hooks(tables)
    return tables


def _size(tables: FlowTables) -> int:
    return tables.size


def _jobs(tables: FlowTables) -> deque[Job]:
    return tables.jobs


WORKFLOWS: Final = domain_of_tables(
    "workflows",
    tables=_make_tables,
    handlers={
        PutDefinition: put_definition,
        DeleteDefinition: delete_definition,
        StartWorkflow: start_workflow,
        SignalWorkflow: signal_workflow,
        Decide: decide,
        ControlWorkflow: control_workflow,
        ControlNode: control_node,
        UpgradeWorkflow: upgrade_workflow,
        RedriveWorkflow: redrive_workflow,
        ForkWorkflow: fork_workflow,
    },
    access=ACCESS,
    bounds=BOUNDS,
    digests=DIGESTS,
    trims=TRIMS,
    settle={
        StartWorkflow: settle_workflow,
        SignalWorkflow: settle_workflow,
        Decide: settle_node,
        ControlWorkflow: settle_workflow,
        ControlNode: settle_node,
        UpgradeWorkflow: settle_workflow,
        RedriveWorkflow: settle_workflow,
        ForkWorkflow: settle_workflow,
    },
    rebuild=rebuild,
    check=check,
    size=_size,
    sentences=SENTENCES,
    replies={
        60: ReplyKind(DefinitionPut),
        61: ReplyKind(WorkflowStarted),
        62: ReplyKind(WorkflowSignalled),
        63: ReplyKind(WorkflowChanged),
        64: ReplyKind(NodeChanged),
        65: ReplyKind(WorkflowUpgraded),
        170: ReplyKind(WorkflowRedriven),
    },
    costs=COSTS,
    grows={
        PutDefinition: always,
        StartWorkflow: always,
        SignalWorkflow: always,
        ForkWorkflow: always,
    },
    due={WORKFLOW_TIMER: workflow_due, NODE_TIMER: node_due},
    chore=Chore(4, has_left, go_on),
    follow=Follow(_jobs, follow),
    steps=Steps(mark, check_step),
)
