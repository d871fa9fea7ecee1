"""`coord workflow`: workflows, from their files to their results."""

from __future__ import annotations

from contextlib import aclosing, suppress
from dataclasses import asdict
from typing import Annotated, Any

import typer

from coord.cli import filters
from coord.cli.amounts import AMOUNT
from coord.cli.causes import find_cause
from coord.cli.exits import USAGE, CommandError
from coord.cli.history.views import FromHistory, pointing_to_history, show_run
from coord.cli.output import bytes_cell, note
from coord.cli.remote import Remote, group, remote
from coord.cli.staleness import AtMost, HoweverOld, age_json, show_age, staleness
from coord.cli.tasks.approvals import approval_table
from coord.cli.tasks.bulk_actions import workflow_app
from coord.cli.tasks.wait import LONGEST_WAIT_MS
from coord.cli.values import json_argument
from coord.cli.workflows.control import COMMANDS
from coord.cli.workflows.definitions import app as definitions
from coord.cli.workflows.facts import facts_argument
from coord.cli.workflows.files import definition_argument
from coord.cli.workflows.functions import any_definition, is_function
from coord.cli.workflows.graph import graph
from coord.cli.workflows.options import AttributesOption, WhereOption, WorkflowId
from coord.cli.workflows.validate import validate
from coord.cli.workflows.views import (
    EVENT_ROW,
    NODE_ROW,
    PENDING_ROW,
    check_completed,
    event_json,
    event_row,
    node_row,
    pending_json,
    pending_row,
    result_json,
    whole_json,
    workflow_facts,
    workflow_json,
    workflow_table,
)
from coord.cli.workflows.watch import watch
from coord.common.advice import command_line, in_quotes
from coord.common.terminal.options import whole
lazy from coord.client import (
    PermissionDeniedError,
    TaskApproval,
    Workflow,
    WorkflowFilter,
)
lazy from coord.client.diagnosis.runs import read_run

app = group("workflow", "Workflows: start, inspect, watch, approve and control.")


@remote(app, "start")
async def start(
    cli: Remote,
    definition: Annotated[
        str,
        typer.Argument(
            metavar="FILE",
            help="A YAML or JSON file, FILE.py:FUNCTION for a Python workflow, or the name of a "
            "stored definition.",
        ),
    ],
    workflow_id: Annotated[
        str,
        typer.Option(
            "--id",
            metavar="ID",
            help="Workflow id. Repeating the same start with this id has no effect.",
            show_default="generated",
        ),
    ] = "",
    given: Annotated[
        str,
        typer.Option(
            "--input",
            metavar="JSON|@FILE|-",
            help="Workflow input, as JSON or plain text. @FILE reads a file, and - reads standard "
            "input.",
            show_default="nothing",
        ),
    ] = "",
    attribute: AttributesOption = None,
    retention_ms: Annotated[
        int,
        whole(
            "--retention-ms",
            high=LONGEST_WAIT_MS,
            help="How long to keep the finished workflow. 0 means one day, or up to 14 days if "
            "it fails.",
        ),
    ] = 0,
    wait: Annotated[
        bool,
        typer.Option(
            "--wait", help="Wait for the workflow to finish; exit with 1 if it does not complete."
        ),
    ] = False,
) -> None:
    """Start a workflow and print its id, or its result with --wait."""
    in_python = is_function(definition)
    found: Any = any_definition(definition) if in_python else definition_argument(definition)
    data = json_argument(given, "--input")
    try:
        data = found.checked_input(data) if in_python else data
    except (TypeError, ValueError) as error:
        raise CommandError(f"--input is not valid for {definition}: {error}", USAGE) from None
    attributes = facts_argument(attribute or (), "--attribute")
    async with cli.client() as client:
        if in_python:
            await found.define_limits(client)
        started = await client.workflows.start(
            found, data, workflow_id=workflow_id, attributes=attributes, retention_ms=retention_ms
        )
        if wait:
            name = started.workflow_id
            follow = in_quotes(command_line("coord workflow watch", name))
            note(f"{name} started; follow it with {follow}")
            await client.workflows.wait(name)
            _report_end(cli, await client.workflows.get(name))
            return
    if cli.out.is_json:
        cli.out.json({"id": started.workflow_id, "existed": started.existed})
    else:
        cli.out.line(started.workflow_id)


