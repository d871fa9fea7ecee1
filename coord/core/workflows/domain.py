"""The workflow domain: graphs of tasks, waits and approvals that the state machine evaluates.

Each package imports only those below it in this list. `errors` and `legacy` lie above `state`.

    queries       reads
    operations    the commands
    evaluation    the jobs that open nodes, create tasks and react to their ends
    lifecycle     state transitions, concurrency keys, guards, creation and removal
    data          results, inputs, conditions and computed options
    state         records, tables and history
    definitions   the data model, the compiled graph and validation"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from typing import Any, Final

from coord.core.base.limits import Limits
from coord.core.base.replies import ReplyKind
from coord.core.domain import Chore, Domain, Follow, Steps
from coord.core.workflows.errors import SENTENCES
from coord.core.workflows.evaluation.engine import (
    follow,
    has_left,
    node_due,
    run_stored_jobs,
    workflow_due,
)
from coord.core.workflows.evaluation.hooks import Hooks
from coord.core.workflows.invariants import check, check_step, mark
from coord.core.workflows.lifecycle.purged_budgets import continue_sweep, level_raised
from coord.core.workflows.lifecycle.restore import rebuild
from coord.core.workflows.operations import (
    approvals,
    common,
    control,
    definitions,
    fork,
    redrive,
    start,
    supply,
    upgrade,
)
from coord.core.workflows.state.budget_sweep import BUDGET_SWEEP_TIMER
from coord.core.workflows.state.holding import VALUE_TABLES
from coord.core.workflows.state.records import NODE_TIMER, WORKFLOW_TIMER, Job
from coord.core.workflows.state.tables import FlowTables


def _make_tables(limits: Limits, parts: Mapping[str, Any]) -> FlowTables:
    """Return empty tables, and register the hooks that the task domain calls."""
    tables = FlowTables(parts["tasks"], parts["locks"], parts["journal"])
    tables.tasks.flows = Hooks(tables)
    return tables


def _size(tables: FlowTables) -> int:
    return tables.size + tables.budget_sweep.size


def _jobs(tables: FlowTables) -> deque[Job]:
    return tables.jobs


WORKFLOWS: Final = Domain(
    "workflows",
    tables=_make_tables,
    commands=(
        *definitions.COMMANDS,
        *start.COMMANDS,
        *control.COMMANDS,
        *approvals.COMMANDS,
        *upgrade.COMMANDS,
        *redrive.COMMANDS,
        *fork.COMMANDS,
        *supply.COMMANDS,
    ),
    rebuild=rebuild,
    check=check,
    size=_size,
    sentences=SENTENCES,
    replies={
        60: ReplyKind(definitions.DefinitionPut),
        61: ReplyKind(start.WorkflowStarted),
        62: ReplyKind(control.WorkflowSignalled),
        63: ReplyKind(control.WorkflowChanged),
        64: ReplyKind(common.NodeChanged),
        65: ReplyKind(upgrade.WorkflowUpgraded),
        170: ReplyKind(redrive.WorkflowRedriven),
    },
    due={WORKFLOW_TIMER: workflow_due, NODE_TIMER: node_due, BUDGET_SWEEP_TIMER: continue_sweep},
    level_raised=level_raised,
    chore=Chore(4, has_left, run_stored_jobs),
    follow=Follow(_jobs, follow),
    steps=Steps(mark, check_step),
    value_tables=VALUE_TABLES,
)
