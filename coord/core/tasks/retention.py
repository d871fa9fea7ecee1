"""How long completed tasks are kept, and their idempotency keys.

A completed task is kept compactly: it loses its payload and its checkpoint, and
keeps its result. Such tasks form one line for each queue and retention period, oldest first, so
only the first of a line needs a timer. A purged task may leave a tombstone, which keeps its
idempotency key for as long as was promised. That happens because the default keeps keys longer than
results, or because the policy of the queue purged the task early.

    kept after the end            result                  idempotency key
    retention_ms was given        as long as that         as long as that
    completed, by default         RESULT_MS               KEY_MS
    dead or cancelled, by default KEY_MS                  KEY_MS

Dead and cancelled tasks keep their payloads, because they can be retried, and have a timer each.
Children are kept for their parents first (`coord.core.tasks.family`).

The table shows the guaranteed periods. While there is room (`coord.core.tasks.extensions`), a dead
task with the default retention stays longer, and so does a *lasting* key (see `has_lasting_key`):
for as long as its dead task, and at least for EXTENDED_KEY_MS after the end of any task."""

from __future__ import annotations

from typing import Final

from coord.core.base.bounds import may_be_beyond
from coord.core.base.context import Context
from coord.core.base.invariants import invariant
from coord.core.base.levels import EXTENSIONS_LEVEL, FORK_LEVEL, LASTING_KEYS_LEVEL
from coord.core.base.timers import Timers
from coord.core.base.values import Ref
from coord.core.blobs.attaching import drop_payload
from coord.core.tasks.accounting import (
    add_size,
    grow_task,
    is_compact,
    leave_journal,
    resize,
    take_off,
    task_size,
    tombstone_size,
)
from coord.core.tasks.extensions import (
    EXTENDED_KEY_MS,
    EXTENDED_MS,
    TASK_COUNT,
    ExtendedKey,
    Extension,
    Scope,
    namespace_scope,
    queue_scope,
)
from coord.core.tasks.queues.exclusion import forget_release
from coord.core.tasks.queues.records import Queue, Retained, Tombstone
from coord.core.tasks.records import RETENTION_TIMER, TASK_TIMER, UNKNOWN_ATTEMPT, Task
from coord.core.tasks.sparing import is_spared
from coord.core.tasks.states import COMPLETED, DEAD
from coord.core.tasks.tables import TaskTables

RESULT_MS: Final = 600_000
KEY_MS: Final = 3_600_000
_CHAT: Final = "chat/"


def has_payload(tables: TaskTables, task: Task) -> bool:
    """Return whether a task still has its payload. A completed one with a journal keeps it, so that
    it can be forked. Its `last_attempt` then stays set, since an empty payload would not tell."""
    return not is_compact(tables, task) or task.last_attempt is not None


def kept_ms(task: Task) -> int:
    """Return how long a task that has ended is kept."""
    return task.options.retention_ms or (RESULT_MS if task.state is COMPLETED else KEY_MS)


def purged_at_ms(task: Task) -> int:
    """Return when a finished task outside the lines is purged or extended."""
    return task.since_ms + (EXTENDED_MS if task.extended else kept_ms(task))


def may_last(ctx: Context, tables: TaskTables, serial: int) -> bool:
    """Return whether the key of a task, or the ID of a workflow, may outlast its guaranteed period.
    The SDKs draw those of called children and cleanups themselves, and the code of a spared parent
    may count on using one again."""
    if ctx.level < LASTING_KEYS_LEVEL:
        return False
    link = tables.family.links.get(serial)
    return link is None or not (link.called or link.cleanup or is_spared(ctx, tables, serial))


def has_lasting_key(ctx: Context, tables: TaskTables, task: Task) -> bool:
    """Return whether a task has a user's idempotency key, and the default retention."""
    key = task.idempotency_key
    if not key or task.options.retention_ms or _is_chat_key(key):
        return False
    return may_last(ctx, tables, task.serial)


def _is_chat_key(key: str) -> bool:
    """All released chat endpoints form the key of a turn from a prefix and a SHA-256 digest."""
    digest = key[len(_CHAT) :]
    return key.startswith(_CHAT) and len(digest) == 64 and not digest.strip("0123456789abcdef")


def key_outlasts(ctx: Context, tables: TaskTables, task: Task) -> bool:
    """Return whether the key of a finished task is to be extended if the task is purged now."""
    return task.since_ms + EXTENDED_KEY_MS > ctx.now_ms and has_lasting_key(ctx, tables, task)


