"""Why a result is not cached: it depends on its run, or a hit would omit what the run did.

A task passes such a reason to its callers, whose results may contain its own."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import CACHE_SHARING_LEVEL
from coord.core.tasks.cache.state import call_of, takes_turns
from coord.core.tasks.queues.turns import caller_of
from coord.core.tasks.records import Task, task_id_of
from coord.core.tasks.states import COMPLETED
from coord.core.tasks.tables import TaskTables

_MAX_DEPTH: Final = 200  # of callers


class Unshared(StrEnum):
    """The values are stored. Any other reason is the name of an attribute of the context."""

    BOARD = "board"
    MESSAGES = "messages"
    SIGNAL = "signal"
    RESTART = "restart"
    CHILD = "child"
    COMMIT = "commit"
    OWN_ID = "task_id"
    FULL = "full"
    CLEARED = "cleared"
    BAGGAGE = "baggage"
    # The result is cached, but only for equal baggage. Any other reason replaces this one.
    PER_BAGGAGE = "per_baggage"


_TEXTS: Final[dict[str, str]] = {
    Unshared.BOARD: "used a board",
    Unshared.MESSAGES: "sent or received messages",
    Unshared.SIGNAL: "waited for a signal, a message or an approval",
    Unshared.RESTART: "called ctx.restart",
    Unshared.CHILD: "started work without waiting for it through ctx.call or ctx.start",
    Unshared.COMMIT: "committed nodes, signals, lock releases, or items that cannot be cached",
    Unshared.OWN_ID: "returned its own task ID",
    Unshared.BAGGAGE: "read its baggage",
    Unshared.CLEARED: "may have started before the cache was cleared",
    Unshared.FULL: "returned a result that does not fit into the cache's share of the quota",
}


def is_cacheable(task: Task) -> bool:
    """Return whether no reason keeps a task's result out of the cache so far."""
    return task.unshared is None or task.unshared[0] == Unshared.PER_BAGGAGE


def dependents(tables: TaskTables, task: Task) -> list[Task]:
    """Return those of a task and its callers whose results may still be cached."""
    found: list[Task] = []
    above = task
    for _ in range(_MAX_DEPTH):
        if above.cache_key and is_cacheable(above):
            found.append(above)
        caller = caller_of(tables, above) if tables.family.links.size else None
        if caller is None:
            break
        above = caller
    return [one for one in found if one.state is not COMPLETED]


def unshare(ctx: Context, tables: TaskTables, task: Task, reason: str) -> None:
    """Keep the results of a task and of its callers out of the cache."""
    if reason and ctx.level >= CACHE_SHARING_LEVEL:
        for one in dependents(tables, task):
            tables.tasks.edit(one.serial).unshared = (str(reason), task.serial)
            if takes_turns(one):  # equal tasks need not wait for it any longer
                tables.cache.revisit(call_of(one))


def why_not_cached(task: Task) -> str:
    """Explain why a task with `cache_ms` stores no result, or return ""."""
    if task.options.cache_ms and not task.cache_key:
        return "it is a compensation or an exit handler, or takes too many results"
    if task.unshared is None or is_cacheable(task):
        return ""
    reason, source = task.unshared
    who = "it" if source == task.serial else f"its descendant {task_id_of(source)}"
    return f"{who} {_TEXTS.get(reason, f'read ctx.{reason}')}"
