"""`coord task`: the tasks, from their submission to their end."""

from __future__ import annotations

from typing import Annotated

import typer

from coord.cli.amounts import AMOUNT
from coord.cli.exits import USAGE, CommandError
from coord.cli.output import note
from coord.cli.remote import Remote, group, remote
from coord.cli.staleness import AtMost, HoweverOld, age_json, show_age, staleness
from coord.cli.task_follow import follow
from coord.cli.task_journal import journal
from coord.cli.task_submit import submit
from coord.cli.task_views import (
    ROW,
    STATES,
    explanation_facts,
    explanation_json,
    state_name,
    task_facts,
    task_json,
    task_row,
)
from coord.cli.task_wait import LONGEST_WAIT_MS, report_ends, wait_for
from coord.cli.values import json_argument, payload_argument
from coord.client import TaskState
from coord.terminal.options import whole
from coord.terminal.text import counted

app = group("task", "Tasks: submit, look at, follow, wait for, cancel, retry.")

TaskId = Annotated[str, typer.Argument(metavar="TASK", help="Task id, such as t17.")]
Queue = Annotated[str, typer.Option("--queue", "-q", metavar="QUEUE", help="Only of this queue.")]


remote(app, "submit")(submit)
remote(app, "follow")(follow)


@remote(app, "wait")
async def wait_command(
    cli: Remote,
    task_ids: Annotated[list[str], typer.Argument(metavar="TASK...", help="Task ids.")],
    wait_ms: Annotated[
        int | None,
        whole(
            "--wait-ms",
            low=1,
            high=LONGEST_WAIT_MS,
            help="Wait no longer than this.",
            show_default="no bound",
        ),
    ] = None,
) -> None:
    """Wait until all of these tasks have ended.

    Exit 0 when all have completed; 1 when one is dead or cancelled, or has not ended in time."""
    async with cli.client() as client:
        tasks = await wait_for(cli, client, list(dict.fromkeys(task_ids)), wait_ms)
    report_ends(cli, tasks, wait_ms)


@remote(app, "get")
async def get(
    cli: Remote,
    task_id: TaskId,
    stale: HoweverOld = False,
    max_stale_ms: AtMost = None,
) -> None:
    """Show one task."""
    allowed = staleness(stale, max_stale_ms)
    async with cli.client() as client:
        task = await client.tasks.get(task_id, stale=allowed)
    if cli.out.is_json:
        cli.out.json({**task_json(task), **age_json(allowed)})
    else:
        cli.out.facts(task_facts(task))
    show_age(allowed)


@remote(app, "list")
async def list_tasks(
    cli: Remote,
    queue: Queue = "",
    state: Annotated[
        list[str] | None,
        typer.Option(
            metavar="STATE", help=f"Only in this state; may be repeated: {', '.join(STATES)}."
        ),
    ] = None,
    limit: Annotated[int, whole("--limit", low=1, high=10_000, help="At most so many.")] = 100,
    after: Annotated[str, typer.Option(metavar="TASK", help="Only those behind this one.")] = "",
    stale: HoweverOld = False,
    max_stale_ms: AtMost = None,
) -> None:
    """List tasks in order of submission."""
    for name in state or ():
        if name not in STATES:
            raise CommandError(f"--state must be one of {', '.join(STATES)}, not {name!r}", USAGE)
    states = [TaskState[name.upper()] for name in state or ()]
    allowed = staleness(stale, max_stale_ms)
    async with cli.client() as client:
        tasks = await client.tasks.list(
            queue=queue, states=states, limit=limit, after=after, stale=allowed
        )
    if cli.out.is_json:
        cli.out.json({"tasks": [task_json(task) for task in tasks], **age_json(allowed)})
    else:
        nothing = "no such tasks" if queue or states or after else "no tasks"
        cli.out.table(ROW, [task_row(task) for task in tasks], nothing)
    if len(tasks) == limit:
        note(f"only {limit:,} are listed; --after {tasks[-1].task_id} lists those behind them")
    show_age(allowed)


