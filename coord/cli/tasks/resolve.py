"""`coord task parked` and `coord task resolve`: the runs that deployed code cannot continue."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated, Final

import typer

from coord.cli import filters
from coord.cli.exits import USAGE, CommandError, explain
from coord.cli.output import Column
from coord.cli.remote import Remote
from coord.cli.tasks import bulk_actions as bulk
from coord.common.terminal.progress import progress_bar
from coord.common.terminal.text import counted
lazy from coord.client import Client, CoordError, RunChange, TaskFilter
lazy from coord.client.tasks.paid_steps import Payments, find_paid_steps, paid_json
lazy from coord.client.tasks.parked import (
    blocked_by,
    change_json,
    errors_json,
    for_each,
    objection,
    parked_tasks,
    preview_lines,
    reason_text,
)

_ROW: Final = ("task", "queue", "type", "blocks", Column("reason", wraps=True))


async def parked(
    cli: Remote,
    queue: filters.Queue = None,
    state: filters.TaskStates = None,
    kind: filters.Type = None,
    label: filters.Labels = None,
    error: filters.Error = None,
    since: filters.Since = None,
    until: filters.Until = None,
) -> None:
    """List the tasks that the deployed code cannot continue, with the reasons.

    `--error` also searches the reasons."""
    where = filters.task_filter(queue, state, kind, label, error, since, until)
    async with cli.client() as client:
        tasks = [one async for one in parked_tasks(client, where)][::-1]
    reasons = [one.parked if cli.out.is_json else reason_text(one) for one in tasks]
    rows = [
        (one.task_id, one.queue, one.type, blocked_by(one), reason)
        for one, reason in zip(tasks, reasons, strict=True)
    ]
    if cli.out.is_json:
        names = ("task_id", "queue", "type", "blocks", "reason")
        cli.out.json({"tasks": [dict(zip(names, row, strict=True)) for row in rows]})
    else:
        cli.out.table(
            _ROW, rows, "no parked tasks" if where == TaskFilter() else "no matching parked tasks"
        )


async def resolve(
    cli: Remote,
    task_ids: Annotated[
        list[str] | None, typer.Argument(metavar="[TASK...]", help="Task ids.", show_default=False)
    ] = None,
    keep: Annotated[
        bool, typer.Option("--keep", help="Give the changed calls their recorded outcomes.")
    ] = False,
    rerun: Annotated[
        bool,
        typer.Option("--rerun", help="Repeat the steps and approvals from the change onward."),
    ] = False,
    queue: filters.Queue = None,
    everywhere: bulk.AllQueues = False,
    kind: filters.Type = None,
    label: filters.Labels = None,
    since: filters.Since = None,
    until: filters.Until = None,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Show the preview and change nothing.")
    ] = False,
    yes: bulk.Yes = False,
) -> None:
    """Continue tasks that are parked because their code or configuration has changed.

    Name the tasks, or select them with --type, --queue or --all. The command shows what would
    happen and asks for confirmation."""
    if keep == rerun:
        raise CommandError(
            "pass either --keep or --rerun: --keep continues with the recorded outcomes, and"
            " --rerun repeats the changed steps and asks for approval again",
            USAGE,
        )
    has_scope = everywhere or queue is not None or kind is not None
    if task_ids and (has_scope or label or since is not None or until is not None):
        raise CommandError("pass either task ids or filters, not both", USAGE)
    if not task_ids and not has_scope:
        raise CommandError("name the tasks, or pass --type, --queue or --all", USAGE)
    bulk.check_scope(queue, everywhere or queue is None, "--queue")
    where = filters.task_filter(queue, None, kind, label, None, since, until)
    async with cli.client() as client:
        with progress_bar("reading journals", None):
            changes, excluded = await _preview(client, task_ids or (), where, rerun)
            paid = await find_paid_steps(client, changes) if rerun else None
    if not cli.out.is_json:
        _show(cli, changes, excluded, rerun, paid)
    failed: dict[str, CoordError] = {}
    if changes and not dry_run:
        if not yes:
            verb = "Rerun" if rerun else "Keep the recorded outcomes of"
            bulk.confirm(cli, f"{verb} {counted(len(changes), 'task')}")
        failed = await _apply(cli, changes, rerun)
    _report(cli, changes, excluded, failed, paid, rerun=rerun, dry_run=dry_run)


async def _preview(
    client: Client, task_ids: Sequence[str], where: TaskFilter, rerun: bool
) -> tuple[list[RunChange], dict[str, CoordError]]:
    """Return the changes, and the matching tasks that cannot be resolved. If such a task was named,
    raise its error."""

    async def preview(task_id: str) -> RunChange:
        change = await client.tasks.preview_resolve(task_id)
        if error := objection(change, rerun=rerun, is_named=bool(task_ids)):
            raise error
        return change

    matches = parked_tasks(client, where, tried=True)
    selected = task_ids or [one.task_id async for one in matches][::-1]
    changes, excluded = await for_each(selected, preview)
    if task_ids and excluded:
        raise next(iter(excluded.values()))
    return changes, excluded


def _show(
    cli: Remote,
    changes: Sequence[RunChange],
    excluded: dict[str, CoordError],
    rerun: bool,
    paid: Payments | None,
) -> None:
    for line in preview_lines(changes, rerun=rerun, paid=paid):
        cli.out.line(line)
    if excluded:
        first = next(iter(excluded.values()))
        cli.out.line(f"{counted(len(excluded), 'task')} excluded; for example, {first}")
    cli.out.line(f"{counted(len(changes), 'task')} to resolve")


async def _apply(cli: Remote, changes: Sequence[RunChange], rerun: bool) -> dict[str, CoordError]:
    by_id, resolved = {one.task_id: one for one in changes}, 0
    async with cli.client() as client:
        with progress_bar("resolving", len(changes)) as show:

            async def send(task_id: str) -> None:
                nonlocal resolved
                await client.tasks.resolve(by_id[task_id], keep=not rerun, rerun=rerun)
                resolved += 1
                show(resolved, f"{resolved:,} of {len(changes):,} resolved")

            try:
                return (await for_each(list(by_id), send))[1]
            except CoordError as error:
                if not resolved:
                    raise
                why, so_far = explain(error), counted(resolved, "task")
                text = f"{why}; at least {so_far} resolved so far; repeat the command for the rest"
                raise CommandError(text, why.code) from error


def _report(
    cli: Remote,
    changes: Sequence[RunChange],
    excluded: dict[str, CoordError],
    failed: dict[str, CoordError],
    paid: Payments | None,
    *,
    rerun: bool,
    dry_run: bool,
) -> None:
    changed = 0 if dry_run else len(changes) - len(failed)
    if cli.out.is_json:
        cli.out.json(
            {
                "action": "rerun" if rerun else "keep",
                "dry_run": dry_run,
                "count": len(changes),
                "tasks": [change_json(one) | paid_json(one, paid) for one in changes],
                "excluded": errors_json(excluded),
                "changed": changed,
                "failures": errors_json(failed),
            }
        )
    elif dry_run:
        cli.out.line("dry run: nothing was changed")
    elif changes:
        for error in failed.values():
            cli.out.line(str(error))
        cli.out.line(f"{counted(changed, 'task')} resolved")
    if failed:
        raise CommandError(f"{counted(len(failed), 'task')} could not be resolved")
