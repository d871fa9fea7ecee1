"""Looking inside values that are on disk: for computed options, and to cut or join JSON lists.

The state machine never reads the disk. It has the bytes of a reference only while it applies an
entry that carries them, as when a task has just returned the list that a map wants. Otherwise the
job *waits*, before it has changed anything. The leader reads the values and logs them again
(`coord.core.workflows.operations.supply`), and the job runs again in that entry."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.base.values import MAX_READ_BYTES, Ref, Value, inline_only
from coord.core.workflows.state.holding import drop_values
from coord.core.workflows.state.records import Job, JobKind, WaitKey, Workflow
from coord.core.workflows.state.tables import FlowTables, waiting_size

_READ_AHEAD_BYTES: Final = 1024 * 1024


def are_at_hand(ctx: Context, values: Iterable[Value]) -> bool:
    """Return whether `plain` can be called for all of these values."""
    return all(ctx.refs.at_hand(value) is not None for value in values)


def plain(ctx: Context, value: Value) -> bytes:
    """Return the bytes of a value that is at hand."""
    found = ctx.refs.at_hand(value)
    return inline_only(value) if found is None else found


def too_much_to_read() -> Rejected:
    """The refusal of a step whose values are not at hand although it did not have to wait."""
    return limit_exceeded("bytes_that_one_node_looks_inside", MAX_READ_BYTES)


def wait_for_values(
    ctx: Context, tables: FlowTables, job: Job, needed: list[Value], later: Iterable[Value] = ()
) -> bool:
    """Return True, and set a job aside, if it needs values that are not at hand and that the leader
    can supply. The first of the values that it needs `later` are supplied with them."""
    if are_at_hand(ctx, needed):
        return False
    refs = {one: None for one in needed if isinstance(one, Ref)}
    size = sum([one.size for one in refs])
    if size > MAX_READ_BYTES:
        return False
    for value in later:
        if isinstance(value, Ref) and value not in refs:
            size += value.size
            if size > _READ_AHEAD_BYTES:
                break
            refs[value] = None
    key, namespace = wait_key(job), tables.workflows[job.workflow].name[0]
    for ref in refs:
        ctx.refs.hold(namespace, ref)
    if key in tables.waiting:
        _remove(ctx, tables, key)
    tables.waiting.insert(key, tuple(refs))
    tables.size += waiting_size(tuple(refs))
    return True


def wait_key(job: Job) -> WaitKey:
    """Return the key of a job in `FlowTables.waiting`."""
    return (job.workflow, int(job.kind), job.node, job.at)


def end_wait(ctx: Context, tables: FlowTables, key: WaitKey) -> None:
    """Queue a waiting job again, unless its workflow is being purged."""
    serial, kind, place, at = key
    _remove(ctx, tables, key)
    if tables.workflows[serial].retention_ms:
        tables.jobs.append(Job(kind, serial, place, at))
    child = tables.workflows.get(at) if kind == JobKind.CHILD_ENDED else None
    if child is not None and not child.retention_ms:
        tables.jobs.append(Job(JobKind.FORGET, at))


def end_waits_of(ctx: Context, tables: FlowTables, workflow: Workflow, at_most: int) -> int:
    """Remove up to so many waiting jobs of a workflow that is being purged. Return their number."""
    found = _waits_of(tables, workflow, max(0, at_most))
    for key in found:
        end_wait(ctx, tables, key)
    return len(found)


def waits_for_values(tables: FlowTables, workflow: Workflow) -> bool:
    """Return whether a job of a workflow is waiting."""
    return bool(_waits_of(tables, workflow, 1))


def _waits_of(tables: FlowTables, workflow: Workflow, at_most: int) -> list[WaitKey]:
    keys = tables.waiting.keys_between((workflow.serial, 0, 0, 0), (workflow.serial + 1, 0, 0, 0))
    return list(islice(keys, at_most))


def is_awaited(tables: FlowTables, child: Workflow) -> bool:
    """Return whether the parent of a workflow waits for values in order to take its result. Until
    then it must not be purged."""
    parent, place, _ = child.parent
    return wait_key(Job(JobKind.CHILD_ENDED, parent, place, child.serial)) in tables.waiting


def _remove(ctx: Context, tables: FlowTables, key: WaitKey) -> None:
    refs = tables.waiting.remove(key)
    tables.size -= waiting_size(refs)
    drop_values(ctx, tables.workflows[key[0]], refs)
