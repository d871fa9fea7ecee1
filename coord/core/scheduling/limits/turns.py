"""The turns that queues and `ctx.limit` blocks take at a limit for which they compete.

A *scope* is a key of a limit or, with an empty label, a limit without keys. It has a row only while
it is wanted by a block and a queue, or by several queues with tasks of different sizes, and for a
minute afterwards."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import RESERVING_LEVEL
from coord.core.base.names import Name
from coord.core.scheduling.limits.keys import subject_of
from coord.core.scheduling.limits.limits import KeyName
from coord.core.scheduling.needs import Demands
from coord.core.scheduling.rivals import LimitTurn, WaitingBlock, size_of
from coord.core.scheduling.state import LIMIT_TURN_TIMER, SchedulingEvent, SchedulingTables

_KEPT_MS: Final = 60_000
_BLOCK_WAITS_MS: Final = 3_000  # a block that stops waiting does not report that
_RENEWED_WITHIN_MS: Final = 2_000
_NO_TURN: Final = LimitTurn()


def scope_of(limit: Name, key: KeyName | None) -> KeyName:
    """Return the scope of a limit, or of one of its keys."""
    return (limit, "", "") if key is None else key


def turn_at(tables: SchedulingTables, scope: KeyName) -> LimitTurn:
    """Return the row of a scope, or an empty one."""
    return tables.limit_turns.get(scope) or _NO_TURN


def is_wanted(tables: SchedulingTables, scope: KeyName) -> bool:
    """Return whether ready tasks need a scope."""
    if not scope[1]:
        return scope[0] in tables.rivals
    key = tables.keys.get(scope)
    return key is not None and bool(key.lanes)


def note_task(
    ctx: Context, tables: SchedulingTables, scope: KeyName, queue: Name, demands: Demands
) -> None:
    """Record that a task of a queue has started, and wake those for which it held capacity."""
    rivals = tables.rivals.get(scope[0])
    is_shared = rivals is not None and len(rivals.queues) > (queue in rivals.queues)
    differs = rivals is not None and len(rivals.sizes) > (size_of(demands) in rivals.sizes)
    if scope in tables.limit_turns or (is_shared and differs and is_wanted(tables, scope)):
        turn = turn_at(tables, scope)._replace(queue=queue[1], after_block=False)
        _keep(ctx, tables, scope, turn)


def note_block(
    ctx: Context, tables: SchedulingTables, scope: KeyName, user: tuple[int, int, int]
) -> None:
    """Record that a block has taken a limit. `user` is its task's serial and token, and its use."""
    if scope in tables.limit_turns or is_wanted(tables, scope):
        turn = turn_at(tables, scope)
        block = None if turn.block is None or turn.block[:3] == user else turn.block
        _keep(ctx, tables, scope, turn._replace(after_block=True, block=block))


def lacks_place(
    tables: SchedulingTables, scope: KeyName, user: tuple[int, int, int], now_ms: int
) -> bool:
    """Return whether a waiting block competes with ready tasks, and needs `note_waiting`."""
    block = turn_at(tables, scope).block
    is_placed = block and block[:3] == user and block.until_ms - now_ms > _RENEWED_WITHIN_MS
    return not is_placed and is_wanted(tables, scope)


def note_waiting(
    ctx: Context, tables: SchedulingTables, scope: KeyName, user: tuple[int, int, int], cost: int
) -> None:
    """Give a block the place of the first waiting block, or renew its place."""
    turn = turn_at(tables, scope)
    since_ms = turn.block.since_ms if turn.block and turn.block[:3] == user else ctx.now_ms
    block = WaitingBlock(*user, cost, since_ms, ctx.now_ms + _BLOCK_WAITS_MS)
    _keep(ctx, tables, scope, turn._replace(block=block))


def _keep(ctx: Context, tables: SchedulingTables, scope: KeyName, turn: LimitTurn) -> None:
    if ctx.level < RESERVING_LEVEL:
        return
    turn = turn._replace(expires_ms=ctx.now_ms + _KEPT_MS)
    if scope in tables.limit_turns:
        tables.limit_turns.replace(scope, turn)
    else:
        tables.limit_turns.insert(scope, turn)
    ctx.timers.arm(LIMIT_TURN_TIMER, scope, turn.expires_ms)
    if scope[1]:
        ctx.announce(SchedulingEvent.KEY_OPENED, scope[0])
        ctx.announce(SchedulingEvent.KEY_FREED, subject_of(scope))
    else:
        ctx.announce(SchedulingEvent.LIMIT_FREED, scope[0])


def expire_turn(ctx: Context, tables: SchedulingTables, scope: KeyName) -> None:
    """Delete the row of a scope that has not been used for a while."""
    ctx.timers.disarm(LIMIT_TURN_TIMER, scope)
    tables.limit_turns.remove(scope)


def rebuild_turns(ctx: Context, tables: SchedulingTables) -> None:
    """Set the timers of a restored state."""
    for scope, turn in tables.limit_turns.items():
        ctx.timers.arm(LIMIT_TURN_TIMER, scope, turn.expires_ms)
