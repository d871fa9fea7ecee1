"""A queue's latest cache clears, which keep out the results of tasks that had already started."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.values import key_of
from coord.core.tasks.cache.state import without_tenant
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.records import Task

_MAX_CLEARS: Final = 32
_WHOLE_QUEUE: Final = b""


def note_clear(ctx: Context, queue: Queue, kind: str | None, digest: bytes) -> None:
    """Record a clear. Beyond the limit, the oldest ones merge into a clear of the whole queue."""
    scope = _WHOLE_QUEUE if kind is None else _scope(kind, digest)
    clears = [one for one in queue.cache_clears if scope not in (one[0], _WHOLE_QUEUE)]
    clears.append((scope, ctx.next_revision()))
    if len(clears) > _MAX_CLEARS:
        clears[:2] = [(_WHOLE_QUEUE, clears[1][1])]
    queue.cache_clears = tuple(clears)


def predates_clear(queue: Queue, task: Task) -> bool:
    """Return whether a completing task may have done work before a clear that covers it."""
    if not queue.cache_clears:
        return False
    started = task.token if task.last_attempt is None else task.serial
    arguments = without_tenant(task.cache_key)
    scopes = (_WHOLE_QUEUE, _scope(task.type, b""), _scope(task.type, arguments))
    return bool([at for scope, at in queue.cache_clears if at > started and scope in scopes])


def _scope(kind: str, digest: bytes) -> bytes:
    return key_of(kind.encode() + b"\0" + digest)[:8]
