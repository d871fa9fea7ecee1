"""The output of the run history, and the option `--history` of other commands."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from dataclasses import asdict
from typing import Annotated, Any, Final

import typer

from coord.cli.exits import REFUSED, CommandError, explain
from coord.cli.output import Column, Lines, bytes_cell, bytes_json, note
from coord.cli.remote import Remote
from coord.cli.staleness import age_json, show_age
from coord.cli.tasks.recorded.journal import entry_json, entry_row, entry_table
from coord.cli.tasks.views import moment, pairs_text
from coord.cli.workflows.views import (
    EVENT_ROW,
    NODE_ROW,
    event_json,
    event_row,
    node_row,
    whole_json,
)
from coord.common.terminal.text import duration, gist
lazy from coord.client import (
    Client,
    CoordError,
    HistoryGap,
    NotFoundError,
    Run,
    RunAttempt,
    RunDetails,
    Stale,
)
lazy from coord.client.diagnosis.notable import findings_in
lazy from coord.client.runs.inputs import StepInputs

FromHistory = Annotated[
    bool,
    typer.Option(
        "--history", help="Read the finished run from the history, as 'history get' does."
    ),
]

RUN_ROW: Final = (
    "id",
    Column("queue", rank=3, wraps=True),
    Column("type", rank=1, wraps=True),
    "state",
    Column("finished", rank=2),
    Column("took", rank=5),
    Column("error", rank=4, wraps=True),
)
_ATTEMPT_ROW: Final = (
    "attempt",
    Column("worker", rank=2, wraps=True),
    Column("started", rank=3),
    Column("took", rank=1),
    "outcome",
    Column("charges", rank=4, wraps=True),
    Column("error", wraps=True),
)
_GAPS: Final = {
    "snapshot": "the node caught up from a snapshot or a backup",
    "evicted": "they were evicted to free disk space",
    "expired": "they are older than the retention period",
    "upgrade": "the cluster had not yet been upgraded to record them",
    "overload": "they finished faster than the node could record them",
    "damaged": "a file of the history was damaged or deleted",
    "disabled": "the history was disabled",
    "write_failed": "the node could not write them",
    "erasure": "the node missed too many erasures and cleared its history",
}


def run_row(run: Run) -> tuple[object, ...]:
    times = (moment(run.finished_unix_ms), duration(run.duration_ms))
    return (run.id, run.queue or "(workflow)", run.type, run.state, *times, gist(run.error))


def note_gaps(gaps: Iterable[HistoryGap], what: str = "runs") -> None:
    """Print on standard error from which periods runs may be missing."""
    for gap in gaps:
        period = f"from {moment(gap.from_unix_ms)} to {moment(gap.to_unix_ms)}"
        note(f"{what} {period} may be missing: {_GAPS.get(gap.reason, gap.reason)}")


async def show_run(
    cli: Remote, run_id: str, kind: str, stale: Stale | None, *, omit_values: bool = False
) -> None:
    """Read a run from the history and print it."""
    async with cli.client() as client:
        found = await client.history.get(run_id, kind=kind, omit_values=omit_values, stale=stale)
    if cli.out.is_json:
        cli.out.json({**_details_json(found), **age_json(stale)})
    else:
        _print_details(cli, found)
    show_age(stale)


@asynccontextmanager
async def pointing_to_history(
    client: Client, kind: str, run_id: str, stale: Stale | None
) -> AsyncIterator[None]:
    """Add to a NotFoundError of the block that the history has the run, if it does."""
    try:
        yield
    except NotFoundError as error:
        try:
            await client.history.get(
                run_id, kind=kind, omit_values=True, stale=stale, timeout_ms=1_000
            )
        except CoordError:
            raise error from None
        hint = "it has finished and is in the history: add --history"
        raise CommandError(f"{explain(error)}; {hint}", REFUSED) from None


def _details_json(found: RunDetails) -> dict[str, Any]:
    shown = asdict(found.run) | bytes_json("input", found.input)
    shown |= bytes_json("result", found.result)
    if found.workflow is not None:
        events = [event_json(event) for event in found.events]
        return whole_json(found.workflow) | shown | {"events": events}
    inputs = StepInputs(found.steps)
    return shown | {
        "idempotency_key": found.idempotency_key,
        "charges": dict(found.charges),
        "attempts": [asdict(attempt) for attempt in found.attempts],
        "steps": [entry_json(step, inputs.of(step.number)) for step in found.steps],
    }


def _print_details(cli: Remote, found: RunDetails) -> None:
    run, workflow = found.run, found.workflow
    cli.out.facts(
        {
            run.kind: run.id,
            "queue": run.queue,
            "type": run.type,
            "state": run.state,
            "part of": run.workflow_id and run.workflow_id + (run.node and f", node {run.node}"),
            "parent": run.parent_task_id,
            "idempotency key": found.idempotency_key,
            "labels": pairs_text(run.labels),
            "input": bytes_cell(found.input),
            "result": bytes_cell(found.result),
            "last error": Lines(run.error),
            "charges": pairs_text(found.charges),
            "submitted": moment(run.submitted_unix_ms),
            "finished": moment(run.finished_unix_ms),
            "took": duration(run.duration_ms),
            "explanation": findings_in(found.steps),
        }
    )
    nodes = () if workflow is None else (*workflow.nodes, *workflow.handlers)
    inputs = StepInputs(found.steps)
    for columns, rows in (
        (_ATTEMPT_ROW, [_attempt_row(attempt) for attempt in found.attempts]),
        entry_table([entry_row(step, inputs.of(step.number)) for step in found.steps], found.steps),
        (NODE_ROW, [node_row(node) for node in nodes]),
        (EVENT_ROW, [event_row(event) for event in found.events]),
    ):
        if rows:
            cli.out.line("")
            cli.out.table(columns, rows)


def _attempt_row(one: RunAttempt) -> tuple[object, ...]:
    times = (moment(one.started_unix_ms), duration(max(0, one.ended_unix_ms - one.started_unix_ms)))
    return (one.number, one.worker, *times, one.outcome, pairs_text(one.charges), gist(one.error))
