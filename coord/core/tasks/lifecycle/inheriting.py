"""What a task passes on to its children: labels, tenant, version and trace.

An inherited label selects the same key of a limit, so a tenant pays for all its descendants. But a
child must not wait for a slot that its own ancestor holds. Below such an ancestor, tasks use the
tenant's key of the next *depth*. Tasks wait only for deeper ones, so no cycle can form.

A task that sets the label itself competes with ancestors that did so too. It goes deeper only below
a holder that inherited the label, which is marked in the value of the depth label."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.base.refusal import Rejected
from coord.core.base.request import Labels, labels_of
from coord.core.scheduling.limits.depths import DEPTH_LABEL, next_depth
from coord.core.scheduling.needs import Needs
from coord.core.scheduling.versions import version_in
from coord.core.tasks.attempts.leases import ItemOutcome, held_under
from coord.core.tasks.attempts.reservations import held_limits
from coord.core.tasks.family import Link, Parent
from coord.core.tasks.labels import IDENTITY_LABELS
from coord.core.tasks.lifecycle.hedges import is_hedged
from coord.core.tasks.lifecycle.origins import LIFECYCLE_LEVEL, Kind, Origin
from coord.core.tasks.records import Task, serial_of
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import relabel

MAX_INHERITED: Final = 64
_INHERITED: Final = " inherited"
_INHERITED_TOP: Final = "0" + _INHERITED
_DEEPENED_AT_ONCE: Final = 100


def origin_of_child(ctx: Context, tables: TaskTables, parent: Parent) -> Origin | Rejected:
    """Return what the children of a task inherit. The caller must hold that task."""
    held = held_under(ctx, tables, parent.task_id, parent.fencing_token)
    if isinstance(held, ItemOutcome) and held.rejected is not None:
        return held.rejected
    task = tables.tasks[serial_of(parent.task_id)]
    hedged, inherits = parent.hedged or is_hedged(tables, task), ctx.level >= LIFECYCLE_LEVEL
    return Origin(
        Kind.HEDGE if hedged else Kind.CHILD,
        _labels_for_children(tables, task) if inherits and task.labels else (),
        task.needs.fairness_key if inherits and task.needs is not None else "",
        version_in(task.needs),
        trace_of(tables, task),
        Link(task.serial, False, parent.called, hedged),
    )


def trace_of(tables: TaskTables, task: Task) -> str:
    """Return the trace context of a task, or of its workflow."""
    return task.trace if task.flow is None else tables.flows.trace_of(task)


def _labels_for_children(tables: TaskTables, task: Task) -> Labels:
    labels, depths = dict(task.labels), {}
    for name, _ in held_limits(task):
        limit = tables.scheduling.limits.get(name)
        if limit is not None and limit.slots is not None and labels.get(limit.by):
            top = _INHERITED_TOP if _has_inherited(tables, task, limit.by) else ""
            depths[DEPTH_LABEL + name[1]] = next_depth(labels.get(DEPTH_LABEL + name[1], top))
    return inheritable(tables, task.queue[0], {**labels, **depths})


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
            follows = name in own or value.endswith(_INHERITED)
            if by not in own or (follows and str(own[by]) == labels[by]):
                found[name] = value
            elif name in own:  # it belongs to another tenant
                found[name] = "0"
    return found


def inherit(tables: TaskTables, namespace: str, spec: TaskSpec, origin: Origin) -> TaskSpec:
    """Return a spec with the labels and the tenant that it does not set."""
    if not origin.labels and not origin.tenant:
        return spec
    labels = inherited_labels(tables, namespace, origin.labels, spec.labels)
    # A node has no link in which `note_inherited` could record this.
    demands = None if spec.needs is None or origin.flow is None else spec.needs.demands
    for name, _ in () if demands is None else demands.limits:
        limit = tables.scheduling.limits.get((namespace, name))
        if limit is not None and limit.slots is not None and limit.by in labels:
            labels.setdefault(DEPTH_LABEL + name, _INHERITED_TOP)
    return replace(spec, labels=spec.labels | labels, needs=with_tenant(spec.needs, origin.tenant))


def note_inherited(tables: TaskTables, serial: int, stated: TaskSpec, origin: Origin) -> None:
    """Record which labels a new child has inherited. `stated` is its spec from before `inherit`."""
    if serial in tables.family.links:
        names = tuple([name for name, _ in origin.labels if name not in stated.labels])
        tables.family.links.edit(serial).inherited = tables.share(names)


def _has_inherited(tables: TaskTables, task: Task, label: str) -> bool:
    link = tables.family.links.get(task.serial)
    return link is not None and label in link.inherited


def with_tenant(needs: Needs | None, tenant: str) -> Needs | None:
    """Return needs with a fairness key, unless they have their own."""
    if not tenant or (needs is not None and needs.fairness_key):
        return needs
    return (needs or Needs())._replace(fairness_key=tenant)


def deepen_children(ctx: Context, tables: TaskTables, parent: Task, limit: str) -> None:
    """A task has taken a slot after it submitted children, and may now wait for them. Move the
    newest ones that have yet to start to the next depth."""
    children = tables.family.children.get(parent.serial)
    if children is None or ctx.level < LIFECYCLE_LEVEL:
        return
    passed, name = dict(_labels_for_children(tables, parent)), DEPTH_LABEL + limit
    by = _keyed_by(tables, parent.queue[0], limit)
    if name not in passed or by not in passed:
        return
    for serial in list(islice(children.between(None, None, (True, True), True), _DEEPENED_AT_ONCE)):
        child = tables.tasks.get(serial)
        if child is None or child.finished or child.lease is not None:
            continue
        labels = dict(child.labels)
        follows = _has_inherited(tables, child, by) or passed[name].endswith(_INHERITED)
        if follows and labels.get(by) == passed[by] and labels.get(name) != passed[name]:
            relabel(ctx, tables, tables.tasks.edit(serial), {**labels, name: passed[name]})
