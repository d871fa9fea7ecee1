"""The two ways in which a lock stops waiting for a child that is still working.

See `coord.core.tasks.covering` for the children that it waits for."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.sentences import stored_text
from coord.core.locks.blocks import EXPIRED, NOT_BEGUN, BlockId, Stage
from coord.core.locks.of_runs import end_block, is_held_back, set_aside, set_waits
from coord.core.run_locks.state import RunLockTables
from coord.core.tasks.attempts.stopping import note_error
from coord.core.tasks.covering import set_covers
from coord.core.tasks.holding import ancestry

# It is stored, so it must not change.
_GAVE_UP: Final = (
    "lock {!a} stopped waiting for a called child after five minutes: cancel the child if it must"
    " not act without the lock"
)


def expire_waits(ctx: Context, tables: RunLockTables, at: BlockId) -> None:
    """End the overdue waits of a block. A task that was retried is inside its block again."""
    block, task = tables.blocks.rows[at], tables.tasks.tasks.get(at[0])
    is_inside = block.stage != Stage.ENDED and task is not None and task.keeps_locks
    overdue = [one for one, until_ms in tables.blocks.open_waits(at) if until_ms <= ctx.now_ms]
    if any(one != at[1] or (not is_inside and is_held_back(tables.locks, at)) for one in overdue):
        note_error(tables.tasks, at[0], stored_text(ctx.level, _GAVE_UP.format(block.name[1])))
    waits = {one: until_ms for one, until_ms in block.waits if not 0 < until_ms <= ctx.now_ms}
    waits.setdefault(at[1], NOT_BEGUN if is_inside else EXPIRED)
    set_waits(ctx, tables.locks, at, waits.items())
    tables.blocks.review((at[0], 0))


def make_way(ctx: Context, tables: RunLockTables, serial: int, name: Name) -> None:
    """A task requests a lock. Keep that lock from waiting for the task and its ancestors."""
    family, blocks = tables.tasks.family, tables.blocks
    if not family.controls.covered.size:
        return
    line = ancestry(tables.tasks, serial, or_submitter=True)
    holders = [at for one in line[1:] for at in blocks.of(one) if blocks.rows[at].name == name]
    ended = {(at[0], number) for at in holders for number, _ in blocks.rows[at].waits}
    for one in line if ended else ():
        if (link := family.links.get(one)) is not None:
            family.links.edit(one).blocks = tuple([at for at in link.blocks if at not in ended])
        covers = family.controls.covered.get(one) or ()
        set_covers(tables.tasks, one, tuple([at for at in covers if at not in ended]))
    for at in holders if ended else ():  # now, because the request may be unwilling to wait
        task = tables.tasks.tasks.get(at[0])
        if blocks.rows[at].stage == Stage.ENDED:
            end_block(ctx, tables.locks, at)
        elif task is not None and not task.keeps_locks:
            set_aside(ctx, tables.locks, at)
