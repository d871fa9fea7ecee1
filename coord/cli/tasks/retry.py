"""`coord task retry`: the recovery of a failed run, as a whole or from one of its steps."""

from __future__ import annotations

from typing import Annotated

import typer

from coord.cli.amounts import AMOUNT
from coord.cli.exits import USAGE, CommandError, explain
from coord.cli.output import note
from coord.cli.remote import Remote
from coord.cli.tasks import bulk_actions as bulk
from coord.cli.tasks.views import state_name
from coord.client import CoordError, RunChange, TaskState
from coord.client.diagnosis.failures import failed_parent_notice
from coord.client.diagnosis.locks import lost_lock_notice, step_retry_notice
from coord.client.diagnosis.releases import pinned_notice
from coord.client.tasks.parked import change_json, preview_lines
from coord.client.tasks.recovery.retrying import has_commitments
from coord.common.terminal.options import whole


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
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="With --from, show the preview and change nothing.")
    ] = False,
    yes: bulk.Yes = False,
) -> None:
    """Requeue a dead or cancelled task with fresh attempts.

    The failed children that it still needs run again too. With --from, so do the failed tasks and
    workflows that have called it, and the command asks for confirmation if approvals, signals,
    effects or children follow the step."""
    if dry_run and entry is None:
        raise CommandError("--dry-run requires --from", USAGE)
    change = None if entry is None else await _preview(cli, task_id, entry)
    details = {} if change is None else {"dry_run": dry_run, "change": change_json(change)}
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
    state = await _send(cli, task_id, change)
    if cli.out.is_json:
        cli.out.json({"task_id": task_id, "state": state_name(state), **details})
    else:
        cli.out.line(f"{task_id} {state_name(state)}")
    if change is not None:
        return
    if state is TaskState.CANCELLED:
        note("its mailbox agent has continued without it, and now gets its remaining dead letters")
    elif state is TaskState.DEAD:
        note("its mailbox agent would repeat its effects: see `coord mailbox dead-letters`")
    else:
        async with cli.client() as client:
            for notice in filter(None, [lost_lock, await failed_parent_notice(client, task_id)]):
                note(notice)


async def _preview(cli: Remote, task_id: str, entry: int) -> RunChange:
    async with cli.client() as client:
        change = await client.tasks.preview_retry(task_id, entry)
        lost_lock = await step_retry_notice(client, change, entry)
    for line in preview_lines([change], rerun=True):
        (note if cli.out.is_json else cli.out.line)(line)
    if lost_lock:
        note(lost_lock)
    return change


async def _send(cli: Remote, task_id: str, change: RunChange | None) -> TaskState:
    async with cli.client() as client:
        if pinned := await pinned_notice(client.tasks.explain(task_id)):
            note(pinned)
        try:
            return await client.tasks.retry(task_id, from_entry=change)
        except CoordError as error:
            if not (notes := getattr(error, "__notes__", ())):
                raise
            why = explain(error)
            raise CommandError(f"{why}. {' '.join(notes)}", why.code) from error