@remote(app, "cancel")
async def cancel(
    cli: Remote,
    task_id: TaskId,
    reason: Annotated[str, typer.Option(metavar="TEXT", help="Kept with the task.")] = "",
) -> None:
    """Cancel a task that has not ended."""
    async with cli.client() as client:
        state = await client.tasks.cancel(task_id, reason=reason)
    report_state(cli, task_id, str(state))


@remote(app, "signal")
async def signal(
    cli: Remote,
    task_id: TaskId,
    name: Annotated[str, typer.Argument(metavar="NAME", help="What the handler waits for.")],
    value: Annotated[
        str,
        typer.Option(
            metavar="TEXT|@FILE|-",
            help="The value: JSON, or else a text; @FILE reads a file, - standard input.",
            show_default="null",
        ),
    ] = "",
    signal_id: Annotated[
        str,
        typer.Option("--id", metavar="ID", help="Sent again under this id, it does not count."),
    ] = "",
) -> None:
    """Send a task a signal, which its handler waits for with `ctx.wait`.

    If the handler does not wait yet, the signal stays until it does."""
    async with cli.client() as client:
        woken = await client.tasks.signal(
            task_id, name, json_argument(value, "--value") or b"null", signal_id=signal_id
        )
    if cli.out.is_json:
        cli.out.json({"task_id": task_id, "signal": name, "woken": woken})
    else:
        cli.out.line(f"{task_id} {'goes on' if woken else 'has the signal'}")


@remote(app, "retry")
async def retry(cli: Remote, task_id: TaskId) -> None:
    """Put a dead or cancelled task back in its queue with fresh attempts."""
    async with cli.client() as client:
        state = await client.tasks.retry(task_id)
    report_state(cli, task_id, state_name(state))


@remote(app, "fork")
async def fork(
    cli: Remote,
    task_id: TaskId,
    after: Annotated[
        int,
        whole(
            "--after",
            high=AMOUNT,
            help="Keep the journal up to this entry, as 'coord task journal' numbers them.",
        ),
    ],
    payload: Annotated[
        str | None,
        typer.Option(metavar="TEXT|@FILE|-", help="Replace the payload.", show_default="unchanged"),
    ] = None,
    idempotency_key: Annotated[
        str, typer.Option(metavar="KEY", help="Repeating the fork with this key changes nothing.")
    ] = "",
) -> None:
    """Submit a copy of a task that keeps the start of its journal, and print its id.

    The steps and effects recorded there are not repeated."""
    data = None if payload is None else payload_argument(payload)
    async with cli.client() as client:
        task = await client.tasks.fork(
            task_id, after=after, payload=data, idempotency_key=idempotency_key
        )
    if cli.out.is_json:
        cli.out.json({"task_id": task.task_id, "existed": task.existed})
    else:
        cli.out.line(task.task_id)


@remote(app, "redrive")
async def redrive(
    cli: Remote,
    queue: Annotated[str, typer.Argument(metavar="QUEUE")],
    limit: Annotated[int, whole("--limit", low=1, high=10_000, help="At most so many.")] = 1_000,
) -> None:
    """Put the dead tasks of a queue back, with fresh attempts. This never resumes a workflow."""
    async with cli.client() as client:
        count = await client.tasks.redrive(queue, limit=limit)
    if cli.out.is_json:
        cli.out.json({"queue": queue, "redriven": count})
    else:
        cli.out.line(f"{counted(count, 'task')} put back in {queue}")


@remote(app, "explain")
async def explain(cli: Remote, task_id: TaskId) -> None:
    """Explain why a task is not running. For a dead task, say why it is dead and what can be
    done."""
    async with cli.client() as client:
        found = await client.tasks.explain(task_id)
        dead = found.state in {TaskState.DEAD, TaskState.CANCELLED}
        task = await client.tasks.get(task_id, omit_payload=True) if dead else None
    if cli.out.is_json:
        cli.out.json(explanation_json(task_id, found, task))
    else:
        cli.out.line(found.summary)
        cli.out.facts(explanation_facts(found, task))


remote(app, "journal")(journal)


def report_state(cli: Remote, task_id: str, state: str) -> None:
    if cli.out.is_json:
        cli.out.json({"task_id": task_id, "state": state})
    else:
        cli.out.line(f"{task_id} {state}")
