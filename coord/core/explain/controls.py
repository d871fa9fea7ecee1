"""What `explain` says about pauses, cleanups and refused retries."""

from __future__ import annotations

from typing import Final

from coord.core.base.refusal import Reason
from coord.core.base.sentences import counted
from coord.core.explain.relatives import Relatives
from coord.core.state import State
from coord.core.tasks.holding import is_cleaned_up
from coord.core.tasks.lifecycle.readmitting import check_readmission
from coord.core.tasks.queries import TaskInfo
from coord.core.tasks.records import Task, task_id_of
from coord.core.tasks.states import CANCELLED, CLAIMED, DEAD
from coord.core.tasks.tables import TaskTables

_NO_RETRY: Final = {
    Reason.SCHEDULE_BUSY: "it cannot be retried until the current run of its schedule has ended",
    Reason.TASK_FINISHED: "it cannot be retried, because it is the losing copy of a hedged call",
}


def pause_of(info: TaskInfo) -> list[tuple[str, str]]:
    if not info.paused_by:
        return []
    who = "it" if info.paused_by == info.task_id else f"its ancestor {info.paused_by}"
    said = f"{who} is paused until `coord task resume {info.paused_by}`"
    if info.state is CLAIMED:
        said += ", and stops after its running steps (at its next wait on workers before 0.7.0)"
    return [("PAUSED", said)]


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
            said = f"its cleanup {child.id} has failed: retry it with `coord task retry {child.id}`"
            found.append(("CLEANUP_FAILED", said))
    return found


def retry_refusal(state: State, task: Task) -> list[tuple[str, str]]:
    """Say why a failed task cannot be retried. A workflow explains that for its own nodes."""
    if task.state not in (DEAD, CANCELLED):
        return []
    if is_cleaned_up(state.task_tables, task.serial):
        return [("CLEANED_UP", "it cannot be retried, because cleanups have been triggered")]
    refused = None if task.flow else check_readmission(state.task_tables, task, state.level)
    return [("RETRY_REFUSED", _NO_RETRY.get(refused.reason, refused.message))] if refused else []


def _until(tables: TaskTables, run: int) -> str:
    controls, name = tables.family.controls, task_id_of(run)
    if run in controls.exits:
        if child := controls.active.newest(run):
            who = task_id_of(child) if child in tables.tasks else f"a child of {name}"
            return f"until {who} and its descendants have ended"
        return f"until the work of {name} has stopped"
    if tables.tasks[run].finished:
        return f"until {name} completes after a retry, is cancelled or is purged"
    return f"until {name} completes or is cancelled"
