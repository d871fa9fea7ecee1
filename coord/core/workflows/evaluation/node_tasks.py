"""Creating the task of a workflow node, with its labels, limits, tenant and application version.

A workflow without a version has that of the nearest workflow around it. If there is none, it is
pinned to the version of its first task that gets one."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import SCHEDULES_LEVEL
from coord.core.base.refusal import Rejected
from coord.core.scheduling.needs import Demands, Needs
from coord.core.scheduling.versions import version_in
from coord.core.tasks.flows import CommittedItem
from coord.core.tasks.labels import DUE_LABEL, SCHEDULE_LABEL
from coord.core.tasks.lifecycle.admitting import admit_checked, check_admission
from coord.core.tasks.lifecycle.origins import Kind, Origin
from coord.core.tasks.records import FlowPlace, is_cleanup_unit
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.versioning import pinned_needs
from coord.core.workflows.lifecycle.origins import WORKFLOW_LABEL, origin_of_nodes
from coord.core.workflows.state.records import FlowNode, Workflow
from coord.core.workflows.state.tables import FlowTables, around, set_version, version_of

_OF_SCHEDULE: Final = frozenset({SCHEDULE_LABEL, DUE_LABEL})


def refuse_task(
    ctx: Context, tables: FlowTables, workflow: Workflow, spec: TaskSpec, needs: Needs | None
) -> Rejected | None:
    """Return why a task cannot be made now, or None."""
    queue = (workflow.name[0], spec.queue)
    origin = Origin(Kind.NODE, tenant=workflow.fairness_key)
    return check_admission(ctx, tables.tasks, queue, spec.type, needs, origin)


def make_task(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    node: FlowNode,
    unit: int,
    spec: TaskSpec,
    needs: Needs | None,
) -> None:
    """Make the next task of a node. `workflow` and `node` come from `edit`. The task may end at
    once, so everything else about it is recorded before that."""
    serial = ctx.revision + 1
    workflow.made.append(serial)
    node.live += 1
    if not is_cleanup_unit(unit):
        if node.tasks is None:
            node.task = serial
        else:
            node.tasks.append(serial)
    if needs is not None and needs.demands is not None and needs.demands.limits:
        spec = replace(spec, labels={**_labels_of(tables, workflow), **spec.labels})
    if (workflow.attributes or workflow.parent[0]) and ctx.level >= SCHEDULES_LEVEL:
        spec = _with_due_time(tables, workflow, spec)
    if tables.tasks.scheduling.versions.exist:
        needs = _needs_with_version(tables, workflow, spec, needs)
    origin = origin_of_nodes(ctx, tables, workflow, FlowPlace(workflow.serial, place, unit))
    admit_checked(ctx, tables.tasks, (workflow.name[0], spec.queue), spec, needs, origin)


def _labels_of(tables: FlowTables, workflow: Workflow) -> dict[str, str]:
    labels = {WORKFLOW_LABEL: workflow.name[1]}
    for one in around(tables, workflow):
        labels[f"{WORKFLOW_LABEL}:{tables.stored(one).definition.name}"] = one.name[1]
    return labels


def _with_due_time(tables: FlowTables, workflow: Workflow, spec: TaskSpec) -> TaskSpec:
    for one in around(tables, workflow):
        labels = {key: str(value) for key, value in one.attributes if key in _OF_SCHEDULE}
        if labels:
            return replace(spec, labels={**spec.labels, **labels})
    return spec


def with_limits(needs: Needs | None, limits: tuple[tuple[str, int], ...]) -> Needs | None:
    """Return what a task needs, with further limits. What it takes of its own ones stays."""
    if not limits:
        return needs
    needs = needs or Needs()
    demands = needs.demands or Demands()
    costs = {**dict(limits), **dict(demands.limits)}
    return needs._replace(demands=demands._replace(limits=tuple(sorted(costs.items()))))


def needs_of_item(spec: TaskSpec, items: Sequence[CommittedItem]) -> Needs | None:
    """Return what a task of a map needs: what its node says, with the tenant and the limits of its
    items. The costs of several items add up."""
    needs, first = spec.needs, items[0]
    if not first.fairness_key and not any(item.limits for item in items):
        return needs
    needs = needs or Needs()
    if first.fairness_key:
        needs = needs._replace(fairness_key=first.fairness_key)
    demands = needs.demands or Demands()
    costs = dict(demands.limits)
    for item in items:
        for name, cost in item.limits:
            costs[name] = costs.get(name, 0) + cost
    if costs:
        needs = needs._replace(demands=demands._replace(limits=tuple(sorted(costs.items()))))
    return needs


def _needs_with_version(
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
