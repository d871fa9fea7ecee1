"""`coord history`: finished tasks and workflows."""

from __future__ import annotations

from dataclasses import asdict
from typing import Annotated, Any

import typer

from coord.cli.amounts import AMOUNT, bound_ms, period_ms, size_bytes
from coord.cli.deletions import deleting
from coord.cli.exits import USAGE, CommandError
from coord.cli.history.export import export
from coord.cli.history.filters import (
    ByError,
    ByKind,
    ByLabel,
    ByParent,
    ByQueue,
    BySince,
    ByState,
    ByType,
    ByUntil,
    ByWorkflow,
    Kind,
    checked_states,
)
from coord.cli.history.views import RUN_ROW, note_gaps, run_row, show_run
from coord.cli.output import byte_count, note, pairs
from coord.cli.remote import Remote, group, remote
from coord.cli.staleness import AtMost, HoweverOld, age_json, show_age, staleness
from coord.common.advice import command_line
from coord.common.durations import period_text
from coord.common.terminal.options import whole
lazy from coord.client import HistoryStatus

app = group("history", "Finished tasks and workflows: search, inspect and erase.")

KindOfId = Annotated[
    Kind | None,
    typer.Option(help="Needed only if a workflow has the id of a task.", show_default=False),
]


@remote(app, "list")
async def list_runs(
    cli: Remote,
    queue: ByQueue = "",
    type_: ByType = "",
    state: ByState = None,
    label: ByLabel = None,
    error: ByError = "",
    since: BySince = "",
    until: ByUntil = "",
    kind: ByKind = None,
    workflow_id: ByWorkflow = "",
    parent: ByParent = "",
    limit: Annotated[
        int, whole("--limit", low=1, high=100_000, help="Maximum number of results.")
    ] = 100,
    before: Annotated[
        int,
        whole(
            "--before",
            high=AMOUNT,
            metavar="REVISION",
            help="Show only runs that were recorded before this revision.",
            show_default=False,
        ),
    ] = 0,
    stale: HoweverOld = False,
    max_stale_ms: AtMost = None,
) -> None:
    """Search finished tasks and workflows, newest first."""
    states = checked_states(state)
    allowed, labels = staleness(stale, max_stale_ms), pairs(label or (), "--label")
    since_ms, until_ms = bound_ms(since or None, "--since"), bound_ms(until or None, "--until")
    async with cli.client() as client:
        page = await client.history.list(
            kind=kind or "",
            queue=queue,
            type=type_,
            states=states,
            labels=labels,
            error=error,
            since_unix_ms=since_ms,
            until_unix_ms=until_ms,
            workflow_id=workflow_id,
            parent_task_id=parent,
            limit=limit,
            before=before,
            stale=allowed,
        )
    if cli.out.is_json:
        cli.out.json({**asdict(page), **age_json(allowed)})
    else:
        cli.out.table(RUN_ROW, [run_row(run) for run in page.runs], "no matching runs")
    note_gaps(page.gaps)
    if not page.enabled:
        note("such runs are not being recorded; see 'coord history status'")
    if page.next_before:
        option = command_line("", ("--before", page.next_before))
        note(f"showing the newest {limit:,}; use {option} to see more")
    show_age(allowed)


@remote(app, "get")
async def get(
    cli: Remote,
    run_id: Annotated[str, typer.Argument(metavar="ID", help="Id of a task or workflow.")],
    kind: KindOfId = None,
    omit_values: Annotated[
        bool, typer.Option("--omit-values", help="Omit the input, result and step outcomes.")
    ] = False,
    stale: HoweverOld = False,
    max_stale_ms: AtMost = None,
) -> None:
    """Show a finished run with its input, result, attempts and steps, or nodes and events."""
    await show_run(cli, run_id, kind or "", staleness(stale, max_stale_ms), omit_values=omit_values)


remote(app, "export")(export)


@remote(app, "status")
async def status(cli: Remote, stale: HoweverOld = False, max_stale_ms: AtMost = None) -> None:
    """Show the settings, and the size and gaps of the answering node's history."""
    allowed = staleness(stale, max_stale_ms)
    async with cli.client() as client:
        _show(cli, await client.history.status(stale=allowed), **age_json(allowed))
    show_age(allowed)


