"""`coord task priority` and `coord task bulk priority`."""

from __future__ import annotations

from typing import Annotated

import typer

from coord.cli import filters
from coord.cli.remote import Remote, remote
from coord.cli.tasks import bulk_actions as bulk
lazy from coord.client import BulkAction, TaskState

Priority = Annotated[
    int,
    typer.Argument(
        metavar="N",
        min=-(2**31),
        max=2**31 - 1,
        help="New priority, which may be negative. Higher values run first.",
    ),
]


async def set_priority(
    cli: Remote,
    task_id: Annotated[str, typer.Argument(metavar="TASK", help="Task id, such as t17.")],
    priority: Priority,
) -> None:
    """Change the priority of an unfinished task.

    To change many tasks, use `coord task bulk priority`."""
    async with cli.client() as client:
        state = await client.tasks.set_priority(task_id, priority)
    if cli.out.is_json:
        cli.out.json({"task_id": task_id, "priority": priority, "state": str(state)})
    else:
        later = "" if state is TaskState.READY else ", which applies when it is next ready"
        cli.out.line(f"{task_id} has priority {priority}{later}")


@remote(bulk.task_app, "priority")
async def set_priorities(
    cli: Remote,
    priority: Priority,
    queue: filters.Queue = None,
    everywhere: bulk.AllQueues = False,
    state: filters.States = None,
    kind: filters.Type = None,
    label: filters.Labels = None,
    error: filters.Error = None,
    since: filters.Since = None,
    until: filters.Until = None,
    revision: bulk.Revision = None,
    dry_run: bulk.DryRun = False,
    yes: bulk.Yes = False,
) -> None:
    """Change the priority of the unfinished tasks that match.

    The command counts the matches and asks for confirmation."""
    bulk.check_scope(queue, everywhere, "--queue")
    where = filters.task_filter(queue, state, kind, label, error, since, until)
    action = BulkAction.PRIORITIZE
    await bulk.execute(
        cli, action, where, revision or 0, "", dry_run=dry_run, yes=yes, priority=priority
    )
