"""The command with which a worker claims ready tasks."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field
from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access, Need, Span, Thing, Verb, only
from coord.core.base.bounds import check_queues, check_range, check_ttl, invalid, validate_name
from coord.core.base.context import Context
from coord.core.base.levels import BOUNDS_LEVEL, DIALECTS_LEVEL, PINS_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected, session_required
from coord.core.base.values import size_of
from coord.core.domain import CommandSpec
from coord.core.scheduling.lanes import NO_RANK
from coord.core.scheduling.picking import Picker
from coord.core.state import State
from coord.core.tasks import legacy
from coord.core.tasks.attempts.leases import time_out_waiting
from coord.core.tasks.attempts.suspension import halt_at_claim, is_halted
from coord.core.tasks.commands.shared import LIMIT_KEY_US
from coord.core.tasks.declared.early import awaits_options
from coord.core.tasks.pinning import follow_workflow, late_lineage, pin_at_claim
from coord.core.tasks.queues.ranks import view_for
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.queues.reserving import assigns_tasks, picker_for
from coord.core.tasks.records import Lease, Task, serial_of_rank, task_id_of
from coord.core.tasks.sparing import spare_if_new
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import claim, is_overdue
from coord.core.tasks.versioning import late_version, pin_late, pin_to_holder

CLAIM_US: Final = 9
CLASS_US: Final = 2

_UNBOUNDED: Final = 1 << 62
_MAX_DIALECT_CHARS: Final = 64
_DIALECT_CHARS: Final = "abcdefghijklmnopqrstuvwxyz0123456789._-"

HandedOut = tuple[str, int, int, int]
"""As in `Claimed`."""


@dataclass(slots=True)
class ClaimTasks:
    """Claim ready tasks. A worker may change any field when it repeats a claim."""

    queues: tuple[str, ...] = field(hash=False)
    max_tasks: int = field(hash=False)
    lease_ttl_ms: int = field(hash=False)
    worker: str = field(default="", hash=False)
    journal_dialect: str = field(default="", hash=False)  # ignored below DIALECTS_LEVEL
    is_of_earlier_release: bool = field(default=False, hash=False)  # the worker is


class Claimed(NamedTuple):
    """One (task_id, fencing_token, attempt, lease_ttl_ms) for each claimed task. The rest of what a
    worker needs is read from the task while this fencing token is current."""

    tasks: tuple[tuple[str, int, int, int], ...]


def _claimed_queues(state: State, namespace: str, command: ClaimTasks) -> Iterable[Span]:
    return [only(queue) for queue in command.queues]


def _queue_names(command: ClaimTasks) -> str:
    return ",".join(command.queues)


def validate_claim(command: ClaimTasks, level: int) -> Rejected | None:
    if not command.queues:
        return invalid("queues", f"queues is empty; name 1 to {LIMITS.max_queues_per_call}")
    return (
        check_queues(command.queues)
        or check_range("max_tasks", command.max_tasks, 1, LIMITS.max_batch_items)
        or check_ttl("lease_ttl_ms", command.lease_ttl_ms)
        or validate_name("worker", command.worker, empty_allowed=True)
        or (_check_dialect(command.journal_dialect) if level >= DIALECTS_LEVEL else None)
    )


def _check_dialect(dialect: str) -> Rejected | None:
    if len(dialect) <= _MAX_DIALECT_CHARS and not dialect.strip(_DIALECT_CHARS):
        return None
    return invalid(
        "journal_dialect",
        f"journal_dialect must have at most {_MAX_DIALECT_CHARS} lowercase letters, digits, dots,"
        " hyphens and underscores",
    )


def _claim_cost(state: State, namespace: str, command: ClaimTasks) -> int:
    ready = classes = 0
    for name in command.queues:
        queue = state.queues.get((namespace, name))
        if queue is not None:
            ready += len(queue.ready)
            classes += len(queue.ready.special)
    each = CLAIM_US + (LIMIT_KEY_US if classes and state.parts["scheduling"].keyed else 0)
    return min(command.max_tasks, ready) * each + classes * CLASS_US


def _claim(ctx: Context, tables: TaskTables, command: ClaimTasks) -> Rejected | Claimed:
    """Assign ready tasks: queue by queue as named, and each queue in its own order. From
    BOUNDS_LEVEL on, assign no more than fit into one reply, but at least one."""
    session_id = ctx.session_id
    if not session_id:
        return session_required("claiming")
    claimed: list[HandedOut] = []
    worker = tables.share(command.worker)
    room = ctx.limits.max_claim_bytes if ctx.level >= BOUNDS_LEVEL else _UNBOUNDED
    has_versions = tables.scheduling.versions.exist
    for queue in command.queues:
        name = ctx.name(queue)
        known = tables.queues.get(name)
        if known is None or not assigns_tasks(ctx, tables, known):
            continue
        if len(claimed) == command.max_tasks:
            break
        tables.queues.edit(name)
        ready = known.ready if known.plain else view_for(tables, known, session_id)
        picker = (
            picker_for(ctx, tables, name, ready, session_id)
            if tables.scheduling.rivals
            else Picker(ctx, tables.scheduling, name, ready, session_id)  # nothing can be reserved
        )
        while len(claimed) < command.max_tasks and (rank := picker.next_rank()) != NO_RANK:
            task = tables.tasks[serial_of_rank(rank)]
            may_end = task.dies_at_ms or task.options.schedule_to_start_timeout_ms
            if may_end and is_overdue(ctx, task):
                if not end_overdue(ctx, tables, task):
                    break
                continue
            waits = (task.cache_key and tables.cache.awaits_offer(task)) or (
                task.options.early and awaits_options(tables, task)
            )
            is_late = (has_versions and late_version(tables, task)) or late_lineage(tables, task)
            if waits or is_late or is_halted(tables, task):
                if waits or not _divert(ctx, tables, task):
                    break
                continue
            room -= claim_size(ctx.level, tables, task)
            if room < 0 and claimed:
                return Claimed(tuple(claimed))
            claimed.append(hand_out(ctx, tables, known, task, session_id, worker, command))
        if picker.is_held:  # slots that a gang waits for do not go to queues that come later
            break
    return Claimed(tuple(claimed))


def _divert(ctx: Context, tables: TaskTables, task: Task) -> bool:
    """Have a ready task follow its workflow, which is halted or has been pinned since.
    Return False if this entry has done enough."""
    if is_halted(tables, task):
        return halt_at_claim(ctx, tables, task)
    if lineage := late_lineage(tables, task):
        return follow_workflow(ctx, tables, task, lineage)
    return pin_late(ctx, tables, task, late_version(tables, task))


def end_overdue(ctx: Context, tables: TaskTables, task: Task) -> bool:
    """Time out a ready task, because an overdue task is never assigned. Return False if this entry
    has used up its expiry budget."""
    if not ctx.expiries_left:
        return False
    ctx.expiries_left -= 1
    time_out_waiting(ctx, tables, task)
    return True


def claim_size(level: int, tables: TaskTables, task: Task) -> int:
    """Return the approximate bytes that a task takes in the reply to a claim."""
    size = size_of(task.payload)
    if task.checkpoint:
        size += size_of(task.checkpoint)
    if task.flow is not None:
        size += tables.flows.input_size(level, task)
    return size


def hand_out(
    ctx: Context,
    tables: TaskTables,
    queue: Queue,
    task: Task,
    session_id: int,
    worker: str,
    command: ClaimTasks,
) -> HandedOut:
    """Assign a ready task. `worker` is the worker's name, as one object that its tasks share."""
    task, ttl_ms = tables.tasks.edit(task.serial), command.lease_ttl_ms
    now_ms, options = ctx.now_ms, task.options
    attempt_ms, progress_ms = options.attempt_timeout_ms, options.progress_timeout_ms
    lease = Lease(
        session_id,
        worker,
        ttl_ms,
        now_ms + ttl_ms,
        now_ms + attempt_ms if attempt_ms else 0,
        now_ms + progress_ms if progress_ms else 0,
    )
    if command.journal_dialect and ctx.level >= DIALECTS_LEVEL:
        lease.dialect = tables.share(command.journal_dialect)
    if command.is_of_earlier_release:
        spare_if_new(ctx, tables, task)
    token = claim(ctx, tables, queue, task, lease)
    if tables.scheduling.versions.exist:
        pin_to_holder(ctx, tables, task, lease)
    if ctx.level >= PINS_LEVEL:
        pin_at_claim(ctx, tables, task, lease)
    return (task_id_of(task.serial), token, task.attempt, ttl_ms)


CLAIM: Final = CommandSpec(
    ClaimTasks,
    _claim,
    access=Access(
        "coord.v1.Tasks/Claim", (Need(Verb.WORK, Thing.QUEUE, _claimed_queues),), _queue_names
    ),
    validate=validate_claim,
    cost=_claim_cost,
    legacy_digest=legacy.claim_digest,
)

COMMANDS: Final[tuple[CommandSpec, ...]] = (CLAIM,)
