"""The output of workflows, for people and as JSON."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict
from typing import Any, Final

from coord.cli.exits import REFUSED, CommandError
from coord.cli.output import Column, Lines, bytes_cell, bytes_json
from coord.cli.tasks.views import moment, pairs_text
from coord.common.advice import command_line, in_quotes
from coord.common.terminal.text import counted, duration, gist
lazy from coord.client import (
    NodeState,
    PendingDecision,
    Workflow,
    WorkflowEdge,
    WorkflowEvent,
    WorkflowNode,
    WorkflowState,
)
lazy from coord.client.workflows.shown import items_text, shown_state

_ENDS: Final = {
    "success": "{}",
    "failure": "failure of {}",
    "done": "end of {}",
    "skipped": "{} skipped",
}


def workflow_json(workflow: Workflow) -> dict[str, Any]:
    """Return every property of a workflow under a stable key, without its nodes."""
    return {
        "id": workflow.workflow_id,
        "name": workflow.name,
        "digest": workflow.digest,
        "version": workflow.version,
        "state": str(workflow.state),
        "error": workflow.error,
        "stuck": workflow.stuck,
        "parent_id": workflow.parent_id,
        "forked_from": workflow.forked_from,
        "forked_at": workflow.forked_at,
        "resumes": workflow.resumes,
        "started_by": workflow.started_by,
        **({"trace_id": workflow.trace_id} if workflow.trace_id else {}),
        "attributes": dict(workflow.attributes),
        "concurrency_key": workflow.concurrency_key,
        "fairness_key": workflow.fairness_key,
        "queued": workflow.queued,
        "blocks_key": workflow.blocks_key,
        "node_count": workflow.node_count,
        "nodes_ended": workflow.nodes_ended,
        "started_unix_ms": workflow.started_unix_ms,
        "ended_unix_ms": workflow.ended_unix_ms,
        "deadline_unix_ms": workflow.deadline_unix_ms,
        "create_revision": workflow.create_revision,
        "mod_revision": workflow.mod_revision,
        "handlers": {one.name: node_json(one) for one in workflow.handlers},
    }


def whole_json(workflow: Workflow) -> dict[str, Any]:
    """Return a workflow with its nodes and its result."""
    return {
        **workflow_json(workflow),
        "nodes": {node.name: node_json(node) for node in workflow.nodes},
        "output": workflow.output,
        "has_results": workflow.has_results,
        "no_result": workflow.no_result,
        **bytes_json("input", workflow.input),
        **bytes_json("result", workflow.result),
    }


def check_completed(workflow: Workflow) -> None:
    """Raise an error that says how a workflow has ended, unless it is completed."""
    if workflow.state is WorkflowState.COMPLETED:
        return
    state, error = str(workflow.state), workflow.error
    how = error if error.startswith(state) else f"{state}: {error}" if error else state
    raise CommandError(f"workflow {workflow.workflow_id} is {how}", REFUSED)


def node_json(node: WorkflowNode) -> dict[str, Any]:
    """Return every property of a node under a stable key."""
    return {
        "state": str(node.state),
        "kind": node.kind,
        "after": [edge._asdict() for edge in node.after],
        "join": node.join,
        "task_ids": list(node.task_ids),
        "attempts": node.attempts,
        "facts": dict(node.facts),
        "error": node.error,
        "total": node.total,
        "done": node.done,
        "failed": node.failed,
        "cancelled": node.cancelled,
        "live": node.live,
        "iteration": node.iteration,
        "workflow_id": node.workflow_id,
        "added_by": node.added_by,
        "asks": node.asks,
        "decisions": dict(node.decisions),
        "quorum": node.quorum,
        "question": node.question,
    }


def workflow_facts(workflow: Workflow) -> dict[str, object]:
    """Return the properties of a workflow for people, without those that say nothing."""
    ended = f"{workflow.nodes_ended} of {workflow.node_count} ended"
    result = bytes_cell(workflow.result)
    if workflow.has_results:
        results = command_line("coord workflow results", workflow.workflow_id)
        result = f"a list: see {in_quotes(results)}"
    if workflow.no_result:
        result = f"none: {workflow.no_result}"
    return {
        "workflow": workflow.workflow_id,
        "definition": f"{workflow.name} ({workflow.digest[:12]})",
        "version": workflow.version,
        "state": str(workflow.state),
        "nodes": ended,
        "error": Lines(workflow.error),
        "stuck": workflow.stuck,
        "input": bytes_cell(workflow.input),
        "result": result,
        "attributes": pairs_text(workflow.attributes),
        "concurrency key": workflow.concurrency_key and workflow.concurrency_key + _turn(workflow),
        "fairness key": workflow.fairness_key,
        "part of": workflow.parent_id,
        "trace": workflow.trace_id,
        "forked from": workflow.forked_from and f"{workflow.forked_from} at {workflow.forked_at}",
        "resumed": counted(workflow.resumes, "time") if workflow.resumes else "",
        "started": moment(workflow.started_unix_ms),
        "started by": workflow.started_by,
        "deadline": moment(workflow.deadline_unix_ms),
        "ended": moment(workflow.ended_unix_ms),
    }


def _turn(workflow: Workflow) -> str:
    return " (queued)" if workflow.queued else " (blocks its key)" if workflow.blocks_key else ""


NODE_ROW: Final = (
    Column("node", wraps=True),
    "state",
    Column("progress", rank=1),
    Column("tasks", rank=4),
    Column("facts", rank=3, wraps=True),
    Column("about", rank=2, wraps=True),
)


def node_row(node: WorkflowNode) -> tuple[object, ...]:
    """Return a line for a node."""
    return (
        node.name,
        str(shown_state(node)),
        progress_text(node),
        _tasks(node.task_ids),
        pairs_text(node.facts),
        about(node),
    )


def _tasks(task_ids: tuple[str, ...]) -> str:
    return (
        task_ids[-1] + (f" and {len(task_ids) - 1} more" if len(task_ids) > 1 else "")
        if (task_ids)
        else ""
    )


def progress_text(node: WorkflowNode) -> str:
    """Return how far a map or a loop is."""
    if node.kind == "loop" and node.iteration:
        return f"iteration {node.iteration}"
    return items_text(node) if node.total else ""


def about(node: WorkflowNode) -> str:
    """Return what is worth knowing about a node, in a few words."""
    if node.error:
        return node.error
    if node.asks:
        return "its task is dead: retry, skip or complete it"
    if node.state in {NodeState.BLOCKED, NodeState.UNKNOWN} and node.after:
        return f"after {after_text(node)}"
    if node.state is NodeState.OPEN:
        undecided = decision_text(node) if node.decisions else "waiting for a decision"
        if node.question:
            undecided = f"{undecided}: {gist(node.question)}"
        waits = {"approve": undecided, "wait": "waiting for a signal or timer"}
        child = f"workflow {node.workflow_id}" if node.workflow_id else ""
        return waits.get(node.kind, child)
    return ""


def decision_text(node: WorkflowNode) -> str:
    """Return how an approval stands, and who has decided so."""
    outcome = node.facts.get("approved")
    if outcome is None and node.state is not NodeState.OPEN:
        return str(node.state)
    approves = outcome is not False
    who = [name or "somebody" for name, one in node.decisions.items() if one is approves]
    text = f"{'approved' if approves else 'rejected'}{' by ' if who else ''}{', '.join(who)}"
    missing = node.quorum - len(node.decisions)
    return text if node.state is not NodeState.OPEN else f"{text}; {missing} more must approve"


def after_text(node: WorkflowNode) -> str:
    """Return what a node comes after: "plan, failure of draft"."""
    names = ", ".join([end_text(edge) for edge in node.after])
    return f"{node.join} of {names}" if 0 < node.join < len(node.after) else names


def end_text(edge: WorkflowEdge) -> str:
    """Return the end of a node that an edge stands for."""
    return _ENDS.get(edge.on, "{}").format(edge.node)


WORKFLOW_ROW: Final = (
    Column("workflow", wraps=True),
    Column("name", rank=1, wraps=True),
    "state",
    Column("nodes", rank=2),
    Column("started", rank=3),
    Column("took", rank=4),
    Column("error", rank=1, wraps=True),
)


def workflow_row(workflow: Workflow) -> tuple[object, ...]:
    """Return a line for a workflow."""
    took_ms = workflow.ended_unix_ms - workflow.started_unix_ms
    return (
        workflow.workflow_id,
        workflow.name,
        str(workflow.state) + _turn(workflow),
        f"{workflow.nodes_ended}/{workflow.node_count}",
        moment(workflow.started_unix_ms),
        duration(max(0, took_ms)) if workflow.ended_unix_ms else "",
        _errors(workflow),
    )


def workflow_table(
    workflows: Sequence[Workflow],
) -> tuple[Sequence[Column | str], list[tuple[object, ...]]]:
    """Return the columns and rows of a list. It has a column for versions if any run has one."""
    rows = [workflow_row(one) for one in workflows]
    if not any(one.version for one in workflows):
        return WORKFLOW_ROW, rows
    columns = (*WORKFLOW_ROW[:-1], Column("version", rank=2), WORKFLOW_ROW[-1])
    pairs = zip(rows, workflows, strict=True)
    return columns, [(*row[:-1], one.version, row[-1]) for row, one in pairs]


def _errors(workflow: Workflow) -> str:
    """Return the error of a workflow, and which of its handlers have failed."""
    failed = [f"{one.name} failed" for one in workflow.handlers if one.state is NodeState.FAILED]
    return "; ".join([text for text in (*failed, workflow.error, workflow.stuck) if text])


PENDING_ROW: Final = (
    Column("workflow", wraps=True),
    Column("node", wraps=True),
    Column("needs", rank=1, wraps=True),
    Column("since", rank=3),
    Column("due", rank=4),
    Column("question", rank=2, wraps=True),
    "request",
)


def pending_row(one: PendingDecision) -> tuple[object, ...]:
    """Return a line for a node that waits for a person."""
    needs = "retry, skip or complete"
    if one.kind == "approval":
        needs = counted(one.quorum - len(one.approved_by), "approval")
        needs += f" by {' or '.join(one.roles)}" if one.roles else ""
    times = (moment(one.since_unix_ms), moment(one.due_unix_ms))
    return (one.workflow_id, one.node, needs, *times, gist(one.question), str(one.request_id or ""))


def pending_json(one: PendingDecision) -> dict[str, Any]:
    """Return every property of a node that waits for a person under a stable key."""
    values = asdict(one)
    return {"id": values.pop("workflow_id"), **values}


EVENT_ROW: Final = (
    Column("time", rank=1),
    "event",
    Column("node", wraps=True),
    Column("by", rank=2, wraps=True),
    Column("detail", rank=1, wraps=True),
)


def event_row(event: WorkflowEvent) -> tuple[object, ...]:
    """Return a line for an event."""
    time = f"{moment(event.unix_ms).removesuffix('Z')}.{event.unix_ms % 1_000:03}Z"
    return (time, event.kind.lower(), event.node, event.actor, _detail(event))


def _detail(event: WorkflowEvent) -> str:
    """Return the detail of an event. That of some kinds is a state."""
    is_state = event.kind in {"REOPENED", "INHERITED"} or (event.kind == "ENDED" and not event.node)
    return event.detail.lower() if is_state else event.detail


def event_json(event: WorkflowEvent) -> dict[str, Any]:
    """Return every property of an event under a stable key."""
    return {
        "number": event.number,
        "revision": event.revision,
        "time_ms": event.unix_ms,
        "kind": event.kind.lower(),
        "node": event.node,
        "actor": event.actor,
        "token": event.token,
        "detail": _detail(event),
    }


def result_json(number: int, result: bytes | None) -> dict[str, Any]:
    """Return a result with its number; one that is missing is null."""
    return {
        "number": number,
        **({"result": None} if result is None else bytes_json("result", result)),
    }
