"""`coord schedule`: tasks and workflows that start by a cron expression or at an interval."""

from __future__ import annotations

from dataclasses import asdict
from datetime import datetime
from enum import StrEnum
from typing import Annotated, Any, Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

import typer

from coord.cli.amounts import bound_ms, period_ms
from coord.cli.exits import USAGE, CommandError
from coord.cli.output import Column, bytes_cell, bytes_json, utc_time
from coord.cli.remote import Remote, group, remote
from coord.cli.staleness import AtMost, HoweverOld, age_json, show_age, staleness
from coord.cli.tasks.options import with_task_options
from coord.cli.tasks.task_types import warn_of_unknown_types
from coord.cli.tasks.views import pairs_text
from coord.cli.values import json_argument, payload_argument, reason_option
from coord.cli.workflows.facts import facts_argument
from coord.cli.workflows.files import definition_argument
from coord.cli.workflows.functions import any_definition, is_function
from coord.cli.workflows.options import AttributesOption
from coord.common.durations import period_text
lazy from coord.client import Client, PermissionDeniedError, Schedule, TaskOptions, TaskSpec

_COLUMNS: Final = (
    "name",
    "when",
    Column("starts", rank=1),
    "state",
    "next",
    Column("last run", rank=2),
    Column("missed", rank=3),
)

app = group("schedule", "Start tasks and workflows by cron expression or interval.")

Name = Annotated[str, typer.Argument(metavar="NAME", help="Name of the schedule.")]


class OverlapChoice(StrEnum):
    ALLOW = "allow"
    SKIP = "skip"
    QUEUE = "queue"
    CANCEL = "cancel"


def _text(*flags: str, metavar: str, help: str, default: str | bool = False) -> Any:  # noqa: A002
    return typer.Option(*flags, metavar=metavar, help=help, show_default=default)


@remote(app, "put")
@with_task_options
async def put(
    cli: Remote,
    name: Name,
    cron: Annotated[
        str, _text("--cron", metavar="EXPR", help="Five-field cron expression: '0 3 * * *'.")
    ] = "",
    tz: Annotated[
        str, _text("--tz", metavar="ZONE", help="IANA time zone of --cron.", default="UTC")
    ] = "",
    every: Annotated[
        str, _text("--every", metavar="PERIOD", help="Interval instead of --cron: 10s, 5min, 1h.")
    ] = "",
    overlap: Annotated[
        OverlapChoice,
        typer.Option(help="What to do at a due time while the previous run has not finished."),
    ] = OverlapChoice.ALLOW,
    catch_up: Annotated[
        str,
        _text(
            "--catch-up",
            metavar="PERIOD",
            help="How late a run may start.",
            default="1h, or 366d with --overlap queue",
        ),
    ] = "",
    jitter: Annotated[
        str, _text("--jitter", metavar="PERIOD", help="Delay each run by up to this long.")
    ] = "",
    paused: Annotated[bool, typer.Option("--paused", help="Create a new schedule paused.")] = False,
    workflow: Annotated[
        str,
        _text(
            "--workflow",
            metavar="NAME|FILE",
            help="Workflow to start: a stored definition, a file, or FILE.py:FUNCTION.",
        ),
    ] = "",
    given: Annotated[
        str, _text("--input", metavar="JSON|@FILE|-", help="Input of each workflow.")
    ] = "",
    attribute: AttributesOption = None,
    queue: Annotated[
        str, _text("--queue", "-q", metavar="QUEUE", help="Queue to submit a task to.")
    ] = "",
    payload: Annotated[
        str, _text("--payload", metavar="TEXT|@FILE|-", help="Payload of each task.")
    ] = "",
    *,
    options: TaskOptions,
) -> None:
    """Create a schedule, or replace all of its settings. It keeps its pause and its position."""
    if bool(cron) == bool(every):
        raise CommandError("specify either --cron EXPR or --every PERIOD", USAGE)
    if bool(queue) == bool(workflow):
        raise CommandError("specify either --queue QUEUE or --workflow NAME", USAGE)
    settings: dict[str, Any] = {
        "every_ms": period_ms(every, "--every") if every else 0,
        "catch_up_ms": period_ms(catch_up, "--catch-up") if catch_up else None,
        "jitter_ms": period_ms(jitter, "--jitter") if jitter else 0,
        "overlap": overlap.value,
    }
    if workflow:
        if payload or options.keys() - {"retention_ms"}:
            raise CommandError(
                "--payload and task options need --queue; a workflow takes --input, --attribute "
                "and --retention-ms",
                USAGE,
            )
        settings |= {**_workflow(workflow, given), **options}
        settings["attributes"] = facts_argument(attribute or (), "--attribute")
    elif given or attribute:
        raise CommandError("--input and --attribute need --workflow; a task takes --payload", USAGE)
    else:
        settings["task"] = TaskSpec.of(queue, payload_argument(payload), options)
    async with cli.client() as client:
        if is_function(workflow):
            await settings["workflow"].define_limits(client)
        outcome = await client.schedules.put(name, cron, tz=tz, paused=paused, **settings)
        await warn_of_unknown_types(client, [(queue, options.get("type", ""))])
        await _report(cli, client, name, outcome)


