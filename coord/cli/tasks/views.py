"""The output of tasks, for people and as JSON."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict
from datetime import UTC, datetime
from typing import Any

from coord.cli.output import Column, Lines, bytes_cell, bytes_json
from coord.common.advice import cited
from coord.common.causes import OF_REPLAY, remedy_for
from coord.common.terminal.text import duration, gist
lazy from coord.client import Blocker, ConcurrencyStrategy, Relatives
lazy from coord.client.diagnosis.releases import is_pinned
lazy from coord.client.journal_types import LOCK_SIGNAL
lazy from coord.client.tasks.awaited import wait_text
lazy from coord.client.tasks.needs import is_exclusive
lazy from coord.client.tasks.parked import reason_text
lazy from coord.client.types import Task, TaskExplanation, TaskState
lazy from coord.pb.task_pb2 import Awaited


def state_name(state: TaskState) -> str:
    """Return a state as in every output: completed, dead, ..."""
    return state.name.lower()


def task_json(task: Task) -> dict[str, Any]:
    """Return every property of a task under a stable key."""
    return {
        "task_id": task.task_id,
        "queue": task.queue,
        "type": task.type,
        "state": state_name(task.state),
        "priority": task.priority,
        "attempt": task.attempt,
        "max_attempts": task.max_attempts,
        "lost_leases": task.lost_leases,
        "overloads": task.overloads,
        "payload_dropped": task.payload_dropped,
        "worker": task.worker,
        "session_id": task.session_id,
        "fencing_token": task.fencing_token,
        "lease_remaining_ms": task.lease_remaining_ms,
        "ready_in_ms": task.ready_in_ms,
        "waits_for": list(task.waits_for),
        **relatives_json(task.relatives),
        "progress_permille": task.progress_permille,
        "idempotency_key": task.idempotency_key,
        "labels": dict(task.labels),
        "requires": list(task.spec.requires),
        "resources": dict(task.spec.resources),
        "limits": dict(task.spec.limits),
        "concurrency_key": task.spec.concurrency_key,
        "concurrency_limit": task.spec.concurrency_limit,
        "concurrency_strategy": _strategy(task),
        "concurrency_exclusive": is_exclusive(task.spec),
        "fairness_key": task.spec.fairness_key,
        "affinity_key": task.spec.affinity_key,
        "affinity_wait_ms": task.spec.affinity_wait_ms,
        **bytes_json("payload", task.payload),
        **_workflow_json(task),
        **bytes_json("checkpoint", task.checkpoint),
        **bytes_json("result", task.result),
        "last_error": task.last_error,
        "create_revision": task.create_revision,
        "mod_revision": task.mod_revision,
        "submitted_unix_ms": task.submitted_unix_ms,
        "finished_unix_ms": task.finished_unix_ms,
        **({"trace_id": task.trace_id} if task.trace_id else {}),
        **({"cache_ms": task.spec.cache_ms} if task.spec.cache_ms else {}),
        **({"cached_from": task.cached_from} if task.cached_from else {}),
        **({"not_cached": task.not_cached} if task.not_cached else {}),
        **({"merged_into": task.merged_into} if task.merged_into else {}),
        **({"parked": task.parked} if task.parked else {}),
        **({"release": task.release} if task.release else {}),
        **({"paused_by": task.paused_by} if task.paused_by else {}),
        **({"return_cause": task.return_cause} if task.return_cause else {}),
        **({"error_cause": task.error_cause} if task.error_cause else {}),
        **({"stop_error": task.stop_error} if task.stop_error else {}),
    }


def _workflow_json(task: Task) -> dict[str, Any]:
    """Return the place and the input of a workflow's task; nothing for other tasks."""
    if not task.workflow_id:
        return {}
    return {"workflow_id": task.workflow_id, "node": task.node, **bytes_json("input", task.input)}


def _attempts_used(task: Task) -> int:
    """Overloads and lost leases do not count against `max_attempts`."""
    return task.attempt - task.overloads - task.lost_leases


def _cache_text(task: Task) -> str:
    if task.not_cached:
        return f"not cached: {task.not_cached}"
    if task.cached_from:
        return f"hit: the result of {task.cached_from}"
    return f"reuses results for {duration(task.spec.cache_ms)}" if task.spec.cache_ms else ""


