"""What a task passes on to its children: labels, tenant, version, release and trace.

`coord.core.tasks.lifecycle.holders` explains the depth labels that come with them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import HOLDERS_LEVEL, LIFECYCLE_LEVEL, ORPHANS_LEVEL
from coord.core.base.refusal import Rejected
from coord.core.base.request import Labels, labels_of
from coord.core.scheduling.limits.depths import DEPTH_LABEL, INHERITED
from coord.core.scheduling.needs import Needs
from coord.core.scheduling.versions import version_in
from coord.core.tasks.attempts.leases import ItemOutcome, held_under
from coord.core.tasks.covering import blocks_for_child
from coord.core.tasks.family import Link, Parent
from coord.core.tasks.labels import EVENT_LABEL, IDENTITY_LABELS
from coord.core.tasks.lifecycle import legacy
from coord.core.tasks.lifecycle.hedges import is_hedged
from coord.core.tasks.lifecycle.holders import deepen_descendants, depths_below, holders_from
from coord.core.tasks.lifecycle.origins import Kind, Origin
from coord.core.tasks.records import Task, serial_of
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.tables import TaskTables

MAX_INHERITED: Final = 64


def origin_of_child(ctx: Context, tables: TaskTables, parent: Parent) -> Origin | Rejected:
    """Return what the children of a task inherit. The caller must hold that task."""
    held = held_under(ctx, tables, parent.task_id, parent.fencing_token)
    if isinstance(held, ItemOutcome) and held.rejected is not None:
        return held.rejected
    task = tables.tasks[serial_of(parent.task_id)]
    hedged, inherits = parent.hedged or is_hedged(tables, task), ctx.level >= LIFECYCLE_LEVEL
    hedged = hedged and not parent.cleanup  # each copy has its own, which runs once
    labels = _labels_for_children(ctx, tables, task) if inherits and task.labels else ()
    if mark := tables.events.mark_of(task):
        labels = labels_of({**dict(labels), EVENT_LABEL: mark})
    blocks = blocks_for_child(tables, task, parent)
    link = Link(task.serial, False, parent.called, hedged, cleanup=parent.cleanup, blocks=blocks)
    link.awaited = parent.awaited and parent.called and ctx.level >= ORPHANS_LEVEL
    return Origin(
        Kind.HEDGE if hedged else Kind.CHILD,
        labels,
        task.needs.fairness_key if inherits and task.needs is not None else "",
        version_in(task.needs),
        trace_of(tables, task),
        link,
        holders=holders_from(ctx, tables, task.serial) if task.labels else (),
        lineage=tables.releases.lineage(ctx.level, task),
    )


def trace_of(tables: TaskTables, task: Task) -> str:
    """Return the trace context of a task, or of its workflow."""
    return task.trace if task.flow is None else tables.flows.trace_of(task)


def _labels_for_children(ctx: Context, tables: TaskTables, task: Task) -> Labels:
    depths = legacy.depths_of_children(tables, task) if ctx.level < HOLDERS_LEVEL else {}
    return inheritable(tables, task.queue[0], dict(task.labels) | depths)


def inheritable(tables: TaskTables, namespace: str, labels: Mapping[str, str]) -> Labels:
    """Return the labels that can be passed on. If there are too many, those of limits are kept."""
    names = sorted([name for name in labels if name not in IDENTITY_LABELS])
    if len(names) > MAX_INHERITED:
        limits = [name for name in tables.scheduling.keyed if name[0] == namespace]
        used = {_keyed_by(tables, *name) for name in limits}
        names.sort(key=lambda name: name not in used and not name.startswith(DEPTH_LABEL))
    return labels_of({name: labels[name] for name in names[:MAX_INHERITED]})


def _keyed_by(tables: TaskTables, namespace: str, limit: str) -> str:
    found = tables.scheduling.limits.get((namespace, limit))
    return "" if found is None else found.by


def inherited_labels(
    tables: TaskTables, namespace: str, offered: Labels, own: Mapping[str, object]
) -> dict[str, str]:
    """Return the offered labels that a run does not set, and its depths. These replace any that it
    has copied from its parent."""
    labels, found = dict(offered), {}
    for name, value in offered:
        if not name.startswith(DEPTH_LABEL):
            if name not in own:
                found[name] = value
        elif (by := _keyed_by(tables, namespace, name[len(DEPTH_LABEL) :])) in labels:
            follows = name in own or value.endswith(INHERITED)
            if by not in own or (follows and str(own[by]) == labels[by]):
                found[name] = value
            elif name in own:  # it belongs to another tenant
                found[name] = "0"
    return found


def inherit(
    ctx: Context, tables: TaskTables, namespace: str, spec: TaskSpec, origin: Origin
) -> TaskSpec:
    """Return a spec with the labels and the tenant that it does not set."""
    if not origin.labels and not origin.tenant:
        return spec
    inherited = inherited_labels(tables, namespace, origin.labels, spec.labels)
    if origin.flow is not None and ctx.level < HOLDERS_LEVEL:
        legacy.mark_node(tables, namespace, spec, inherited)
    labels = spec.labels | inherited
    labels |= depths_below(origin.holders, labels, spec.labels)
    return replace(spec, labels=labels, needs=with_tenant(spec.needs, origin.tenant))


def note_inherited(ctx: Context, tables: TaskTables, serial: int, names: Iterable[str]) -> None:
    """Record which labels a new task has inherited."""
    shared = tables.share(tuple(names))
    if serial in tables.family.links:
        tables.family.links.edit(serial).inherited = shared
    elif shared and ctx.level >= HOLDERS_LEVEL and serial in tables.tasks:
        tables.family.unlinked.insert(serial, shared)


def with_tenant(needs: Needs | None, tenant: str) -> Needs | None:
    """Return needs with a fairness key, unless they have their own."""
    if not tenant or (needs is not None and needs.fairness_key):
        return needs
    return (needs or Needs())._replace(fairness_key=tenant)


def note_slot_taken(ctx: Context, tables: TaskTables, task: Task, limit: str) -> None:
    """Keep the children that a task already has from waiting for the slot that it has taken."""
    if tables.family.children.get(task.serial) is None:
        return
    if ctx.level >= HOLDERS_LEVEL:
        deepen_descendants(ctx, tables, task, limit)
    elif ctx.level >= LIFECYCLE_LEVEL:
        passed = dict(_labels_for_children(ctx, tables, task))
        by = _keyed_by(tables, task.queue[0], limit)
        legacy.deepen_children(ctx, tables, task, DEPTH_LABEL + limit, by, passed)
