"""The start of workflows: by a request, or by a node of another workflow."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.workflows.cleanup import CLEANUP_LEVEL
from coord.core.workflows.guarding import is_prepaid, nested_tasks
from coord.core.workflows.history import note
from coord.core.workflows.jobs import JobKind
from coord.core.workflows.keys import RunKeys, enter_by_strategy
from coord.core.workflows.records import EventKind, Facts, Job, Parts, Stored, Workflow
from coord.core.workflows.sizes import workflow_size
from coord.core.workflows.states import WorkflowState
from coord.core.workflows.tables import FlowTables
from coord.core.workflows.transitions import arm
from coord.core.workflows.turns import is_queued
from coord.core.workflows.versioning import set_version, version_of

DEFAULT_RETENTION_MS: Final = 86_400_000


class Start:
    """What a new workflow is to be."""

    __slots__ = (
        "attributes",
        "by",
        "depth",
        "input",
        "keys",
        "limits",
        "name",
        "parent",
        "parts",
        "requesters",
        "retention_ms",
        "version",
    )

    def __init__(self, name: Name, given: bytes, by: str) -> None:
        self.name = name
        self.input = given
        self.by = by
        self.requesters: tuple[str, ...] = ()
        self.attributes: Facts = ()
        self.retention_ms = DEFAULT_RETENTION_MS
        self.parent = (0, 0, 0)
        self.depth = 1
        self.keys = RunKeys()
        self.version = ""  # "": that of the workflow around it, if any
        self.parts: Parts = ()
        self.limits: tuple[tuple[str, int], ...] = ()


def free_name(tables: FlowTables, namespace: str, wanted: str) -> Name:
    """Return a name for a workflow that nobody has named. Users may have taken what looks like one
    of these, so a number is added where that is needed."""
    name, number = wanted, 1
    while (namespace, name) in tables.by_name:
        number += 1
        name = f"{wanted}-{number}"
    return (namespace, name)


def check_workflow_room(ctx: Context, tables: FlowTables) -> Rejected | None:
    """Return why there cannot be another workflow, or None."""
    limit = ctx.limits.max_workflows
    return limit_exceeded("workflows", limit) if len(tables.workflows) >= limit else None


def create_workflow(ctx: Context, tables: FlowTables, stored: Stored, start: Start) -> Workflow:
    """Create a workflow; its first nodes open after this."""
    serial, definition = ctx.next_revision(), stored.definition
    workflow = Workflow(
        serial,
        start.name,
        stored.digest,
        WorkflowState.RUNNING,
        start.input,
        start.attributes,
        start.by,
        start.retention_ms,
        ctx.wall_ms,
        serial,
        ctx.now_ms + definition.deadline_ms if definition.deadline_ms else 0,
        start.parent,
        start.depth,
        parts=start.parts,
        limits=start.limits,
        requesters=start.requesters,
    )
    # A run from before the feature level was raised keeps its rules, also in new children.
    parent = tables.workflows.get(start.parent[0])
    workflow.began_at_level_8 = parent.began_at_level_8 if parent else ctx.level >= CLEANUP_LEVEL
    workflow.turn, workflow.fairness_key = start.keys
    if is_prepaid(workflow):
        workflow.tasks = nested_tasks(tables, stored)
    tables.workflows.insert(serial, workflow)
    tables.size += workflow_size(workflow)
    tables.by_name.put(start.name, serial)
    tables.attributes.add(workflow, definition.name)
    stored.instances += 1
    if tables.tasks.scheduling.versions.exist:
        set_version(tables, workflow, start.version or version_of(tables, workflow))
    note(ctx, tables, workflow, EventKind.STARTED, actor=start.by, detail=definition.name)
    arm(ctx, workflow)
    if workflow.turn is not None:
        enter_by_strategy(ctx, tables, workflow)
    if not is_queued(workflow):
        tables.jobs.append(Job(JobKind.START, serial))
    return workflow
