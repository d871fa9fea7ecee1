"""The work for which the locks and turns of a run wait after the run has left them.

A block of `ctx.lock` *covers* the children that were called inside it, and those that they call.
A *turn* is a concurrency key or a schedule. It covers the run and those of its descendants whose
cleanups are triggered, and counts as the run's block number 0.

A row of `Controls.covered` lasts until its task or workflow and that one's cleanups have ended.
`coord.core.children.waiting` removes it, and passes the turns on."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import OUTLASTING_LEVEL, POSTPONED_WORK_LEVEL
from coord.core.base.names import Name
from coord.core.base.request import EventKind
from coord.core.locks.blocks import MAX_WAIT_MS, NOT_BEGUN, BlockId, Stage
from coord.core.tasks.cache.state import takes_turns
from coord.core.tasks.controls import (
    EXIT_TIMER,
    TASK_KEY,
    TURN_TIMER,
    WORKFLOW_KEY,
    KeptTurns,
    Turn,
)
from coord.core.tasks.family import Parent
from coord.core.tasks.holding import ancestry, mark_active, set_paused
from coord.core.tasks.overlap import run_of_task
from coord.core.tasks.records import Task
from coord.core.tasks.states import COMPLETED
from coord.core.tasks.tables import TaskTables

_MAX_BLOCKS: Final = 16  # that cover one child; the innermost ones count
_MAX_KEEPERS: Final = 64  # of one turn, that a check examines
_MAX_DEPTH: Final = 64  # of the callers that learn of a change
_IMMEDIATELY: Final = 1  # how `clean_up_after_ms=0` is stored


def blocks_for_child(tables: TaskTables, task: Task, parent: Parent) -> tuple[BlockId, ...]:
    """Return the blocks that cover a new child of a task."""
    if not (parent.awaited and parent.called):
        return ()
    rows = tables.locks.blocks.rows
    own = [at for at in tables.locks.blocks.of(task.serial) if at[1] in parent.lock_blocks]
    found = [*_blocks_around(tables, task), *[at for at in own if rows[at].stage == Stage.ENTERED]]
    return tuple(found[-_MAX_BLOCKS:])


def _run_of(tables: TaskTables, task: Task) -> int:
    return task.serial if task.flow is None else tables.flows.outermost(task)


def _blocks_around(tables: TaskTables, task: Task) -> tuple[BlockId, ...]:
    link = tables.family.links.get(_run_of(tables, task))
    return () if link is None else link.blocks


def set_covers(tables: TaskTables, serial: int, covers: tuple[BlockId, ...]) -> None:
    """Replace the blocks and turns that wait for a task or workflow."""
    controls, blocks = tables.family.controls, tables.locks.blocks
    before = controls.covered.get(serial) or ()
    if covers == before:
        return
    for at in controls.covered.remove(serial) if before else ():
        blocks.working.remove((at, serial))
    if covers:
        controls.covered.insert(serial, covers)
    for at in covers:
        blocks.working.add((at, serial))
        if at in blocks.rows and not blocks.rows[at].waits:
            blocks.rows.edit(at).waits = ((at[1], NOT_BEGUN),)
    for at in before:
        if not at[1]:
            controls.review(at[0])
        elif not blocks.working_under(at):
            blocks.task_ended(at[0])


def waits_of(ctx: Context, tables: TaskTables, serial: int) -> list[tuple[BlockId, int]]:
    """Return the turns and blocks of a run that have begun to wait, with their deadlines."""
    if ctx.level < POSTPONED_WORK_LEVEL:
        return []
    kept, blocks = tables.family.controls.kept.get(serial), tables.locks.blocks
    waits = [one for at in blocks.of(serial) for one in blocks.open_waits(at)]
    waits += [(0, kept.until_ms)] if kept else []
    return [((serial, number), until_ms) for number, until_ms in waits]


def review_waiters(ctx: Context, tables: TaskTables, serial: int) -> None:
    """Make the runs due that wait for a task or its callers, because it may have become idle."""
    controls, below = tables.family.controls, serial
    owners: dict[int, None] = {}
    for _ in range(_MAX_DEPTH if controls.covered.size else 0):
        owners.update({owner: None for owner, _ in controls.covered.get(below) or ()})
        if not (below := controls.active.rows.get(below) or 0):
            break
    for owner in owners:
        if owner != serial and waits_of(ctx, tables, owner):
            controls.make_due(owner)


def note_start(ctx: Context, tables: TaskTables, serial: int) -> None:
    """Record that a task or workflow is new, or runs again."""
    link = tables.family.links.get(serial)
    set_covers(tables, serial, () if link is None else link.blocks)
    if serial in tables.family.controls.kept:
        pass_turns(ctx, tables, serial)
    plan_exit(ctx, tables, serial, 0)


def note_end(ctx: Context, tables: TaskTables, task: Task, *, exits: bool) -> None:
    """Record that a task has finished. A dead one `exits` only when it is given up or purged."""
    controls = tables.family.controls
    if not controls.in_use:
        return
    controls.held.discard(task.serial)
    controls.drop_orphan(task.serial)
    controls.review(task.serial)
    is_repeat = task.serial in controls.exits or (
        task.serial not in tables.tasks and not controls.has_cleanups(task.serial)
    )
    if exits:
        if task.state is not COMPLETED or task.serial not in tables.family.children:
            set_paused(ctx, tables, task.serial, paused=False)
        if controls.has_cleanups(task.serial):  # they precede those of its callers
            mark_active(tables, task.serial)
        controls.exit(task.serial, int(task.state))
    if ctx.level >= OUTLASTING_LEVEL and not is_repeat:
        _await_cleanups(ctx, tables, task)


def _await_cleanups(ctx: Context, tables: TaskTables, task: Task) -> None:
    controls, serial = tables.family.controls, task.serial
    after_ms, exit_ms = task.options.clean_up_after_ms, 0
    if after_ms and controls.has_cleanups(serial) and serial not in controls.exits:
        exit_ms = ctx.now_ms + (0 if after_ms == _IMMEDIATELY else after_ms)
    plan_exit(ctx, tables, serial, exit_ms)
    if exit_ms or (serial in controls.exits and controls.has_cleanups(serial)):
        blocks = _blocks_around(tables, task) if serial in tables.tasks else ()
        set_covers(tables, serial, (*blocks, *[(one, 0) for one in ancestry(tables, serial)]))
        controls.review(serial)
    if serial in tables.family.children:
        keep_turns(ctx, tables, serial, turns_of(tables, task))


def plan_exit(ctx: Context, tables: TaskTables, serial: int, at_ms: int) -> None:
    """Set the time at which a dead run triggers its cleanups; 0 for never."""
    exiting = tables.family.controls.exiting
    if serial in exiting:
        exiting.remove(serial)
        ctx.timers.disarm(EXIT_TIMER, serial)
    if at_ms:
        exiting.insert(serial, at_ms)
        ctx.timers.arm(EXIT_TIMER, serial, at_ms)


# ---- turns


def key_of(task: Task) -> Turn | None:
    """Return the concurrency key of a task, unless it has that from the result cache."""
    if task.needs is None or not task.needs.concurrency_limit or takes_turns(task):
        return None
    return Turn(TASK_KEY, *task.queue, task.needs.concurrency_key)


def turns_of(tables: TaskTables, task: Task) -> list[Turn]:
    key = None if tables.queues[task.queue].deleting else key_of(task)
    return [one for one in (key, tables.schedules.turn_of(run_of_task(task))) if one]


def keep_turns(ctx: Context, tables: TaskTables, serial: int, turns: list[Turn]) -> None:
    """Have a run that has just ended keep its turns until its review. By then, its cancellation
    has reached its descendants and triggered their cleanups."""
    controls = tables.family.controls
    if turns and serial not in controls.kept and ctx.level >= OUTLASTING_LEVEL:
        controls.kept.insert(serial, kept := KeptTurns(ctx.now_ms + MAX_WAIT_MS, tuple(turns)))
        index_turns(ctx, tables, serial, kept)
        controls.review(serial)


def index_turns(ctx: Context, tables: TaskTables, serial: int, kept: KeptTurns) -> None:
    """Arm the timer of kept turns, and index them. A kept key counts against its concurrency
    limit when workers claim tasks, but not when a submit applies `cancel_newest`."""
    ctx.timers.arm(TURN_TIMER, serial, kept.until_ms)
    for turn in kept.turns:
        tables.family.controls.keepers.add((turn, serial))
        if turn.kind == TASK_KEY:
            tables.queues[turn.namespace, turn.name].ready.started(turn.key)


def pass_turns(ctx: Context, tables: TaskTables, serial: int) -> None:
    """Let the successors of a run start."""
    controls = tables.family.controls
    ctx.timers.disarm(TURN_TIMER, serial)
    for turn in controls.kept.remove(serial).turns:
        controls.keepers.remove((turn, serial))
        queue = turn.namespace, turn.name
        if turn.kind == TASK_KEY and tables.queues[queue].ready.ended(turn.key):
            ctx.announce(EventKind.TASK_READY, queue)
    controls.review(-serial)


def pass_keys(ctx: Context, tables: TaskTables, queue: Name, at_most: int) -> int:
    """Pass on some kept keys of a queue that is being deleted. Return how many are left."""
    keepers = tables.family.controls.keepers
    for _, run in list(islice(keepers.between(*_keys_of(queue)), at_most)):
        pass_turns(ctx, tables, run)
    return count_kept_keys(tables, queue)


def count_kept_keys(tables: TaskTables, queue: Name) -> int:
    """Return how many concurrency keys of a queue are kept by runs that have ended."""
    keepers, (first, end) = tables.family.controls.keepers, _keys_of(queue)
    return keepers.rank(end) - keepers.rank(first)


def _keys_of(queue: Name) -> tuple[tuple[Turn, int], tuple[Turn, int]]:
    return (Turn(TASK_KEY, *queue), 0), (Turn(TASK_KEY, queue[0], queue[1] + "\0"), 0)


def keeper_ahead(tables: TaskTables, task: Task) -> int:
    """Return the run for whose cleanups a task is held, or 0: the previous run of its schedule, or
    of its workflow's schedule or key. A task's own key holds it in the queue instead."""
    controls = tables.family.controls
    if not controls.kept.size:
        return 0
    run = _run_of(tables, task)
    if task.flow is not None and not tables.flows.is_running(run):
        return 0
    for turn in turns_of(tables, task) if task.flow is None else tables.flows.turns_of(run):
        if turn.kind == TASK_KEY or not (
            keepers := [*islice(controls.keepers_of(turn), _MAX_KEEPERS)]
        ):
            continue
        callers = ancestry(tables, run)
        keepers = [one for one in keepers if one not in callers]
        if len(keepers) > (tables.flows.spare_turns(run) if turn.kind == WORKFLOW_KEY else 0):
            return keepers[0]
    return 0


def yield_key(ctx: Context, tables: TaskTables, task: Task) -> None:
    """Pass on a key that a task needs, if the cleanups for which it is kept wait for that task."""
    controls, key = tables.family.controls, key_of(task)
    if key is not None and task.serial in controls.active.rows and not task.finished:
        for run in ancestry(tables, task.serial):
            if run in controls.kept and key in controls.kept[run].turns:
                pass_turns(ctx, tables, run)
