"""`coord task approvals`, `approve` and `reject`: the decisions that `ctx.approve` waits for."""

from __future__ import annotations

import json
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import asdict
from typing import Annotated, Any, Final

import typer

from coord.cli import filters
from coord.cli.amounts import AMOUNT
from coord.cli.output import Column, Output, bytes_cell, bytes_json, note
from coord.cli.remote import Remote
from coord.cli.staleness import AtMost, HoweverOld, age_json, show_age, staleness
from coord.cli.tasks.views import moment
from coord.cli.values import reason_option
from coord.common.terminal.options import whole
lazy from coord.client import Client, CoordError, TaskApproval, TaskFilter

_ROW: Final = (
    "task",
    Column("approval", wraps=True),
    "request",
    Column("roles", rank=2, wraps=True),
    Column("since", rank=3),
    Column("due", rank=4),
    Column("content", rank=1, wraps=True),
)

TaskId = Annotated[str, typer.Argument(metavar="TASK", help="Task id, such as t17.")]
Name = Annotated[str, typer.Argument(metavar="NAME", help="The name given to `ctx.approve`.")]
Request = Annotated[
    int | None,
    whole(
        "--request",
        low=1,
        high=AMOUNT,
        help="Id of the request that you reviewed. Required if the name was requested before.",
        show_default="the first request",
    ),
]
By = Annotated[
    str, typer.Option(metavar="NAME", help="Who decides. A secured cluster records your user.")
]
Reason = Annotated[str, reason_option("Reason to record with the decision.")]
Wait = Annotated[bool, typer.Option("--wait", help="Wait until the task requests the approval.")]


async def approvals(
    cli: Remote,
    task_id: Annotated[
        str,
        typer.Argument(
            metavar="[TASK]", help="Show this task's requests in full.", show_default="all tasks"
        ),
    ] = "",
    queue: filters.Queue = None,
    state: filters.TaskStates = None,
    kind: filters.Type = None,
    label: filters.Labels = None,
    error: filters.Error = None,
    since: filters.Since = None,
    until: filters.Until = None,
    limit: Annotated[
        int, whole("--limit", low=1, high=10_000, help="Maximum number of results.")
    ] = 100,
    mine: Annotated[bool, typer.Option("--mine", help="Show only what you may decide.")] = False,
    stale: HoweverOld = False,
    max_stale_ms: AtMost = None,
) -> None:
    """List the approvals that tasks are waiting for, or show the content of one task's.

    `coord workflow approvals` lists them together with those of workflows. The filters select
    tasks, so `--since` and `--until` refer to their submission."""
    where = filters.task_filter(queue, state, kind, label, error, since, until)
    allowed = staleness(stale, max_stale_ms)
    async with cli.client() as client:
        found = await client.tasks.approvals(
            task_id, where=where, decidable=mine, limit=limit + 1, stale=allowed
        )
        found = cli.cut(found, limit)
        contents = {one: await client.tasks.approval_content(one) for one in found if task_id}
    if cli.out.is_json:
        rows = [asdict(one) | (_content_json(contents[one]) if task_id else {}) for one in found]
        cli.out.json({"approvals": rows, **cli.more_json, **age_json(allowed)})
    elif contents:
        for one, content in contents.items():
            _show(cli.out, one, content)
    else:
        approval_table(cli.out, found, is_filtered=where != TaskFilter())
    show_age(allowed)


async def warn_if_approval(client: Client, task_id: str, signal: str) -> None:
    """Warn if a signal was probably meant to decide the pending approval of the same name."""
    with suppress(CoordError):  # the signal is sent, and its sender may lack the right to read
        if any(one.name == signal for one in await client.tasks.approvals(task_id)):
            note(
                f"approval {signal!r} is still pending, because a signal cannot decide it;"
                " use `coord task approve` or `coord task reject`"
            )


def approval_table(
    out: Output, found: Sequence[TaskApproval], *, is_filtered: bool = False
) -> None:
    """Print a line for each request."""
    rows = [(*_facts(one).values(), " ".join(one.summary.split())) for one in found]
    out.table(_ROW, rows, "no matching approvals" if is_filtered else "no pending approvals")


def _facts(one: TaskApproval) -> dict[str, object]:
    return {
        "task": one.task_id,
        "approval": one.name,
        "request": str(one.request_id),
        "roles": " or ".join(one.roles),
        "since": moment(one.since_unix_ms),
        "due": moment(one.due_unix_ms),
    }


def _content_json(content: Any) -> dict[str, Any]:
    if isinstance(content, bytes):
        return bytes_json("content", content)
    return {"content": content, "content_encoding": "json"}


def _show(out: Output, one: TaskApproval, content: Any) -> None:
    if isinstance(content, bytes):
        content = bytes_cell(content)
    elif not isinstance(content, str):
        content = json.dumps(content, indent=2, ensure_ascii=False)
    out.facts(_facts(one))
    out.line("")
    for line in content.split("\n"):
        out.line(f"  {line}")  # indented, so that it cannot pass for another request
    out.line("")


async def approve(
    cli: Remote,
    task_id: TaskId,
    name: Name,
    request: Request = None,
    by: By = "",
    reason: Reason = "",
    wait: Wait = False,
) -> None:
    """Approve the content that a task has passed to `ctx.approve`.

    `coord task approvals TASK` shows the content and the id of its request."""
    await _decide(cli, task_id, name, wait, request, approve=True, by=by, reason=reason)


async def reject(
    cli: Remote,
    task_id: TaskId,
    name: Name,
    request: Request = None,
    by: By = "",
    reason: Reason = "",
    wait: Wait = False,
) -> None:
    """Reject the content that a task has passed to `ctx.approve`.

    The call raises ApprovalRejectedError, which carries the reason."""
    await _decide(cli, task_id, name, wait, request, approve=False, by=by, reason=reason)


async def _decide(
    cli: Remote, task_id: str, name: str, wait: bool, request: int | None, **decision: Any
) -> None:
    async with cli.client() as client:
        if wait and request is None:
            await client.tasks.wait_for_approval(task_id, name)
        request = await client.tasks.decide(task_id, name, request_id=request or 0, **decision)
    approved = decision["approve"]
    if cli.out.is_json:
        cli.out.json(
            {"task_id": task_id, "name": name, "request_id": request, "approved": approved}
        )
    else:
        said = "approved" if approved else "rejected"
        cli.out.line(f"{said} {name} of task {task_id} (request {request})")
