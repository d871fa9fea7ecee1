"""Warnings that a retry will park a task, because it no longer holds a lock of `ctx.lock`.

Ask for them before the retry. The cluster stops reporting a lost lock once a worker has claimed
the task. A warning is empty if the caller may not read what it needs."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from coord.client import CoordError, RunChange, Task, TaskFilter, TaskState
from coord.client.diagnosis.releases import is_pinned, keeps_old_code
from coord.client.runs.locks import lock_entry
from coord.client.tasks.parked import for_each
from coord.common.advice import cited
from coord.common.causes import RERUN_AFTER_LOST_LOCK

if TYPE_CHECKING:
    from coord.client.client import Client

_MAX_CHECKED: Final = 200  # tasks of a bulk retry, each of which costs a request
_SHOWN_IDS: Final = 5


async def is_locked_out(client: Client, task_id: str) -> bool:
    """Return whether a task has lost a lock that another holder has had since."""
    return "LOCK_TAKEN" in (await client.tasks.explain(task_id)).reasons


async def lost_lock_notice(client: Client, task_id: str) -> str:
    """Return the warning for a plain retry, or ""."""
    with suppress(CoordError):
        if await is_locked_out(client, task_id):
            return lost_lock_text(task_id)
    return ""


def lost_lock_text(task_id: str) -> str:
    return (
        f"Task {task_id} has lost a lock, which may have had another holder since, so it cannot"
        f" continue in that block. Once it is parked, {_remedy(task_id)}"
    )


def _remedy(task_id: str) -> str:
    rerun = cited("coord task resolve", task_id, ("--rerun", True))
    return f"{rerun} {RERUN_AFTER_LOST_LOCK}."


async def step_retry_notice(client: Client, change: RunChange, start: int) -> str:
    """Return the warning for a retry from the entry `start`, or "". A block that begins after that
    entry takes its lock again, and one that has ended before it is only replayed."""
    task_id, discarded = change.task_id, {one.number for one in change.discards}
    around: dict[int, str] = {}
    with suppress(CoordError):
        for entry in await client.journal.read(task_id, omit_outcomes=True):
            if (lock := lock_entry(entry)) is None or entry.number in discarded:
                continue
            if lock.name and entry.number < start:
                around[lock.block] = lock.name
            elif lock.state == "ended":
                name = around.pop(lock.block, "")
                if name and entry.number > start:
                    return (
                        f"Task {task_id} has released lock {name!r} since entry {start}, so it"
                        " cannot repeat a step in that block. If it is parked for that,"
                        f" {_remedy(task_id)}"
                    )
    return await lost_lock_notice(client, task_id) if around else ""


async def _old_code_notice(client: Client, tasks: Sequence[Task]) -> str:
    """One task of each release stands for the others."""
    for one in {one.release: one for one in tasks}.values():
        if await keeps_old_code(client, one):
            return (
                f"Pinned runs, such as {one.task_id}, run their old code again. To give them the"
                " current code, use `coord task bulk retry --latest` with your filter."
            )
    return ""


async def bulk_retry_notice(client: Client, where: TaskFilter, *, latest: bool = False) -> str:
    """Return the warning for a retry of the tasks that match a filter, or "". It covers only the
    newest ones."""

    async def check(task_id: str) -> str:
        return task_id if await is_locked_out(client, task_id) else ""

    try:
        failed = replace(where, states=where.states or (TaskState.DEAD, TaskState.CANCELLED))
        page = await client.tasks.search(where=failed, limit=_MAX_CHECKED)
        ids = [one.task_id for one in page.tasks]
        found = [one for one in (await for_each(ids[::-1], check))[0] if one]
        tasks = [one for one in page.tasks if is_pinned(one)]
        pinned = "" if latest else await _old_code_notice(client, tasks)
    except CoordError:
        return ""
    if not found:
        return pinned
    more = f" and {len(found) - _SHOWN_IDS} more" if len(found) > _SHOWN_IDS else ""
    unchecked = " Older tasks were not checked." if page.next_before else ""
    return (
        "These tasks have lost a lock to another holder, so they cannot continue in that block:"
        f" {', '.join(found[:_SHOWN_IDS])}{more}.{unchecked} Once a task is parked,"
        f" {_remedy('TASK')} {pinned}"
    ).rstrip()
