"""`coord task retry`: the recovery of a failed run, as a whole or from one of its steps."""

from __future__ import annotations

from typing import Annotated, Final

import typer

from coord.cli.amounts import AMOUNT
from coord.cli.exits import USAGE, CommandError, explain
from coord.cli.output import note
from coord.cli.remote import Remote
from coord.cli.tasks import bulk_actions as bulk
from coord.cli.tasks.views import state_name
from coord.common.terminal.options import whole
lazy from coord.client import CoordError, RunChange, TaskState
lazy from coord.client.diagnosis.failures import failed_parent_notice
lazy from coord.client.diagnosis.latest import LatestRetry, retry_latest
lazy from coord.client.diagnosis.locks import lost_lock_notice, step_retry_notice
lazy from coord.client.diagnosis.releases import task_retry_notice
lazy from coord.client.tasks.paid_steps import find_paid_steps, paid_json
lazy from coord.client.tasks.parked import change_json, preview_lines
lazy from coord.client.tasks.recovery.retrying import has_commitments

_SUPERSEDED: Final = {
    TaskState.CANCELLED: (
        "its mailbox agent has continued without it, and now gets any remaining dead letters"
    ),
    TaskState.DEAD: "its mailbox agent would repeat its effects: see `coord mailbox dead-letters`",
}


async def retry(
    cli: Remote,
    task_id: Annotated[str, typer.Argument(metavar="TASK", help="Task id, such as t17.")],
    entry: Annotated[
        int | None,
        whole(
            "--from",
            low=1,
            high=AMOUNT,
            help="Discard this step, as numbered by 'coord task journal', and what depends on it.",
            show_default=False,
        ),
    ] = None,
    latest: bulk.Latest = False,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="With --from, show the preview and change nothing.")
    ] = False,
    yes: bulk.Yes = False,
) -> None:
    """Requeue a dead or cancelled task with fresh attempts.

    The failed children that it still needs run again too. With --from, so do the failed tasks and
    workflows that have called it, and the command asks for confirmation if approvals, signals,
    effects or children follow the step.

    With --latest, a pinned run gets the deployed fix. TASK can then also be parked, or be a node of
    a failed workflow, which resumes."""
    if dry_run and entry is None:
        raise CommandError("--dry-run requires --from", USAGE)
    change, shown = (None, None) if entry is None else await _preview(cli, task_id, entry)
    details: dict[str, object] = {} if change is None else {"dry_run": dry_run, "change": shown}
    if dry_run:
        if cli.out.is_json:
            cli.out.json({"task_id": task_id, **details})
        else:
            cli.out.line("dry run: nothing was changed")
        return
    if change is not None and has_commitments(change) and not yes:
        bulk.confirm(cli, f"Retry {task_id} from entry {entry}")
    async with cli.client() as client:
        lost_lock = await lost_lock_notice(client, task_id) if change is None else ""
        pinned = "" if latest else await task_retry_notice(client, task_id)
    done = await _send(cli, task_id, change, latest=latest)
    state = done.state
    if latest:
        details["release"] = done.release
    if cli.out.is_json:
        cli.out.json({"task_id": task_id, "state": state_name(state), **details})
    else:
        cli.out.line(f"{task_id} {state_name(state)}")
    if change is None and state in _SUPERSEDED:
        note(_SUPERSEDED[state])
        return
    async with cli.client() as client:
        parent = await failed_parent_notice(client, task_id) if change is None else ""
    for notice in filter(None, [pinned, done.notice, lost_lock, parent]):
        note(notice)


async def _preview(cli: Remote, task_id: str, entry: int) -> tuple[RunChange, dict[str, object]]:
    """Show the change, and return it with its form for programs."""
    async with cli.client() as client:
        change = await client.tasks.preview_retry(task_id, entry)
        lost_lock = await step_retry_notice(client, change, entry)
        paid = await find_paid_steps(client, [change])
    for line in preview_lines([change], rerun=True, paid=paid):
        (note if cli.out.is_json else cli.out.line)(line)
    if lost_lock:
        note(lost_lock)
    return change, change_json(change) | paid_json(change, paid)


async def _send(
    cli: Remote, task_id: str, change: RunChange | None, *, latest: bool
) -> LatestRetry:
    async with cli.client() as client:
        try:
            if latest:
                return await retry_latest(client, task_id, from_entry=change)
            return LatestRetry(await client.tasks.retry(task_id, from_entry=change))
        except CoordError as error:
            if not (notes := getattr(error, "__notes__", ())):
                raise
            why = explain(error)
            raise CommandError(f"{why}. {' '.join(notes)}", why.code) from error
