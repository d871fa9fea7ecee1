"""The domain of extended retention. Its rows are those of `coord.core.tasks.extensions`."""

from __future__ import annotations

from collections.abc import Mapping, Sized
from typing import Any, Final

from coord.common.records import dataclass
from coord.core.base.access import Access, Need, Thing, Verb
from coord.core.base.bounds import check_range
from coord.core.base.context import Context
from coord.core.base.invariants import invariant
from coord.core.base.levels import EXTENSIONS_LEVEL
from coord.core.base.limits import Limits
from coord.core.base.refusal import Rejected
from coord.core.base.request import Done
from coord.core.base.timers import Timers
from coord.core.domain import Chore, CommandSpec, Domain, Follow, Retention
from coord.core.extensions.eviction import expire_keys, has_work, used_bytes, work
from coord.core.extensions.members import scan
from coord.core.extensions.state import ExtensionTables
from coord.core.state import State
from coord.core.tasks.extensions import DISK, MEMORY, RETENTION_KEYS_TIMER, Extensions
from coord.core.tasks.retention import extension_of
from coord.core.tasks.transitions import arm
from coord.core.topics.state import extension_of_id
from coord.core.workflows.lifecycle import transitions as workflows
from coord.core.workflows.state.records import TERMINAL

_MAX_BYTES: Final = 1 << 62


@dataclass(slots=True)
class EvictRuns:
    """Evict extended keys and runs until these bytes are freed. Only a leader submits it, because
    the cluster's quotas depend on its machine."""

    memory_bytes: int
    disk_bytes: int


def _validate(command: EvictRuns, level: int) -> Rejected | None:
    return check_range("memory_bytes", command.memory_bytes, 0, _MAX_BYTES) or check_range(
        "disk_bytes", command.disk_bytes, 0, _MAX_BYTES
    )


def _evict_runs(ctx: Context, tables: ExtensionTables, command: EvictRuns) -> Done:
    extensions = tables.tasks.extensions
    for scope, size in ((MEMORY, command.memory_bytes), (DISK, command.disk_bytes)):
        if size and scope in extensions.pools and scope not in extensions.pressure:
            extensions.pressure.insert(scope, used_bytes(ctx, tables, scope) - size)
    return Done(ctx.revision)


EVICT_RUNS: Final = CommandSpec(
    EvictRuns,
    _evict_runs,
    access=Access("evict runs", (Need(Verb.MANAGE, Thing.CLUSTER),), audited=lambda _: False),
    validate=_validate,
)


def _make_tables(limits: Limits, parts: Mapping[str, Any]) -> ExtensionTables:
    return ExtensionTables(parts["workflows"], parts["topics"])


def _rebuild(ctx: Context, tables: ExtensionTables) -> None:
    extensions = tables.tasks.extensions
    for serial, row in extensions.rows.items():
        extensions.index(serial, row)
        if row.until_ms and row.queue:
            task = tables.tasks.tasks[serial]
            task.extended = True
            arm(ctx, task)
        elif row.until_ms:
            workflow = tables.flows.workflows[serial]
            workflow.extended_until_ms = row.until_ms
            workflows.arm(ctx, workflow)


def _check(state: State) -> None:
    tables: ExtensionTables = state.parts["extensions"]
    extensions, expected = tables.tasks.extensions, Extensions()
    invariant(
        state.level >= EXTENSIONS_LEVEL or not extensions.rows.size, "extensions need their level"
    )
    expected.rows = extensions.rows
    for serial, row in extensions.rows.items():
        expected.index(serial, row)
        if row.queue:
            has_ended = serial in state.tasks and state.tasks[serial].finished
        else:
            workflow = tables.flows.workflows.get(serial)
            has_ended = workflow is not None and workflow.state in TERMINAL
        invariant(has_ended, "only a finished run can be evicted", serial)
    for stone in state.tombstones.values():
        if stone.extended:
            expected.add_key(*extension_of(stone))
    for key, known in tables.topics.known_ids.items():
        if known.extended:
            expected.add_key(*extension_of_id(key, known))
    for topic in tables.topics.topics.values():
        if topic.overdue.messages:
            expected.count_topic(*tables.topics.evictable(topic), 1)
    invariant(_derived(extensions) == _derived(expected), "indexes of extensions")
    marked = {task.serial for task in state.tasks.values() if task.extended}
    marked |= {one.serial for one in tables.flows.workflows.values() if one.extended_until_ms}
    roots = {serial for serial, row in extensions.rows.items() if not row.owner}
    invariant(marked == roots, "extended runs are marked", (marked, roots))


def _derived(extensions: Extensions) -> object:
    pools = {
        scope: (list(one.serials), list(one.keys), list(one.topics), one.tasks, one.size)
        for scope, one in extensions.pools.items()
    }
    members = {owner: list(serials) for owner, serials in extensions.members.items()}
    timers = len(extensions.scans), extensions.scans.deadline_of(RETENTION_KEYS_TIMER, 0)
    return pools, members, list(extensions.orphaned), timers


def _size(tables: ExtensionTables) -> int:
    return tables.tasks.extensions.size


def _scans(tables: ExtensionTables) -> Timers:
    return tables.tasks.extensions.scans


def _handle_due(ctx: Context, tables: ExtensionTables) -> None:
    """Continue the scans for members and purge expired keys, within a budget of their own."""
    left, scans = ctx.limits.max_expiries_per_batch, tables.tasks.extensions.scans
    while left > 0 and (due := scans.pop_due(ctx.now_ms)) is not None:
        kind, owner = due
        if kind == RETENTION_KEYS_TIMER:
            left -= expire_keys(ctx, tables, left)
        else:
            left -= max(1, scan(ctx, tables, owner, left))


def _pressure(tables: ExtensionTables) -> Sized:
    return tables.tasks.extensions.pressure


def _follow(ctx: Context, tables: ExtensionTables) -> None:
    done = work(ctx, tables, ctx.expiries_left // 2)
    ctx.expiries_left = max(0, ctx.expiries_left - done)


EXTENSIONS: Final = Domain(
    "extensions",
    tables=_make_tables,
    commands=(EVICT_RUNS,),
    rebuild=_rebuild,
    check=_check,
    size=_size,
    chore=Chore(450, has_work, work),
    follow=Follow(_pressure, _follow),
    retention=Retention(_scans, _handle_due),
)
