"""The versions of workflows: see `coord.core.tasks.versioning`.

A workflow without a version has that of the nearest workflow around it. If there is none, it takes
the version of its first task that gets one."""

from __future__ import annotations

from itertools import islice

from coord.core.base.access import Verb
from coord.core.base.context import Context
from coord.core.base.refusal import Rejected
from coord.core.scheduling.needs import Needs
from coord.core.scheduling.versions import version_in
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.versioning import pinned_needs, version_of_parent
from coord.core.workflows.commands import StartWorkflow
from coord.core.workflows.guarding import around
from coord.core.workflows.records import Workflow
from coord.core.workflows.states import TERMINAL
from coord.core.workflows.tables import FlowTables


def version_of_start(ctx: Context, tables: FlowTables, command: StartWorkflow) -> Rejected | str:
    """Return the version of a new workflow; "" if its first task decides."""
    versions = tables.tasks.scheduling.versions
    run = version_of_parent(tables.tasks, command.parent)
    if command.version is None:
        return run
    own = versions.declare(ctx, command.version, Verb.SUBMIT)
    if isinstance(own, Rejected):
        return own
    inherited = versions.known.get(ctx.name(run))
    if inherited is not None and inherited.overlaps(own):
        return run
    return versions.route_like(own) or command.version.name


def version_of(tables: FlowTables, workflow: Workflow) -> str:
    """Return the version that holds for a workflow; "" if there is none yet."""
    return workflow.version or next(
        (one.version for one in around(tables, workflow) if one.version), ""
    )


def needs_with_version(
    tables: FlowTables, workflow: Workflow, spec: TaskSpec, needs: Needs | None
) -> Needs | None:
    """Return the needs of a workflow's new task with its version."""
    run, queue = version_of(tables, workflow), (workflow.name[0], spec.queue)
    found = pinned_needs(tables.tasks, queue, spec.type, needs, run)
    if not run and found is not needs:
        pin(tables, workflow, version_in(found))
    return found


def pin(tables: FlowTables, workflow: Workflow, version: str) -> int:
    """Pin a workflow and those around it, unless a version holds already. Return their number."""
    if version_of(tables, workflow):
        return 0
    pinned = list(around(tables, workflow))
    for one in pinned:
        set_version(tables, one, version)
    return len(pinned)


def unpin(tables: FlowTables, workflow: Workflow, version: str, count: int) -> None:
    """Undo a `pin` that has returned `count`."""
    for one in islice(around(tables, workflow), count):
        if one.version == version:
            set_version(tables, one, "")


def set_version(tables: FlowTables, workflow: Workflow, version: str) -> None:
    """Give one workflow another version. Its existing tasks keep theirs."""
    if workflow.state not in TERMINAL:
        versions = tables.tasks.scheduling.versions
        versions.count(workflow.name[0], workflow.version, workflows=-1)
        versions.count(workflow.name[0], version, workflows=1)
    tables.workflows.edit(workflow.serial).version = version