def extend_key(ctx: Context, tables: TaskTables, task: Task) -> None:
    """Give an extended tombstone to a task that has just been purged together with its key."""
    queue = tables.queues.edit(task.queue)
    stone = _add_stone(tables, queue, task, early=False, lasting=True)
    queue.known_keys.put(stone.idempotency_key, stone.serial)
    _extend_stone(ctx, tables, stone.serial)


def _extend_stone(ctx: Context, tables: TaskTables, serial: int) -> None:
    stone = tables.tombstones.edit(serial)
    stone.extended = True
    tables.extensions.add_key(*extension_of(stone))
    if may_be_beyond(len(tables.tasks) + len(tables.tombstones), ctx.limits.max_tasks):
        tables.extensions.press(TASK_COUNT)  # it may take up a user's reserve


def extension_of(stone: Tombstone) -> tuple[ExtendedKey, tuple[Scope, ...], int]:
    """Return the arguments of `Extensions.add_key` for a tombstone."""
    scopes = (TASK_COUNT, namespace_scope(stone.queue[0]), queue_scope(stone.queue))
    key = ExtendedKey(stone.ended_ms + EXTENDED_KEY_MS, stone.serial)
    return key, scopes, tombstone_size(stone)


def count_extended_keys(tables: TaskTables, queue: Queue) -> int:
    """Return how many of a queue's tombstones can be evicted."""
    return len(tables.extensions.pool(queue_scope(queue.name)).keys)


def drop_extended_keys(
    ctx: Context, tables: TaskTables, queue: Queue, at_most: int, reason: str = ""
) -> int:
    """Purge the oldest extended tombstones of a queue, and return their number. With a `reason`,
    those that have not expired count as evicted."""
    keys = tables.extensions.pool(queue_scope(queue.name)).keys
    count = max(0, min(at_most, len(keys)))
    for _ in range(count):
        key = keys.first()
        drop_extended_stone(tables, key.serial)
        if reason and key.until_ms > ctx.now_ms:
            tables.extensions.count_key_eviction(reason)
    return count


def extend_task(ctx: Context, tables: TaskTables, task: Task) -> bool:
    """Keep a dead task whose default retention period has expired. Return whether it stays."""
    until_ms = task.since_ms + EXTENDED_MS
    qualifies = task.state is DEAD and not task.options.retention_ms and until_ms > ctx.now_ms
    if ctx.level < EXTENSIONS_LEVEL or not qualifies:
        return False
    if not has_lasting_key(ctx, tables, task):
        _expire_key(tables, task)
    row = task_extension(tables, task, task.since_ms + KEY_MS)
    row.until_ms, task.extended = until_ms, True
    tables.extensions.add(task.serial, row)
    ctx.timers.arm(TASK_TIMER, task.serial, until_ms)
    return True


def task_extension(tables: TaskTables, task: Task, since_ms: int) -> Extension:
    """Return the row for a task that would have been purged at `since_ms`."""
    row = Extension(task.queue[0], task.queue[1], since_ms, size=task.size)
    row.attached_size = tables.blobs.size_owned_by(task.serial)
    has_refs = any(isinstance(one, Ref) for one in (task.payload, task.checkpoint, task.result))
    row.on_disk = has_refs or task.journal_refs > 0 or row.attached_size > 0
    row.scan_ms = since_ms if task.serial in tables.family.children else 0
    return row


def expire_key_of_member(ctx: Context, tables: TaskTables, queue: Queue, key: str) -> None:
    """Free an idempotency key that is known only because the parent of its task is extended. Until
    another submit wants such a key, it stays, so that a retry of the parent finds its child."""
    serial = queue.known_keys.get(key) or 0
    if not tables.extensions.root_of(serial):
        return
    task, ends_ms = tables.tasks[serial], tables.extensions.rows[serial].since_ms
    if task.state is COMPLETED and not task.options.retention_ms:
        ends_ms += KEY_MS - RESULT_MS
    if has_lasting_key(ctx, tables, task):
        if task.state is DEAD:
            return
        ends_ms = max(ends_ms, task.since_ms + EXTENDED_KEY_MS)
    if ends_ms <= ctx.now_ms:
        _expire_key(tables, task)