def _report_end(cli: Remote, workflow: Workflow) -> None:
    """Print the result. Raise an error if the workflow did not complete."""
    if cli.out.is_json:
        cli.out.json(whole_json(workflow))
    check_completed(workflow)
    if not cli.out.is_json:
        cli.out.line(str(workflow_facts(workflow)["result"]))


@remote(app, "get")
async def get(
    cli: Remote,
    workflow_id: WorkflowId,
    stale: HoweverOld = False,
    max_stale_ms: AtMost = None,
    from_history: FromHistory = False,
) -> None:
    """Show a workflow and its nodes."""
    allowed = staleness(stale, max_stale_ms)
    if from_history:
        await show_run(cli, workflow_id, "workflow", allowed)
        return
    async with (
        cli.client() as client,
        pointing_to_history(client, "workflow", workflow_id, allowed),
    ):
        workflow = await client.workflows.get(
            workflow_id, omit_large=not cli.out.is_json, stale=allowed
        )
    if cli.out.is_json:
        cli.out.json({**whole_json(workflow), **age_json(allowed)})
    else:
        cli.out.facts(workflow_facts(workflow))
        cli.out.line("")
        cli.out.table(NODE_ROW, [node_row(node) for node in (*workflow.nodes, *workflow.handlers)])
    show_age(allowed)


@remote(app, "list")
async def list_workflows(
    cli: Remote,
    name: filters.Name = None,
    state: filters.WorkflowStates = None,
    conditions: WhereOption = None,
    error: filters.Error = None,
    since: filters.Since = None,
    until: filters.Until = None,
    limit: Annotated[
        int, whole("--limit", low=1, high=10_000, help="Maximum number of results.")
    ] = 100,
    before: Annotated[
        int,
        whole(
            "--before",
            high=AMOUNT,
            metavar="REVISION",
            help="Show only workflows started before this revision.",
            show_default=False,
        ),
    ] = 0,
    stale: HoweverOld = False,
    max_stale_ms: AtMost = None,
) -> None:
    """List workflows, newest first."""
    states = [one for one in state or () if one]  # a listing accepts an empty filter
    where = filters.workflow_filter(name, states, conditions, error, since, until)
    allowed = staleness(stale, max_stale_ms)
    async with cli.client() as client:
        found = await client.workflows.list(
            where=where, limit=limit + 1, before=before, stale=allowed
        )
    found = cli.cut(found, limit, lambda last: ("--before", last.create_revision))
    if cli.out.is_json:
        cli.out.json(
            {
                "workflows": [workflow_json(one) for one in found],
                **cli.more_json,
                **age_json(allowed),
            }
        )
    else:
        nothing = "no matching workflows" if where != WorkflowFilter() or before else "no workflows"
        cli.out.table(*workflow_table(found), nothing)
    show_age(allowed)


@remote(app, "approvals")
async def approvals(
    cli: Remote,
    name: Annotated[str, typer.Option(metavar="NAME", help="Filter by definition name.")] = "",
    limit: Annotated[
        int, whole("--limit", low=1, high=10_000, help="Maximum number of results.")
    ] = 100,
    mine: Annotated[bool, typer.Option("--mine", help="Show only what you may decide.")] = False,
    stale: HoweverOld = False,
    max_stale_ms: AtMost = None,
) -> None:
    """List pending decisions: open approvals, and dead tasks with on_exhausted: ask.

    Without --name, the approvals that tasks wait for follow; see `coord task approvals`."""
    allowed, of_tasks = staleness(stale, max_stale_ms), list[TaskApproval]()
    async with cli.client() as client:
        found = await client.workflows.approvals(
            name, limit=limit + 1, decidable=mine, stale=allowed
        )
        if not name:
            with suppress(PermissionDeniedError):
                of_tasks = await client.tasks.approvals(
                    decidable=mine, limit=limit + 1, stale=allowed
                )
    found = cli.cut(found, limit)
    of_tasks = cli.cut(of_tasks, limit)
    if cli.out.is_json:
        tasks = {"task_approvals": [asdict(one) for one in of_tasks]} if of_tasks else {}
        cli.out.json(
            {
                "approvals": [pending_json(one) for one in found],
                **cli.more_json,
                **tasks,
                **age_json(allowed),
            }
        )
    else:
        if found or not of_tasks:
            cli.out.table(PENDING_ROW, [pending_row(one) for one in found], "no pending decisions")
        if found and of_tasks:
            cli.out.line("")
        if of_tasks:
            approval_table(cli.out, of_tasks)
    show_age(allowed)


