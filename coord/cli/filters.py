"""The options that select live tasks or workflows, in listings and in bulk actions."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Any

import typer

from coord.cli.amounts import bound_ms
from coord.cli.exits import USAGE, CommandError
from coord.cli.output import pairs
from coord.cli.workflows.facts import search_argument
lazy from coord.client import TaskFilter, TaskState, WorkflowFilter, WorkflowState


def _text(flag: str, metavar: str, summary: str) -> Any:
    return typer.Option(flag, metavar=metavar, help=summary, show_default=False)


def _by_name[S: (TaskState, WorkflowState)](kind: type[S]) -> dict[str, S]:
    return {str(state): state for state in kind if state}


def _state_option(names: Iterable[str]) -> Any:
    return _text("--state", "STATE", f"Filter by state; repeatable: {', '.join(names)}.")


Queue = Annotated[
    str | None, typer.Option("--queue", "-q", metavar="QUEUE", help="Filter by queue.")
]
Name = Annotated[str | None, _text("--name", "NAME", "Filter by definition name.")]
Type = Annotated[str | None, _text("--type", "TYPE", "Filter by task type.")]
Labels = Annotated[list[str] | None, _text("--label", "KEY=VALUE", "Filter by label; repeatable.")]
States = Annotated[list[str] | None, _text("--state", "STATE", "Filter by state; repeatable.")]
TaskStates = Annotated[list[str] | None, _state_option(_by_name(TaskState))]
WorkflowStates = Annotated[list[str] | None, _state_option(_by_name(WorkflowState))]
Error = Annotated[
    str | None, _text("--error", "TEXT", "Filter by part of the error, ignoring case.")
]
Since = Annotated[
    str | None,
    _text("--since", "TIME", "Created at or after this time: 2h (ago) or 2026-01-31T18:00Z."),
]
Until = Annotated[str | None, _text("--until", "TIME", "Created before this time.")]


def task_filter(
    queue: Queue, state: States, kind: Type, label: Labels, error: Error, since: Since, until: Until
) -> TaskFilter:
    """Return the filter that a command's options describe."""
    return TaskFilter(
        queue=queue or "",
        states=_states(state or (), TaskState),
        type=kind or "",
        labels=pairs(label or (), "--label"),
        **_shared(error, since, until),
    )


def workflow_filter(
    name: Name,
    state: States,
    conditions: list[str] | None,
    error: Error,
    since: Since,
    until: Until,
) -> WorkflowFilter:
    """Do the same as `task_filter` for workflows."""
    return WorkflowFilter(
        name=name or "",
        states=_states(state or (), WorkflowState),
        attributes=search_argument(conditions or (), "--where"),
        **_shared(error, since, until),
    )


def _shared(error: Error, since: Since, until: Until) -> dict[str, Any]:
    since_ms, until_ms = bound_ms(since, "--since"), bound_ms(until, "--until")
    if since_ms >= until_ms > 0:
        raise CommandError("--since must be earlier than --until", USAGE)
    return {"error": error or "", "since_unix_ms": since_ms, "until_unix_ms": until_ms}


def _states[S: (TaskState, WorkflowState)](names: Iterable[str], kind: type[S]) -> tuple[S, ...]:
    known = _by_name(kind)
    for name in names:
        if name not in known:
            raise CommandError(f"--state must be one of {', '.join(known)}, not {name!r}", USAGE)
    return tuple(known[name] for name in names)
