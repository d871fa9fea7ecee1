"""Everything that ends or begins by itself as time advances: sessions, locks, waits, leases,
timeouts, delays and retention. This runs before the requests of a batch, in the order (deadline,
kind, id).

The work of one batch is bounded (`Limits.max_expiries_per_batch`), so that a hundred thousand
leases that end at the same moment do not block a node. The ticker proposes further batches while
something is overdue. Meanwhile nothing overdue is treated as valid: if a batch leaves something
overdue, whatever a request names is brought up to date before that request is handled.
"""

from __future__ import annotations

from coord.core.base.context import Context
from coord.core.registry import Bound


def expire_due(ctx: Context, bound: Bound) -> None:
    """Process what is due at the current time, cluster time first, within the bounds of a batch."""
    due_of = bound.due
    while ctx.expiries_left and (due := ctx.timers.pop_due(ctx.now_ms)) is not None:
        ctx.expiries_left -= 1
        carry_out, tables = due_of[due[0]]
        carry_out(ctx, tables, due[1])
    while ctx.expiries_left and (due := ctx.wall_timers.pop_due(ctx.wall_ms)) is not None:
        ctx.expiries_left -= 1
        carry_out, tables = due_of[due[0]]
        carry_out(ctx, tables, due[1])
    if ctx.level:
        for forget, tables in bound.retentions:
            forget(ctx, tables)
    follow(ctx, bound)


def follow(ctx: Context, bound: Bound) -> None:
    """Have domains take up what others have told them."""
    for queue, run, tables in bound.follows:
        if queue:
            run(ctx, tables)


def go_on(ctx: Context, bound: Bound) -> None:
    """Do this batch's part of the work that is too much for one entry. It uses at most half of the
    batch's expiry budget, because the requests that follow may also have to end something."""
    left = ctx.expiries_left // 2
    for chore, tables in bound.chores:
        if chore.pending(tables):
            done = chore.go_on(ctx, tables, left)
            left -= done
            ctx.expiries_left -= done


def has_chores(bound: Bound) -> bool:
    """Return whether any unfinished work is left for the next entries."""
    for chore, tables in bound.chores:  # noqa: SIM110 - asked for every entry
        if chore.pending(tables):
            return True
    return False
