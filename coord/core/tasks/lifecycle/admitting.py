"""The admission of new tasks, in this order:

1. They get their declared options, and then inherit the labels and the tenant of their origin.
2. Quotas, bounds and the overlap policy are checked, for the batch as a whole.
3. Each gets its version and trace, and is created (`coord.core.tasks.lifecycle.creation`).
4. Its debounce and the strategy of its key are applied, and only then the cache is tried."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from coord.common.records import NamedTuple
from coord.core.base import bounds
from coord.core.base.access import Verb
from coord.core.base.context import Context
from coord.core.base.levels import LIFECYCLE_LEVEL, QUOTAS_LEVEL
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected
from coord.core.base.traces import merged_trace
from coord.core.scheduling.gangs import in_gang
from coord.core.scheduling.needs import Needs
from coord.core.scheduling.versions import AppVersion
from coord.core.tasks.conflicts import check_conflicts
from coord.core.tasks.declared.options import with_declared
from coord.core.tasks.declared.records import PayloadReading
from coord.core.tasks.lifecycle.creation import create_task, queue_for_edit, replaced_by_each
from coord.core.tasks.lifecycle.inheriting import inherit, note_inherited, with_tenant
from coord.core.tasks.lifecycle.origins import (
    CACHE,
    DEBOUNCE,
    DECLARED,
    OVERLAP,
    QUOTA,
    Origin,
    applies,
)
from coord.core.tasks.lifecycle.readmitting import exclusive_run
from coord.core.tasks.overlap import scheduled_run
from coord.core.tasks.queues.quota import (
    Digests,
    check_bounds,
    check_gang,
    check_pins,
    check_submit,
)
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.records import task_id_of
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.versioning import pinned_needs

_CLEANUPS_BEYOND_QUOTA: Final = 10
_KEYED_CLEANUP: Final = (
    "a cleanup cannot have a concurrency key, because other tasks of that key could replace it or"
    " wait behind it: use a named limit"
)


class Submitted(NamedTuple):
    """One (task_id, revision, existed) per task, in order."""

    tasks: tuple[tuple[str, int, bool], ...]


def admit(
    ctx: Context,
    tables: TaskTables,
    given: list[TaskSpec],
    origin: Origin | None = None,
    *,
    gang: bool = False,
    refuse_infeasible: bool = False,
    version: str = "",
    traces: tuple[str, ...] = (),
    readings: tuple[PayloadReading, ...] = (),
) -> Rejected | Submitted:
    """Create all tasks whose idempotency keys are new, or none. Each takes a revision, which is
    also its ID. A plain submit has no origin. The options are those of `SubmitTasks`."""
    specs, declared = given, tables.declared
    run, inherited = ("", "") if origin is None else (origin.version, origin.trace)
    if declared.affected and declared.affects(ctx.namespace, given) and applies(DECLARED, origin):
        parent = origin.link.parent if origin is not None and origin.link is not None else 0
        completed = with_declared(ctx, tables, given, run, version, readings, gang, parent)
        if isinstance(completed, Rejected):
            return completed
        specs = completed
    stated = specs
    if origin is not None:
        specs = [_as_admitted(ctx, tables, ctx.namespace, spec, origin) for spec in specs]
    digests: Digests | Rejected = {}
    if ctx.level >= QUOTAS_LEVEL:  # everything is accepted below it
        digests = _check(ctx, tables, specs, given, origin, gang, refuse_infeasible, version)
    if isinstance(digests, Rejected):
        return digests
    needs = in_gang(specs[0].needs, ctx.revision + 1, len(specs)) if gang else None
    replaced = replaced_by_each(len(specs))
    queue: Queue | None = None
    submitted = []
    for spec in specs:
        if queue is None or spec.queue != queue.name[1]:  # mostly, all go to one queue
            queue = queue_for_edit(tables, ctx.name(spec.queue))
        known = queue.known_keys.get(spec.idempotency_key) if spec.idempotency_key else None
        if known is not None:
            submitted.append((task_id_of(known), known, True))
            continue
        digest = digests.get((spec.queue, spec.idempotency_key), 0) if digests else 0
        own = needs or spec.needs
        if tables.scheduling.versions.exist:
            own = pinned_needs(tables, queue.name, spec.type, own, run, version)
            needs = needs and own  # a gang has one version
        stated_trace = traces[len(submitted) % len(traces)] if traces else ""
        trace = merged_trace(ctx.level, stated_trace, inherited) if stated_trace else inherited
        serial = create_task(ctx, tables, queue, spec, own, digest, replaced, origin, trace)
        if origin is not None and origin.labels:
            note_inherited(ctx, tables, serial, _not_set_by(stated[len(submitted)], origin))
        submitted.append((task_id_of(serial), serial, False))
        if origin is not None and applies(OVERLAP, origin):
            _join_schedule(ctx, tables, serial)
    return Submitted(tuple(submitted))


def check_admission(
    ctx: Context, tables: TaskTables, queue: Name, kind: str, needs: Needs | None, origin: Origin
) -> Rejected | None:
    """The first half of `admit`, for a workflow. It records its task between the two halves,
    because the task may end as soon as it is created."""
    assert not applies(QUOTA, origin)
    return check_bounds(ctx, tables, queue, kind, with_tenant(needs, origin.tenant))


def admit_checked(
    ctx: Context,
    tables: TaskTables,
    queue: Name,
    spec: TaskSpec,
    needs: Needs | None,
    origin: Origin,
) -> None:
    """The second half of `admit`. `needs` replace those of the spec, and include the version."""
    stated, spec = spec, _as_admitted(ctx, tables, queue[0], spec, origin)
    needs = with_tenant(needs, origin.tenant)
    serial = create_task(ctx, tables, queue_for_edit(tables, queue), spec, needs, 0, 1, origin, "")
    if origin.labels:
        note_inherited(ctx, tables, serial, _not_set_by(stated, origin))


def _not_set_by(stated: TaskSpec, origin: Origin) -> list[str]:
    return [name for name, _ in origin.labels if name not in stated.labels]


def _as_admitted(
    ctx: Context, tables: TaskTables, namespace: str, spec: TaskSpec, origin: Origin
) -> TaskSpec:
    if spec.cache_ms and not applies(CACHE, origin):
        spec = replace(spec, cache_ms=0)
    if (spec.debounce_ms or spec.debounce_max_wait_ms) and not applies(DEBOUNCE, origin):
        spec = replace(spec, debounce_ms=0, debounce_max_wait_ms=0)
    return inherit(ctx, tables, namespace, spec, origin)


def _check(
    ctx: Context,
    tables: TaskTables,
    specs: list[TaskSpec],
    given: list[TaskSpec],
    origin: Origin | None,
    gang: bool,
    refuse_infeasible: bool,
    version: str,
) -> Rejected | Digests:
    """Return why a batch is refused, or the digests of its new tasks that have a key. Digests cover
    what was `given`, so that a repeated submit matches whatever it would inherit."""
    owner = 0 if origin is None else origin.cleans_up
    for spec in specs:
        if owner and spec.needs is not None and spec.needs.concurrency_key:
            return bounds.invalid("concurrency_key", _KEYED_CLEANUP)
        if invalid := check_conflicts(spec):
            return invalid
    is_exempt = owner > 0 and _may_exceed_quota(tables, owner)
    checked = check_submit(ctx, tables, specs, given, refuse_infeasible, is_exempt)
    if isinstance(checked, Rejected):
        return checked
    refused = check_gang(ctx, tables, specs, refuse_infeasible) if gang else None
    if origin is not None and applies(OVERLAP, origin) and ctx.level >= LIFECYCLE_LEVEL:
        for spec in specs:
            run = scheduled_run(ctx.name(spec.queue), spec.labels)
            is_new = not spec.idempotency_key or (spec.queue, spec.idempotency_key) in checked
            refused = refused or (tables.schedules.check(run) if run and is_new else None)
    if refused is None and (version or tables.scheduling.versions.exist):
        refused = _admit_versions(ctx, tables, specs, version)
    return checked if refused is None else refused


def _may_exceed_quota(tables: TaskTables, run: int) -> bool:
    """A run that its quota has admitted must be able to register its first cleanups."""
    count = tables.family.controls.pending.count(run)
    return count < _CLEANUPS_BEYOND_QUOTA and not tables.family.is_cleanup(run)


def _admit_versions(
    ctx: Context, tables: TaskTables, specs: list[TaskSpec], version: str
) -> Rejected | None:
    """Return why the tasks cannot get versions, or None. In that case, record that the submitter's
    version handles them."""
    queues = tuple(dict.fromkeys([spec.queue for spec in specs]))
    for queue in queues:
        refused = check_pins(ctx, tables.queues.get(ctx.name(queue)))
        if refused is not None:
            return refused
    if not version:
        return None
    declared = AppVersion(version, queues, tuple(dict.fromkeys([spec.type for spec in specs])))
    found = tables.scheduling.versions.declare(ctx, declared, Verb.SUBMIT)
    return found if isinstance(found, Rejected) else None


def _join_schedule(ctx: Context, tables: TaskTables, serial: int) -> None:
    run = exclusive_run(tables, tables.tasks[serial], ctx.level)
    if run is not None:
        tables.schedules.adopt(run)
