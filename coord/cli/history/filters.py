"""The options that select runs from the history."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated

import typer

from coord.cli.exits import USAGE, CommandError

_STATES = ("completed", "dead", "cancelled", "failed", "timed_out")


class Kind(StrEnum):
    TASK = "task"
    WORKFLOW = "workflow"


ByQueue = Annotated[str, typer.Option("--queue", "-q", metavar="QUEUE", help="Filter by queue.")]
ByType = Annotated[
    str, typer.Option("--type", metavar="TYPE", help="Filter by task type or workflow name.")
]
ByState = Annotated[
    list[str] | None,
    typer.Option(
        "--state", metavar="STATE", help=f"Filter by state; repeatable: {', '.join(_STATES)}."
    ),
]
ByLabel = Annotated[
    list[str] | None,
    typer.Option("--label", metavar="KEY=VALUE", help="Filter by label or attribute; repeatable."),
]
ByError = Annotated[
    str,
    typer.Option(
        "--error", metavar="TEXT", help="Filter by text in any attempt's error, in any case."
    ),
]
BySince = Annotated[
    str,
    typer.Option(
        "--since",
        metavar="TIME",
        help="Only runs that finished since then: an age such as 2h, or 2026-01-31T18:00Z.",
    ),
]
ByUntil = Annotated[
    str, typer.Option("--until", metavar="TIME", help="Only runs that finished before then.")
]
ByKind = Annotated[
    Kind | None, typer.Option(help="Only tasks or only workflows.", show_default=False)
]
ByWorkflow = Annotated[
    str,
    typer.Option("--workflow", metavar="ID", help="Only this workflow, its tasks and children."),
]
ByParent = Annotated[
    str, typer.Option("--parent", metavar="TASK", help="Only runs that this task submitted.")
]


def checked_states(given: list[str] | None) -> list[str]:
    for name in given or ():
        if name not in _STATES:
            raise CommandError(f"--state must be one of {', '.join(_STATES)}, not {name!r}", USAGE)
    return given or []