def _workflow(definition: str, given: str) -> dict[str, Any]:
    data = json_argument(given, "--input")
    if not is_function(definition):
        return {"workflow": definition_argument(definition), "input": data}
    function: Any = any_definition(definition)
    try:
        return {"workflow": function, "input": function.checked_input(data)}
    except (TypeError, ValueError) as error:
        raise CommandError(f"--input is not valid for {definition}: {error}", USAGE) from None


async def _report(cli: Remote, client: Client, name: str, outcome: str) -> None:
    """Print what has happened, and the schedule's status if the user may read it."""
    try:
        found: Schedule | None = await client.schedules.get(name)
    except PermissionDeniedError:
        found = None
    if cli.out.is_json:
        cli.out.json({**({"name": name} if found is None else _json(found)), "outcome": outcome})
    elif found is None or (found.paused and outcome == "paused"):
        cli.out.line(f"{name} {outcome}")
    else:
        cli.out.line(f"{name} {outcome}; {found.explanation or f'next run: {_next(found)}'}")


@remote(app, "list")
async def list_schedules(
    cli: Remote,
    prefix: Annotated[str, _text("--prefix", metavar="TEXT", help="Filter by name prefix.")] = "",
    stale: HoweverOld = False,
    max_stale_ms: AtMost = None,
) -> None:
    """List the schedules with their next due times."""
    allowed = staleness(stale, max_stale_ms)
    async with cli.client() as client:
        found = await client.schedules.list(prefix, stale=allowed)
    if cli.out.is_json:
        cli.out.json({"schedules": [_json(one) for one in found], **age_json(allowed)})
    else:
        rows = [
            (one.name, _when(one), _starts(one), one.state, _next(one), one.last_run_id, one.missed)
            for one in found
        ]
        cli.out.table(_COLUMNS, rows, "no schedules; create one with 'coord schedule put'")
    show_age(allowed)


@remote(app, "get")
async def get(
    cli: Remote, name: Name, stale: HoweverOld = False, max_stale_ms: AtMost = None
) -> None:
    """Show a schedule, its next due times, and why it starts no runs if it does not."""
    allowed = staleness(stale, max_stale_ms)
    async with cli.client() as client:
        found = await client.schedules.get(name, stale=allowed)
    if cli.out.is_json:
        cli.out.json({**_json(found), **age_json(allowed)})
    else:
        cli.out.facts(_facts(found))
    show_age(allowed)


@remote(app, "pause")
async def pause(
    cli: Remote,
    name: Name,
    reason: Annotated[
        str, reason_option("Shown while the schedule is paused.", 256, is_line=True)
    ] = "",
) -> None:
    """Stop starting runs, including those of a backfill. Existing runs continue."""
    async with cli.client() as client:
        await client.schedules.pause(name, reason)
        await _report(cli, client, name, "paused")


@remote(app, "resume")
async def resume(cli: Remote, name: Name) -> None:
    """Continue with the next due time. Those during the pause run only with `backfill`."""
    async with cli.client() as client:
        await client.schedules.resume(name)
        await _report(cli, client, name, "resumed")


@remote(app, "trigger")
async def trigger(
    cli: Remote,
    name: Name,
    force: Annotated[
        bool, typer.Option("--force", help="Start it even if that violates the overlap policy.")
    ] = False,
) -> None:
    """Start a run now, and print its task or workflow id."""
    async with cli.client() as client:
        run_id = await client.schedules.trigger(name, force=force)
    if cli.out.is_json:
        cli.out.json({"name": name, "run_id": run_id})
    else:
        cli.out.line(run_id)


