"""What `explain` says about pauses, cleanups and refused retries."""

from __future__ import annotations

from typing import Final

from coord.common.advice import cited
from coord.core.base.refusal import Reason
from coord.core.base.sentences import counted, duration_text, time_left_text, with_letters
from coord.core.explain.relatives import Relatives
from coord.core.state import State
from coord.core.tasks.controls import SCHEDULE
from coord.core.tasks.covering import keeper_ahead, key_of
from coord.core.tasks.holding import is_cleaned_up, paused_by
from coord.core.tasks.lifecycle.readmitting import check_readmission
from coord.core.tasks.queries import TaskInfo
from coord.core.tasks.records import Task, serial_of, task_id_of
from coord.core.tasks.states import CANCELLED, CLAIMED, DEAD, READY
from coord.core.tasks.tables import TaskTables

_NO_RETRY: Final = {
    Reason.SCHEDULE_BUSY: "it cannot be retried until the current run of its schedule has ended",
    Reason.TASK_FINISHED: "it cannot be retried, because it is the losing copy of a hedged call",
}


def pause_of(tables: TaskTables, task: Task, info: TaskInfo) -> list[tuple[str, str]]:
    """Say why a task is paused. An operator's pause is named before a dead caller."""
    ending = ", and stops after its running steps" if info.state is CLAIMED else ""
    if info.paused_by and paused_by(tables, task.serial):
        who = "it" if info.paused_by == info.task_id else f"its ancestor {info.paused_by}"
        said = f"{who} is paused until {cited('coord task resume', info.paused_by)}"
        return [("PAUSED", said + ending)]
    said = orphan_text(tables, task.serial, ending)
    return [("PAUSED", said), ("ORPHANED", "")] if said else []


def orphan_text(tables: TaskTables, serial: int, ending: str = "") -> str:
    """Return why a task or workflow is paused as an orphan, or "" if it is none."""
    if not (run := tables.family.controls.orphans.rows.get(serial)):
        return ""
    caller, name = tables.tasks.get(run), task_id_of(run)
    if caller is None:
        return "it is paused until a workflow around it has its concurrency key again"
    if not caller.finished:
        return f"it is paused until its caller {name} has its lock or key again{ending}"
    return (
        f"it is paused because its caller {name} is dead{ending}: it continues when {name} is"
        f" retried, and is cancelled when {name} is cancelled or purged"
    )


def orphans_of(tables: TaskTables, task: Task) -> list[tuple[str, str]]:
    """Describe the descendants that are paused because a task is dead."""
    if task.state is not DEAD or not (count := tables.family.controls.orphans.count(task.serial)):
        return []
    said = f"it has {counted(count, 'paused descendant')}, which a retry resumes"
    return [("HAS_ORPHANS", said)]


def cleanups_of(tables: TaskTables, task: Task, relatives: Relatives) -> list[tuple[str, str]]:
    """Describe a task that is a pending cleanup, or that has pending or failed ones."""
    pending, found = tables.family.controls.pending, []
    if (run := pending.rows.get(task.serial)) and not task.finished:
        found.append(("CLEANUP", f"it is a cleanup, which waits {_until(tables, run)}"))
    if count := pending.count(task.serial):
        said = f"it has {counted(count, 'cleanup')} pending {_until(tables, task.serial)}"
        found.append(("CLEANUP_PENDING", said))
    for child in relatives.children:
        if child.cleanup and child.state == "dead":
            said = f"its cleanup {child.id} has failed"
            if not tables.tasks[serial_of(child.id)].release:  # a plain retry would use that code
                said += f": retry it with {cited('coord task retry', child.id)}"
            found.append(("CLEANUP_FAILED", said))
    return found


def cleanup_waits(state: State, task: Task, now_ms: int) -> list[tuple[str, str]]:
    """Describe the turns that wait for cleanups, and the time at which a dead run starts them."""
    tables, found = state.task_tables, []
    controls, key = tables.family.controls, key_of(task)

    def left(until_ms: int) -> str:
        return duration_text(max(0, until_ms - max(now_ms, state.now_ms)))

    if exit_ms := controls.exiting.get(task.serial):
        window = time_left_text(max(0, exit_ms - max(now_ms, state.now_ms)))
        found.append(("CLEANUP_PENDING", f"it can be retried for another {window}"))
    if kept := controls.kept.get(task.serial):
        names = [
            "its schedule's turn" if one.kind == SCHEDULE else "its concurrency key"
            for one in kept.turns
        ]
        said = f"it keeps {' and '.join(names)} until its cleanups have ended"
        found.append(("STOPPING", f"{said}, for at most {left(kept.until_ms)}"))
    run = (
        keeper_ahead(tables, task)
        if task.state is READY or task.serial in controls.held.rows
        else 0
    )
    if (
        key
        and task.needs
        and task.state is READY
        and not state.queues[task.queue].ready.key_has_room(task.needs)
    ):
        run = run or next(controls.keepers_of(key), 0)
    if run:
        is_sibling = run in state.tasks and state.tasks[run].queue == task.queue
        said = (
            f"it waits for the cleanups of {task_id_of(run) if is_sibling else 'the previous run'}"
        )
        found.append(("STOPPING", f"{said}, for at most {left(controls.kept[run].until_ms)}"))
    return found


def retry_refusal(state: State, task: Task) -> list[tuple[str, str]]:
    """Say why a failed task cannot be retried. A workflow explains that for its own nodes."""
    if task.state not in (DEAD, CANCELLED):
        return []
    if is_cleaned_up(state.task_tables, task.serial):
        return [("CLEANED_UP", "it cannot be retried, because cleanups have been triggered")]
    refused = None if task.flow else check_readmission(state.task_tables, task, state.level)
    if refused is None:
        return []
    return [("RETRY_REFUSED", _NO_RETRY.get(refused.reason) or with_letters(refused.message))]


def _until(tables: TaskTables, run: int) -> str:
    controls, name = tables.family.controls, task_id_of(run)
    if run in controls.exits:
        if child := controls.active.newest(run):
            who = task_id_of(child) if child in tables.tasks else f"a child of {name}"
            return f"until {who} and its descendants have ended"
        return f"until the work of {name} has stopped"
    if run in controls.exiting:
        return f"until the clean_up_after_ms of {name} has passed"
    if tables.tasks[run].finished:
        return f"until {name} completes after a retry, is cancelled or is purged"
    return f"until {name} completes or is cancelled"


def would_repeat_effects(state: State, task: Task) -> bool:
    """Return whether a retry is refused because a mailbox agent has continued without the task."""
    is_failed = task.state in (DEAD, CANCELLED) and task.flow is None
    return is_failed and state.task_tables.mail.hooks.check_retry(task) is not None