@remote(app, "results")
async def results(
    cli: Remote,
    workflow_id: WorkflowId,
    node: Annotated[
        str, typer.Argument(metavar="[NODE]", help="Node name.", show_default="the last one")
    ] = "",
    first: Annotated[
        int, whole("--first", high=AMOUNT, help="Index of the first result, counting from 0.")
    ] = 0,
    limit: Annotated[
        int | None,
        whole("--limit", low=1, high=AMOUNT, help="Maximum number of results.", show_default="all"),
    ] = None,
) -> None:
    """Print a node's results so far, one per line.

    A map has one line for each of its tasks. The line is empty if the task has no result."""
    shown = cli.out.json_list("results") if cli.out.is_json else None
    number = first
    async with cli.client() as client:
        found = client.workflows.each_result(workflow_id, node, first=first, limit=limit)
        async with aclosing(found):
            async for one in found:
                if shown is None:
                    cli.out.line(bytes_cell(one or b""))
                else:
                    shown.add(result_json(number, one))
                number += 1
    if shown is not None:
        shown.end()
    elif number == first:
        note(f"{node or 'the output of this workflow'} has no results; name another node")


@remote(app, "history")
async def history(
    cli: Remote,
    workflow_id: WorkflowId,
    after: Annotated[
        int, whole("--after", high=AMOUNT, help="Show only events after this number.")
    ] = 0,
    limit: Annotated[
        int, whole("--limit", low=1, high=10_000, help="Maximum number of results.")
    ] = 10_000,
) -> None:
    """Show a workflow's events, oldest first."""
    async with cli.client() as client:
        events = await client.workflows.history(workflow_id, after=after, limit=limit + 1)
    events = cli.cut(events, limit, lambda last: ("--after", last.number))
    if cli.out.is_json:
        cli.out.json({"events": [event_json(event) for event in events], **cli.more_json})
    else:
        cli.out.table(EVENT_ROW, [event_row(event) for event in events], "no events")


@remote(app, "explain")
async def explain(cli: Remote, workflow_id: WorkflowId) -> None:
    """Explain what a workflow's nodes are waiting for, or which call failed first."""
    async with cli.client() as client:
        found = await client.workflows.explain(workflow_id)
        cause = await find_cause(client, await read_run(client, "workflow", workflow_id))
    if cli.out.is_json:
        nodes = [
            {
                "node": one.node,
                "state": str(one.state),
                "reason": one.reason,
                "waits_for": list(one.waits_for),
            }
            for one in found.nodes
        ]
        cli.out.json(
            {
                "id": workflow_id,
                "state": str(found.state),
                "summary": found.summary,
                "nodes": nodes,
                **cause.json,
            }
        )
        return
    cli.out.line(found.summary)
    for one in found.nodes:
        names = f": {', '.join(one.waits_for)}" if one.waits_for else ""
        cli.out.line(f"  {one.node}: {one.reason}{names}")
    if cause.facts:
        cli.out.facts(cause.facts)


app.add_typer(definitions)
app.add_typer(workflow_app)
remote(app, "validate")(validate)
remote(app, "watch")(watch)
remote(app, "graph")(graph)
for command_name, command in COMMANDS.items():
    remote(app, command_name)(command)