@remote(app, "backfill")
async def backfill(
    cli: Remote,
    name: Name,
    start: Annotated[
        str,
        _text(
            "--from",
            "--since",
            metavar="AGE|TIME",
            help="Start of the period: an age such as 7d, or 2026-01-31T00:00Z.",
        ),
    ] = "",
    end: Annotated[
        str,
        _text(
            "--to",
            "--until",
            metavar="AGE|TIME",
            help="End of the period, which is not included.",
            default="now",
        ),
    ] = "",
    cancel: Annotated[
        bool, typer.Option("--cancel", help="Cancel the backfill in progress instead.")
    ] = False,
) -> None:
    """Start a run for each due time in a past period, whether or not it has run before."""
    if bool(start) == cancel or (end and cancel):
        raise CommandError("specify either --from TIME [--to TIME] or --cancel", USAGE)
    start_ms, end_ms = bound_ms(start or None, "--from"), bound_ms(end or None, "--to")
    runs = 0
    async with cli.client() as client:
        if cancel:
            await client.schedules.cancel_backfill(name)
        else:
            runs = await client.schedules.backfill(name, start_ms, end_ms or None)
    if cli.out.is_json:
        cli.out.json({"name": name, "runs": runs, "cancelled": cancel})
    elif cancel:
        cli.out.line(f"backfill of {name} cancelled")
    else:
        cli.out.line(f"{name}: backfilling {runs} due time{'' if runs == 1 else 's'}")


@remote(app, "delete")
async def delete(cli: Remote, name: Name) -> None:
    """Delete a schedule. Existing runs continue. A worker that declares it will create it again."""
    async with cli.client() as client:
        await client.schedules.delete(name)
    if cli.out.is_json:
        cli.out.json({"name": name, "deleted": True})
    else:
        cli.out.line(f"{name} deleted")


def _when(one: Schedule) -> str:
    return f"{one.cron} ({one.tz or 'UTC'})" if one.cron else f"every {period_text(one.every_ms)}"


def _starts(one: Schedule) -> str:
    if one.task is None:
        return f"workflow {one.workflow}"
    return f"task {one.task.type + ' ' if one.task.type else ''}on {one.task.queue}"


def _next(one: Schedule) -> str:
    return utc_time(one.next_unix_ms[0]) if one.next_unix_ms and not one.paused else ""


def _local_times(one: Schedule) -> str:
    """Return the next due times in the schedule's zone, or "" if that is UTC or unknown here."""
    if one.tz in {"", "UTC"}:
        return ""
    try:
        zone = ZoneInfo(one.tz)
    except ZoneInfoNotFoundError:
        return ""
    times = [datetime.fromtimestamp(due_ms // 1_000, zone) for due_ms in one.next_unix_ms]
    return ", ".join(f"{due:%a %Y-%m-%d %H:%M %Z}" for due in times)


def _json(one: Schedule) -> dict[str, Any]:
    shown: dict[str, Any] = asdict(one) | bytes_json("input", one.input)
    if one.task is not None:
        given = {name: value for name, value in shown["task"].items() if value}
        shown["task"] = given | bytes_json("payload", one.task.payload)
    return shown


def _facts(one: Schedule) -> dict[str, object]:
    last = f"{one.last_run_id}, due {utc_time(one.last_due_unix_ms)}" if one.last_run_id else ""
    return {
        "name": one.name,
        "state": one.state,
        "why": "" if one.explanation == one.state else one.explanation,
        "when": _when(one),
        "starts": _starts(one),
        "payload": "" if one.task is None else bytes_cell(one.task.payload),
        "input": bytes_cell(one.input),
        "attributes": pairs_text(one.attributes),
        "overlap": one.overlap,
        "catch-up": period_text(one.catch_up_ms),
        "jitter": period_text(one.jitter_ms) if one.jitter_ms else "",
        "author": one.author,
        "next": "" if one.paused else ", ".join(map(utc_time, one.next_unix_ms)),
        "next (local)": "" if one.paused else _local_times(one),
        "last run": last,
        "runs": f"{one.started} started, {one.skipped} skipped, {one.missed} missed",
        "last error": "" if one.last_error in one.explanation else one.last_error,
        "backfill": " to ".join(map(utc_time, one.backfill_unix_ms or ())),
    }
