"""`coord task submit`: one task, or with --jsonl many."""

from __future__ import annotations

from typing import Annotated

import typer

from coord.cli.exits import USAGE, CommandError
from coord.cli.output import note
from coord.cli.remote import Remote
from coord.cli.task_bulk import submit_lines
from coord.cli.task_lines import Defaults
from coord.cli.task_options import with_task_options
from coord.cli.task_wait import LONGEST_WAIT_MS, report_end, wait_for
from coord.cli.values import payload_argument
from coord.client import Client, SubmittedTask, TaskOptions, TaskSpec
from coord.client.transport.errors import NotFoundError
from coord.terminal.options import whole

MAX_GANG = 128


@with_task_options
async def submit(
    cli: Remote,
    queue: Annotated[
        str,
        typer.Option(
            "--queue",
            "-q",
            metavar="QUEUE",
            help="Queue to put the task in. Required, unless each line of --jsonl names one.",
            show_default=False,
        ),
    ] = "",
    payload: Annotated[
        str,
        typer.Option(
            metavar="TEXT|@FILE|-",
            help="What the worker gets; - reads standard input.",
            show_default="empty",
        ),
    ] = "",
    *,
    options: TaskOptions,
    refuse_infeasible: Annotated[
        bool,
        typer.Option(
            "--refuse-infeasible",
            help="Refuse the task if no connected worker could ever take it; else it waits.",
        ),
    ] = False,
    gang: Annotated[
        int | None,
        whole(
            "--gang",
            low=2,
            high=MAX_GANG,
            help="Submit so many tasks alike, of which all begin at once or none.",
            show_default=False,
        ),
    ] = None,
    wait: Annotated[
        bool, typer.Option("--wait", help="Wait for the end of the task; exit 1 if it failed.")
    ] = False,
    wait_ms: Annotated[
        int | None,
        whole(
            "--wait-ms",
            low=1,
            high=LONGEST_WAIT_MS,
            help="As --wait, but no longer than this.",
            show_default=False,
        ),
    ] = None,
    jsonl: Annotated[
        str,
        typer.Option(
            "--jsonl",
            metavar="FILE|-",
            help="Submit a task for each line, a JSON object with the names of these options.",
        ),
    ] = "",
    key_prefix: Annotated[
        str,
        typer.Option(
            "--key-prefix",
            metavar="TEXT",
            help="With --jsonl: give each line this and its number as its idempotency key.",
        ),
    ] = "",
    from_line: Annotated[
        int, whole("--from-line", low=1, help="With --jsonl: leave out the lines before this one.")
    ] = 1,
) -> None:
    """Submit one task and print its id, or its result with --wait. With --jsonl, submit many tasks.

    With --wait, the id appears on standard error as soon as the task is accepted. So Ctrl-C does
    not lose it, and `coord task wait` goes on waiting.

    With --jsonl, the other options hold for all lines that do not give their own values."""
    waits = wait or wait_ms is not None
    if jsonl:
        if gang is not None:
            raise CommandError("--gang does not go with --jsonl", USAGE)
        if refuse_infeasible:
            raise CommandError("--refuse-infeasible does not go with --jsonl", USAGE)
        _check_bulk(options, payload, jsonl, waits=waits)
        defaults = Defaults(queue, payload_argument(payload), options, key_prefix)
        await submit_lines(cli, jsonl, defaults, from_line)
        return
    if not queue:
        raise CommandError("missing option '--queue' / '-q'; see 'coord task submit --help'", USAGE)
    if key_prefix or from_line > 1:
        raise CommandError("--key-prefix and --from-line go with --jsonl", USAGE)
    content = payload_argument(payload)
    if gang is not None:
        if waits or "idempotency_key" in options:
            what = "--wait" if waits else "--idempotency-key"
            raise CommandError(f"--gang does not go with {what}", USAGE)
        await _submit_gang(cli, TaskSpec.of(queue, content, options), gang, refuse_infeasible)
        return
    strict = refuse_infeasible
    await _submit_one(cli, queue, content, options, strict=strict, waits=waits, wait_ms=wait_ms)


def _check_bulk(options: TaskOptions, payload: str, jsonl: str, *, waits: bool) -> None:
    """Refuse options that make no sense for many tasks."""
    if waits:
        raise CommandError("--jsonl does not go with --wait or --wait-ms", USAGE)
    if "idempotency_key" in options:
        message = "--jsonl takes --key-prefix, since no two tasks share an idempotency key"
        raise CommandError(message, USAGE)
    if payload == jsonl == "-":
        raise CommandError("--payload and --jsonl cannot both read standard input", USAGE)


async def _submit_gang(cli: Remote, task: TaskSpec, size: int, strict: bool) -> None:
    async with cli.client() as client:
        tasks = await client.tasks.submit_gang([task] * size, refuse_infeasible=strict)
    ids = [one.task_id for one in tasks]
    if cli.out.is_json:
        cli.out.json({"task_ids": ids})
    else:
        for one in ids:
            cli.out.line(one)


async def _submit_one(
    cli: Remote,
    queue: str,
    content: bytes,
    options: TaskOptions,
    *,
    strict: bool,
    waits: bool,
    wait_ms: int | None,
) -> None:
    async with cli.client() as client:
        task = await client.tasks.submit(queue, content, refuse_infeasible=strict, **options)
        differs: list[str] = []
        if "idempotency_key" in options and task.existed:
            differs = await differences(client, task, queue, options.get("type", ""), content)
            if differs:
                note(
                    f"warning: {task.task_id} was submitted before under this idempotency key "
                    f"with another {' and '.join(differs)}; yours was not submitted"
                )
        if waits:
            note(f"{task.task_id} is submitted; waiting for its end")
            (ended,) = await wait_for(cli, client, [task.task_id], wait_ms)
            report_end(cli, ended, wait_ms)
            return
    if cli.out.is_json:
        known = {"differs": differs} if differs else {}
        cli.out.json(
            {"task_id": task.task_id, "revision": task.revision, "existed": task.existed, **known}
        )
    else:
        cli.out.line(task.task_id)


async def differences(
    client: Client, submitted: SubmittedTask, queue: str, task_type: str, payload: bytes
) -> list[str]:
    """Return the properties in which a task that existed already differs from the one that was
    submitted."""
    try:
        task = await client.tasks.get(submitted.task_id)
    except NotFoundError:  # its retention has just ended
        return []
    pairs_ = {
        "queue": (task.queue, queue),
        "type": (task.type, task_type),
        "payload": (task.payload, payload),
    }
    return [name for name, (kept, given) in pairs_.items() if kept != given]