def _waits_text(task: Task, locks: Iterable[str]) -> str:
    signals = [one for one in task.waits_for if not one.startswith(LOCK_SIGNAL)]
    if len(signals) < len(task.waits_for):
        signals += [f"lock {name}" for name in locks] or ["a lock"]
    return ", ".join(signals)


def _advice(task: Task) -> str:
    if task.return_cause in OF_REPLAY:
        return remedy_for(task.task_id, task.return_cause, is_pinned=is_pinned(task))
    is_stopped = task.parked or task.state is TaskState.DEAD
    explain = cited("coord task explain", task.task_id)
    return f"{explain} shows how to recover it" if is_stopped else ""


def task_facts(task: Task, locks: Iterable[str] = ()) -> dict[str, object]:
    """Return the properties of a task for people, without those that say nothing. `locks` are the
    names of the locks that it waits for, if they are known."""
    claimed, spec = state_name(task.state) == "claimed", task.spec
    keyed = f"{spec.concurrency_limit} at a time for key {spec.concurrency_key}"
    waits = duration(spec.affinity_wait_ms)
    return {
        "task": task.task_id,
        "queue": task.queue,
        "type": task.type,
        "state": state_name(task.state),
        "priority": task.priority,
        "attempt": f"{_attempts_used(task)} of {task.max_attempts}",
        "parked": reason_text(task),
        "release": task.release,
        "cache": _cache_text(task),
        "lost leases": task.lost_leases or "",
        "overloads": task.overloads or "",
        "waits for": _waits_text(task, locks),
        **relatives_facts(task.relatives),
        "ready in": duration(task.ready_in_ms) if task.ready_in_ms else "",
        "worker": task.worker if claimed else "",
        "fencing token": task.fencing_token if claimed else "",
        "lease expires in": duration(task.lease_remaining_ms) if claimed else "",
        "progress": f"{task.progress_permille / 10:g} %" if task.progress_permille else "",
        "idempotency key": task.idempotency_key,
        "trace": task.trace_id,
        "labels": pairs_text(task.labels),
        "requires": ", ".join(spec.requires),
        "resources": pairs_text(spec.resources),
        "limits": pairs_text(spec.limits),
        "concurrency": f"{keyed} ({_strategy(task)})" if spec.concurrency_key else "",
        "fairness key": spec.fairness_key,
        "affinity": f"{spec.affinity_key} (waits at most {waits})" if spec.affinity_key else "",
        "workflow": task.workflow_id and f"{task.workflow_id}, node {task.node}",
        "input": bytes_cell(task.input),
        "payload": "(not kept after completion)"
        if task.payload_dropped and not task.workflow_id
        else bytes_cell(task.payload),
        "checkpoint": bytes_cell(task.checkpoint),
        "result": bytes_cell(task.result),
        "last error": Lines(task.last_error),
        "what to do": _advice(task),
        "paused by": task.paused_by,
        "stop error": Lines(task.stop_error),
        "submitted": moment(task.submitted_unix_ms),
        "finished": moment(task.finished_unix_ms),
    }


def relatives_json(found: Relatives) -> dict[str, Any]:
    """Return the parent and the children of a task; nothing if it has neither."""
    if found == Relatives():
        return {}
    return {
        "parent_task_id": found.parent_task_id,
        "child_count": found.child_count,
        "children": [asdict(child) for child in found.children],
    }


def relatives_facts(found: Relatives) -> dict[str, object]:
    """Return the parent and the children of a task for people, a line for each child."""
    lines = [
        f"{'workflow ' if child.is_workflow else ''}{child.id} {child.state}"
        + " (cleanup)" * child.cleanup
        for child in found.children
    ]
    if more := found.child_count - len(lines):
        lines.append(f"{more} not shown")
    return {"parent": found.parent_task_id, "children": Lines("\n".join(lines))}


def _strategy(task: Task) -> str:
    """Return the word for the strategy of a task. A newer cluster may have others."""
    number = int(task.spec.concurrency_strategy)
    known = {int(one): one.name.lower().replace("_", "-") for one in ConcurrencyStrategy}
    return known.get(number, str(number))


def pairs_text(pairs: Mapping[str, object]) -> str:
    return ", ".join([f"{key}={_plain(value)}" for key, value in sorted(pairs.items())])


def _plain(value: object) -> object:
    """Return a value as it is written on command lines."""
    return str(value).lower() if isinstance(value, bool) else value