def _expire_key(tables: TaskTables, task: Task) -> None:
    if task.idempotency_key:
        task = tables.tasks.edit(task.serial)
        tables.queues[task.queue].known_keys.pop(task.idempotency_key)
        task.idempotency_key, task.spec_digest = "", 0
        grow_task(tables, task, task_size(task, compact=is_compact(tables, task)) - task.size)


def stone_ends_ms(stone: Tombstone) -> int:
    """Return when a tombstone has been kept as long as was promised."""
    return stone.ended_ms + (stone.retention_ms or KEY_MS)


def keep_completed(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    """Append a task that has just completed to its line."""
    _compact(ctx, tables, queue, task)
    queue.completed_size += task.size
    line = line_of(queue, task.options.retention_ms)
    line.rows.append(task.serial)
    if len(line.rows) == 1:
        arm_line(tables, queue, task.options.retention_ms)


def keep_for_flow(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    """Keep a task that has just ended until its workflow purges it."""
    is_completed = task.state is COMPLETED
    if is_completed:
        ctx.refs.drop(task.queue[0], task.payload)
        ctx.refs.drop(task.queue[0], task.checkpoint)
        task.payload = b""
        task.checkpoint = b""
        task.last_attempt = None
        queue.kept_by_flows += 1
    resize(tables, queue, task, task_size(task, compact=is_completed))
    ctx.timers.disarm(TASK_TIMER, task.serial)
    if task.options.not_before_unix_ms:
        ctx.wall_timers.disarm(TASK_TIMER, task.serial)


def keep_for_parent(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    """Keep a child that has just completed outside the lines, until its parent releases it."""
    _compact(ctx, tables, queue, task)
    queue.kept_by_parents += 1


def _compact(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    if task.checkpoint:
        ctx.refs.drop(task.queue[0], task.checkpoint)
        task.checkpoint = b""
    if task.journal_size and ctx.level >= FORK_LEVEL:
        task.last_attempt = UNKNOWN_ATTEMPT  # see `has_payload`
    else:
        if task.serial in tables.blobs.owners:
            drop_payload(tables.blobs, task.serial, task.payload)
        ctx.refs.drop(task.queue[0], task.payload)
        task.payload, task.last_attempt = b"", None
    resize(tables, queue, task, task_size(task, compact=True))
    ctx.timers.disarm(TASK_TIMER, task.serial)
    if task.options.not_before_unix_ms:
        ctx.wall_timers.disarm(TASK_TIMER, task.serial)


def line_of(queue: Queue, retention_ms: int) -> Retained:
    """Return the line for a retention period, and create it if necessary."""
    line = queue.retained.get(retention_ms)
    if line is None:
        line = queue.retained[retention_ms] = Retained()
    return line


def arm_line(tables: TaskTables, queue: Queue, retention_ms: int) -> None:
    """Set the timer of a line for its first entry, or remove the line if it is empty."""
    line = queue.retained[retention_ms]
    ends = []
    if line.rows:
        first = tables.tasks[line.rows.first()]
        ends.append(first.since_ms + kept_ms(first))
    if line.stones:
        ends.append(stone_ends_ms(tables.tombstones[line.stones[0]]))
    if ends:
        tables.retention_timers.arm(RETENTION_TIMER, (queue.name, retention_ms), min(ends))
    else:
        del queue.retained[retention_ms]
        tables.retention_timers.disarm(RETENTION_TIMER, (queue.name, retention_ms))


def retention_timers(tables: TaskTables) -> Timers:
    """Return the timers of all lines."""
    return tables.retention_timers


def forget_due(ctx: Context, tables: TaskTables) -> None:
    """Purge what has outlived its retention period, up to a limit for each batch. This has a budget
    of its own, so that one tenant's finished tasks do not delay another's leases."""
    left = ctx.limits.max_expiries_per_batch
    timers = tables.retention_timers
    while left and (due := timers.pop_due(ctx.now_ms)) is not None:
        name, retention_ms = due[1]
        queue = tables.queues.edit(name)
        left -= _forget_due_of(ctx, tables, queue, retention_ms, left)
        arm_line(tables, queue, retention_ms)


def _forget_due_of(
    ctx: Context, tables: TaskTables, queue: Queue, retention_ms: int, at_most: int
) -> int:
    line, now_ms = queue.retained[retention_ms], ctx.now_ms
    done = 0
    while done < at_most and line.stones:
        stone = tables.tombstones[line.stones[0]]
        if stone_ends_ms(stone) > now_ms:
            break
        if stone.lasting:
            _extend_stone(ctx, tables, line.stones.popleft())
        else:
            drop_first_stone(tables, queue, line)
        done += 1
    while done < at_most and line.rows:
        task = tables.tasks[line.rows.first()]
        if task.since_ms + kept_ms(task) > now_ms:
            break
        # Only the default keeps keys for longer than results.
        forget_first(ctx, tables, queue, line, leave_stone=not retention_ms, early=False)
        done += 1
    return done


def forget_first(
    ctx: Context,
    tables: TaskTables,
    queue: Queue,
    line: Retained,
    *,
    leave_stone: bool,
    early: bool,
) -> None:
    """Purge the first completed task of a line. With `leave_stone`, its idempotency key gets a
    tombstone. This takes no revision, because no client can wait for it. The caller arms the
    line."""
    task = tables.tasks[line.rows.popleft()]
    # This needs the link to its parent, which is removed with the task.
    lasting = task.idempotency_key != "" and has_lasting_key(ctx, tables, task)
    _remove(ctx, tables, queue, task.serial)
    if early:
        queue.forgotten_early_total += 1
    if not task.idempotency_key:
        return
    if leave_stone:
        line.stones.append(_add_stone(tables, queue, task, early=early, lasting=lasting).serial)
    else:
        queue.known_keys.pop(task.idempotency_key)


def forget_completed(ctx: Context, tables: TaskTables, queue: Queue, task: Task) -> None:
    """Purge a task from anywhere in its line, together with its idempotency key."""
    retention_ms = task.options.retention_ms
    queue.retained[retention_ms].rows.remove(task, tables.tasks)
    _remove(ctx, tables, queue, task.serial)
    if task.idempotency_key:
        queue.known_keys.pop(task.idempotency_key)
    arm_line(tables, queue, retention_ms)


def _remove(ctx: Context, tables: TaskTables, queue: Queue, serial: int) -> None:
    task = tables.tasks.remove(serial)
    invariant(task.state is COMPLETED, "what is retained is completed", serial)
    queue.completed.remove(serial)
    queue.completed_size -= task.size
    take_off(ctx, tables, queue, task)
    leave_journal(tables, task)
    tables.family.remove(ctx, serial, task.token)
    tables.extensions.remove(serial)
    if tables.spared.size and serial in tables.spared:
        tables.spared.remove(serial)
    if tables.released_keys.size:
        forget_release(tables, task)
    if serial in tables.blobs.owners:
        tables.blobs.left_owners.add(serial)
    tables.prefixes.task_purged(serial)


def _add_stone(
    tables: TaskTables, queue: Queue, task: Task, *, early: bool, lasting: bool
) -> Tombstone:
    stone = Tombstone(
        task.serial,
        queue.name,
        task.idempotency_key,
        task.spec_digest,
        task.mod_revision,
        task.since_ms,
        task.options.retention_ms,
        early,
        lasting,
        state=int(task.state),
    )
    tables.tombstones.insert(stone.serial, stone)
    queue.stones += 1
    add_size(tables, queue, tombstone_size(stone))
    return stone


def drop_first_stone(tables: TaskTables, queue: Queue, line: Retained) -> None:
    """Purge the first tombstone of a line. The caller arms the line."""
    _drop_stone(tables, queue, line.stones.popleft())


def drop_extended_stone(tables: TaskTables, serial: int) -> None:
    """Purge an extended tombstone."""
    stone = tables.tombstones[serial]
    tables.extensions.remove_key(*extension_of(stone))
    _drop_stone(tables, tables.queues.edit(stone.queue), serial)


def _drop_stone(tables: TaskTables, queue: Queue, serial: int) -> None:
    stone = tables.tombstones.remove(serial)
    queue.stones -= 1
    add_size(tables, queue, -tombstone_size(stone))
    queue.known_keys.pop(stone.idempotency_key)


def drop_early(ctx: Context, tables: TaskTables, queue: Queue) -> bool:
    """Purge the oldest completed task early, but keep its idempotency key. Return False if there is
    none."""
    oldest, oldest_end = -1, 0
    for retention_ms, line in queue.retained.items():
        if line.rows:
            ended = tables.tasks[line.rows.first()].mod_revision
            if oldest < 0 or ended < oldest_end:
                oldest, oldest_end = retention_ms, ended
    if oldest < 0:
        return False
    forget_first(ctx, tables, queue, queue.retained[oldest], leave_stone=True, early=True)
    arm_line(tables, queue, oldest)
    return True