@remote(app, "set")
async def set_limits(
    cli: Remote,
    retention: Annotated[
        str,
        typer.Option("--retention", metavar="DURATION", help="How long to keep runs, such as 30d."),
    ] = "",
    budget: Annotated[
        str,
        typer.Option("--budget", metavar="SIZE", help="Disk space on each node, such as 10GiB."),
    ] = "",
    cost_label: Annotated[
        list[str] | None,
        typer.Option(metavar="KEY", help="Keep cost totals by this label too; repeatable."),
    ] = None,
    drop_cost_label: Annotated[
        list[str] | None,
        typer.Option(metavar="KEY", help="Give up the cost totals by this label; repeatable."),
    ] = None,
) -> None:
    """Set the retention period, the disk budget or the labels of the cost totals.

    Runs beyond the retention period or the budget are deleted."""
    if not (retention or budget or cost_label or drop_cost_label):
        raise CommandError(
            "specify --retention, --budget, --cost-label or --drop-cost-label", USAGE
        )
    retention_ms = period_ms(retention, "--retention") if retention else None
    budget_bytes = size_bytes(budget) if budget else None
    async with cli.client() as client:
        if retention or budget:
            await client.history.configure(retention_ms=retention_ms, budget_bytes=budget_bytes)
        for label in drop_cost_label or ():
            await client.history.set_cost_label(label, enabled=False)
        for label in cost_label or ():
            await client.history.set_cost_label(label)
        _show(cli, await client.history.status())


OneQueue = Annotated[
    str | None, typer.Option("--queue", "-q", metavar="QUEUE", help="Change only this queue.")
]


@remote(app, "enable")
async def enable(cli: Remote, queue: OneQueue = None) -> None:
    """Start recording runs, in the cluster or in a queue that has opted out."""
    await _switch(cli, queue, enabled=True)


@remote(app, "disable")
async def disable(cli: Remote, queue: OneQueue = None) -> None:
    """Stop recording runs, in the cluster or in one queue. Recorded runs stay until they expire."""
    await _switch(cli, queue, enabled=False)


@remote(app, "erase")
async def erase(
    cli: Remote,
    run_id: Annotated[
        str, typer.Argument(metavar="[ID]", help="Id of a task or workflow.", show_default=False)
    ] = "",
    queue: Annotated[
        str,
        typer.Option(
            "--queue",
            "-q",
            metavar="QUEUE",
            help="Erase this queue's tasks, their workflows and its cost totals instead.",
        ),
    ] = "",
    kind: KindOfId = None,
) -> None:
    """Erase a task, a workflow with its tasks, or a queue's tasks from every node's history."""
    if bool(run_id) == bool(queue):
        raise CommandError("specify either an id or --queue", USAGE)
    if queue:
        async with cli.client() as client, deleting(cli, client, "erasure") as deletion:
            await client.history.erase_queue(queue)
        deletion.report(cli.out, f"erased the tasks of queue {queue} from the history", queue=queue)
        return
    async with cli.client() as client:
        found = await client.history.erase(run_id, kind=kind or "")
    if cli.out.is_json:
        cli.out.json({"id": run_id, "found": found})
    elif found:
        cli.out.line(f"erased {run_id} from the history")
    else:
        cli.out.line(f"the leader's history has no finished run {run_id}; any records are erased")


async def _switch(cli: Remote, queue: str | None, *, enabled: bool) -> None:
    async with cli.client() as client:
        if queue is None:
            await client.history.configure(enabled=enabled)
        else:
            await client.history.set_queue(queue, enabled=enabled)
        _show(cli, await client.history.status())


def _show(cli: Remote, found: HistoryStatus, **more: Any) -> None:
    if cli.out.is_json:
        cli.out.json({**asdict(found), "used_bytes": found.used_bytes, **more})
        return
    used = f"{byte_count(found.used_bytes)} on node {found.node_id}"
    cli.out.facts(
        {
            "history": "enabled" if found.enabled else "disabled",
            "retention": period_text(found.retention_ms),
            "budget": f"{byte_count(found.budget_bytes)} on each node",
            "used": f"{used}, of which values take {byte_count(found.value_bytes)}",
            "excluded queues": ", ".join(found.excluded_queues),
            "cost labels": ", ".join(found.cost_labels),
            "problem": found.problem,
        }
    )
    note_gaps(found.gaps)