def _remark(task: Task) -> str:
    """Return why a task waits or has failed. A listing does not say whether a limit has room."""
    if task.parked:
        return reason_text(task)
    if task.state is TaskState.COMPLETED:
        return ""
    waits = ""
    if any(one.startswith(LOCK_SIGNAL) for one in task.waits_for):
        waits = "waiting for a lock"
    elif task.state is TaskState.READY and task.spec.limits:
        waits = f"may be waiting for limit {', '.join(sorted(task.spec.limits))}"
    return "; ".join(filter(None, [waits, task.last_error]))


def task_row(task: Task) -> tuple[object, ...]:
    return (
        task.task_id,
        task.queue,
        task.type,
        "parked" if task.parked else state_name(task.state),
        task.priority,
        f"{_attempts_used(task)}/{task.max_attempts}",
        task.worker,
        moment(task.submitted_unix_ms),
        gist(_remark(task)),
    )


ROW = (
    "task",
    Column("queue", wraps=True),
    Column("type", rank=3, wraps=True),
    "state",
    Column("priority", rank=6),
    Column("attempt", rank=2),
    Column("worker", rank=4, wraps=True),
    Column("submitted", rank=5),
    Column("note", rank=1, wraps=True),
)
ROOT_ROW = (*ROW, Column("waits for", wraps=True))


def awaited_cells(task: Task, awaited: Mapping[str, Sequence[Awaited]] | None) -> list[str]:
    """Return the cells that `ROOT_ROW` adds. `awaited` is None in a listing of all tasks."""
    return [] if awaited is None else [gist(wait_text(awaited.get(task.task_id, ())))]


def awaited_json(task: Task, awaited: Mapping[str, Sequence[Awaited]] | None) -> dict[str, Any]:
    if awaited is None:
        return {}
    chain = awaited.get(task.task_id, ())
    return {"awaited": [{"kind": x.kind, "name": x.name, "task_id": x.task_id} for x in chain]}


def explanation_json(task_id: str, found: TaskExplanation, task: Task | None) -> dict[str, Any]:
    """Return the explanation under stable keys. `task` is given when it ended without a result."""
    ended = (
        {}
        if task is None
        else {
            "attempt": task.attempt,
            "max_attempts": task.max_attempts,
            "lost_leases": task.lost_leases,
            "last_error": task.last_error,
        }
    )
    return {
        "task_id": task_id,
        "state": state_name(found.state),
        "summary": found.summary,
        "reasons": list(found.reasons),
        "ahead": found.ahead,
        "ready_in_ms": found.ready_in_ms,
        "workers": found.workers,
        "blocked_by": [blocker_json(one) for one in found.blocked_by],
        **relatives_json(found.relatives),
        **ended,
    }


def blocker_json(blocker: Blocker) -> dict[str, Any]:
    return {
        "kind": blocker.kind,
        "name": blocker.name,
        "since_ms": blocker.since_ms,
        "unblocks_when": blocker.unblocks_when,
    }


def blocker_lines(blockers: Iterable[Blocker]) -> list[str]:
    """Return a line for each thing that holds a task: what it is, and what has to happen."""
    return [f"{_blocker_name(one)}: until {one.unblocks_when}" for one in blockers]


def _blocker_name(blocker: Blocker) -> str:
    if blocker.kind == "placement" and blocker.name in ("journal", "payload", "release"):
        return f"its {blocker.name}"  # the cause of a parked task
    return f"{blocker.kind} {blocker.name}".rstrip()


def explanation_facts(found: TaskExplanation, task: Task | None) -> dict[str, object]:
    """Return the explanation for people."""
    facts: dict[str, object] = {
        "state": state_name(found.state),
        "reasons": ", ".join(found.reasons),
        "ahead": found.ahead or "",
        "ready in": duration(found.ready_in_ms) if found.ready_in_ms else "",
        "workers": found.workers,
        "held by": Lines("\n".join(blocker_lines(found.blocked_by))),
        **relatives_facts(found.relatives),
    }
    if task is not None:
        facts |= {
            "attempts": f"{_attempts_used(task)} of {task.max_attempts}",
            "lost leases": task.lost_leases or "",
            "last error": Lines(task.last_error),
            "finished": moment(task.finished_unix_ms),
        }
    return facts


def moment(unix_ms: int) -> str:
    """Return a wall-clock time in UTC, or nothing for 0."""
    if not unix_ms:
        return ""
    return datetime.fromtimestamp(unix_ms / 1000, UTC).strftime("%Y-%m-%d %H:%M:%SZ")
