"""`coord task claim`, and the commands that take its handle. They make a shell script a worker."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated

import typer

from coord.cli.exits import LOST, NOTHING_TO_DO, CommandError
from coord.cli.holdings.acquiring import acquiring, reporting
from coord.cli.keys.grants import LONGEST_WAIT_MS, this_process
from coord.cli.output import Lines, bytes_cell, bytes_json, duration
from coord.cli.remote import Remote
from coord.cli.values import log_argument, payload_argument
from coord.common.terminal.options import whole
from coord.embedded.repository import current_worktree
lazy from coord.client.holdings.handles import (
    DEFAULT_TTL_MS,
    Claim,
    Handle,
    Handles,
    LostError,
    Outcome,
)
lazy from coord.client.holdings.paths import worktree_label
lazy from coord.client.holdings.sessions import HoldingSessions

HandleText = Annotated[
    str, typer.Argument(metavar="HANDLE", help="The handle that `coord task claim` printed.")
]


@asynccontextmanager
async def _handles(cli: Remote) -> AsyncIterator[Handles]:
    labels = {"worktree": worktree_label(current_worktree())}
    async with cli.client() as client:
        try:
            yield Handles(HoldingSessions(client, labels, attached=False))
        except LostError as error:
            raise CommandError(str(error), LOST) from None


async def claim(
    cli: Remote,
    queue: Annotated[
        str, typer.Option("--queue", "-q", metavar="QUEUE", help="Queue to claim from.")
    ] = "default",
    holder: Annotated[
        str | None,
        typer.Option(
            metavar="WHO",
            help="Your name. If it already holds a task of the queue, you get that task again.",
            show_default="host and process ID",
        ),
    ] = None,
    wait_ms: Annotated[
        int, whole("--wait-ms", high=LONGEST_WAIT_MS, help="How long to wait for a task.")
    ] = 0,
    ttl_ms: Annotated[
        int,
        whole(
            "--ttl-ms",
            low=1_000,
            high=LONGEST_WAIT_MS,
            help="How long the task stays claimed without `coord task renew`.",
            show_default="an hour",
        ),
    ] = DEFAULT_TTL_MS,
) -> None:
    """Claim a task, and print it with a handle for renew, complete, fail and release.

    The exit code is 4 if no task is ready."""
    name = this_process() if holder is None else holder
    async with acquiring(cli) as sessions:
        found = await Handles(sessions, ttl_ms).claim(
            name, queue, wait_ms, reuse=holder is not None
        )
        if found is None:
            raise CommandError(f"no task is ready in queue {queue!r}", NOTHING_TO_DO)
        with reporting(sessions):
            _report_claim(cli, queue, found)


def _report_claim(cli: Remote, queue: str, found: Claim) -> None:
    task = found.task
    facts = {
        "handle": str(found.handle),
        "task_id": task.task_id,
        "queue": queue,
        "type": task.type,
    }
    if cli.out.is_json:
        cli.out.json(
            {
                **facts,
                **bytes_json("payload", task.payload),
                "labels": dict(task.labels),
                "attempt": task.attempt,
                "fencing_token": task.fencing_token,
                "ttl_ms": task.lease_ttl_ms,
                "repeated": found.repeated,
            }
        )
        return
    cli.out.facts(
        {
            "handle": facts["handle"],
            "task": task.task_id + (" (already held)" if found.repeated else ""),
            "type": task.type,
            "attempt": task.attempt,
            "expires in": duration(task.lease_ttl_ms),
            "payload": Lines(bytes_cell(task.payload)),
        }
    )


async def renew(cli: Remote, handle: HandleText) -> None:
    """Restart the lease of a claimed task. The exit code is 5 if the task was lost."""
    held = Handle.parse(handle)
    async with _handles(cli) as handles:
        ttl_ms = (await handles.renew(held)).ttl_ms
    if cli.out.is_json:
        cli.out.json({"task_id": held.task_id, "ttl_ms": ttl_ms})
    else:
        cli.out.line(f"{held.task_id or held} held for another {duration(ttl_ms)}")


async def complete(
    cli: Remote,
    handle: HandleText,
    result: Annotated[
        str, typer.Option(metavar="TEXT|@FILE|-", help="The task's result, as JSON or plain text.")
    ] = "",
) -> None:
    """Complete a claimed task. The exit code is 5 if the task was lost.

    Repeating the command within ten minutes succeeds and changes nothing."""
    held, data = Handle.parse(handle), payload_argument(result, "--result", quotes_text=True)
    async with _handles(cli) as handles:
        _report(cli, held, await handles.complete(held, data))


async def fail(
    cli: Remote,
    handle: HandleText,
    error: Annotated[str, typer.Option(metavar="TEXT|@FILE|-", help="What went wrong.")] = "",
    permanent: Annotated[bool, typer.Option("--permanent", help="Do not retry the task.")] = False,
) -> None:
    """Fail the attempt at a claimed task. The exit code is 5 if the task was lost.

    The task is retried after its backoff, if it has attempts left. A long error is shortened to
    its start and its end."""
    held, text = Handle.parse(handle), log_argument(error)
    async with _handles(cli) as handles:
        _report(cli, held, await handles.fail(held, text, retry=not permanent))


async def release(
    cli: Remote,
    handle: HandleText,
    delay_ms: Annotated[
        int,
        whole("--delay-ms", high=LONGEST_WAIT_MS, help="How long until it can be claimed again."),
    ] = 0,
) -> None:
    """Return a claimed task to its queue, without using up an attempt.

    The exit code is 5 if the task was lost."""
    held = Handle.parse(handle)
    async with _handles(cli) as handles:
        _report(cli, held, await handles.release(held, delay_ms=delay_ms))


def _report(cli: Remote, handle: Handle, outcome: Outcome) -> None:
    state = str(outcome.state)
    if cli.out.is_json:
        cli.out.json({"task_id": handle.task_id, "state": state, "repeated": outcome.repeated})
    else:
        cli.out.line(f"{handle.task_id} {state}")
