"""`coord task submit`: one task, or with --jsonl many."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated

import typer

from coord.cli.exits import USAGE, CommandError
from coord.cli.output import note
from coord.cli.remote import Remote
from coord.cli.tasks.bulk import submit_lines
from coord.cli.tasks.jsonl import Defaults
from coord.cli.tasks.options import with_task_options
from coord.cli.tasks.task_types import warn_of_ignored_zeros, warn_of_unknown_types
from coord.cli.tasks.wait import LONGEST_WAIT_MS, report_end, wait_for
from coord.cli.values import payload_argument
from coord.common.terminal.options import whole
lazy from coord.client import Client, SubmittedTask, TaskOptions, TaskSpec
lazy from coord.client.transport.errors import NotFoundError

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
            help="Queue to submit to. Required, unless each line of --jsonl names one.",
            show_default=False,
        ),
    ] = "",
    payload: Annotated[
        str,
        typer.Option(
            metavar="TEXT|@FILE|-",
            help="Task payload; - reads standard input.",
            show_default="empty",
        ),
    ] = "",
    *,
    options: TaskOptions,
    refuse_infeasible: Annotated[
        bool,
        typer.Option(
            "--refuse-infeasible",
            help="Reject the task if no connected worker could ever run it, instead of letting it "
            "wait.",
        ),
    ] = False,
    gang: Annotated[
        int | None,
        whole(
            "--gang",
            low=2,
            high=MAX_GANG,
            help="Submit this many identical tasks, which start together or not at all.",
            show_default=False,
        ),
    ] = None,
    wait: Annotated[
        bool, typer.Option("--wait", help="Wait for the task to finish; exit with 1 if it fails.")
    ] = False,
    wait_ms: Annotated[
        int | None,
        whole(
            "--wait-ms",
            low=1,
            high=LONGEST_WAIT_MS,
            help="Like --wait, but with this timeout.",
            show_default=False,
        ),
    ] = None,
    jsonl: Annotated[
        str,
        typer.Option(
            "--jsonl",
            metavar="FILE|-",
            help="Submit one task per line. Each line is a JSON object whose keys are the names "
            "of these options.",
        ),
    ] = "",
    key_prefix: Annotated[
        str,
        typer.Option(
            "--key-prefix",
            metavar="TEXT",
            help="With --jsonl: use this prefix plus the line number as each task's idempotency "
            "key.",
        ),
    ] = "",
    from_line: Annotated[
        int, whole("--from-line", low=1, help="With --jsonl: skip the lines before this one.")
    ] = 1,
    zeros: Sequence[str] = (),
) -> None:
    """Submit a task and print its id, or its result with --wait. With --jsonl, submit many tasks.

    With --wait, the id is printed to standard error as soon as the task is accepted, so after
    Ctrl-C you can resume waiting with `coord task wait`.

    With --jsonl, the other options are defaults that each line can override."""
    waits = wait or wait_ms is not None
    if zeros and queue and "payload_form" not in options:
        await warn_of_ignored_zeros(cli, queue, options.get("type", ""), zeros)
    if jsonl:
        if gang is not None:
            raise CommandError("--gang cannot be combined with --jsonl", USAGE)
        if refuse_infeasible:
            raise CommandError("--refuse-infeasible cannot be combined with --jsonl", USAGE)
        _check_bulk(options, payload, jsonl, waits=waits)
        defaults = Defaults(queue, payload_argument(payload), options, key_prefix)
        await submit_lines(cli, jsonl, defaults, from_line)
        return
    if not queue:
        raise CommandError("missing option '--queue' / '-q'; see 'coord task submit --help'", USAGE)
    if key_prefix or from_line > 1:
        raise CommandError("--key-prefix and --from-line require --jsonl", USAGE)
    content = payload_argument(payload)
    if gang is not None:
        if waits or "idempotency_key" in options:
            what = "--wait" if waits else "--idempotency-key"
            raise CommandError(f"--gang cannot be combined with {what}", USAGE)
        await _submit_gang(cli, TaskSpec.of(queue, content, options), gang, refuse_infeasible)
        return
    strict = refuse_infeasible
    await _submit_one(cli, queue, content, options, strict=strict, waits=waits, wait_ms=wait_ms)


def _check_bulk(options: TaskOptions, payload: str, jsonl: str, *, waits: bool) -> None:
    """Refuse options that make no sense for many tasks."""
    if waits:
        raise CommandError("--jsonl cannot be combined with --wait or --wait-ms", USAGE)
    if "idempotency_key" in options:
        message = "use --key-prefix with --jsonl: each task needs its own idempotency key"
        raise CommandError(message, USAGE)
    if payload == jsonl == "-":
        raise CommandError("--payload and --jsonl cannot both read standard input", USAGE)


async def _submit_gang(cli: Remote, task: TaskSpec, size: int, strict: bool) -> None:
    async with cli.client() as client:
        tasks = await client.tasks.submit_gang([task] * size, refuse_infeasible=strict)
        await warn_of_unknown_types(client, [(task.queue, task.type)])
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
        await warn_of_unknown_types(client, [(queue, options.get("type", ""))])
        differs: list[str] = []
        if "idempotency_key" in options and task.existed:
            differs = await differences(client, task, queue, options.get("type", ""), content)
            if differs:
                note(
                    f"warning: {task.task_id} was already submitted under this idempotency key "
                    f"with a different {' and '.join(differs)}; your task was not submitted"
                )
        if waits:
            note(f"{task.task_id} submitted; waiting for it to finish")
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
