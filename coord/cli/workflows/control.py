"""The commands of `coord workflow` that change workflows that run."""

from __future__ import annotations

import getpass
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Annotated, Final

import typer

from coord.cli.exits import USAGE, CommandError
from coord.cli.output import note
from coord.cli.remote import Remote
from coord.cli.tasks.approvals import Request
from coord.cli.tasks.wait import LONGEST_WAIT_MS
from coord.cli.values import json_argument, json_list_argument
from coord.cli.workflows.facts import facts_with_floats
from coord.cli.workflows.functions import any_definition
from coord.cli.workflows.options import NodeName, Reason, WorkflowId
from coord.cli.workflows.upgrade import upgrade
from coord.cli.workflows.views import decision_text
from coord.common.terminal.options import whole
from coord.common.terminal.text import counted
lazy from coord.client import CoordError, NodeState, WorkflowState
lazy from coord.client.diagnosis.releases import workflow_retry_notice

_JSON: Final = "JSON|@FILE|-"


async def cancel(
    cli: Remote,
    workflow_id: WorkflowId,
    reason: Reason = "",
    grace_ms: Annotated[
        int,
        whole(
            "--grace-ms",
            high=LONGEST_WAIT_MS,
            help="Grace period for running tasks. 0 means 10 seconds.",
        ),
    ] = 0,
) -> None:
    """Cancel a workflow, and run the compensations that its definition declares."""
    async with cli.client() as client:
        state = await client.workflows.cancel(workflow_id, reason, grace_ms=grace_ms)
    _report(cli, workflow_id, state)


async def pause(cli: Remote, workflow_id: WorkflowId, reason: Reason = "") -> None:
    """Pause a workflow. Running tasks continue, but no new node starts."""
    async with cli.client() as client:
        state = await client.workflows.pause(workflow_id, reason)
    _report(cli, workflow_id, state)


async def resume(cli: Remote, workflow_id: WorkflowId, reason: Reason = "") -> None:
    """Resume a paused workflow."""
    async with cli.client() as client:
        state = await client.workflows.resume(workflow_id, reason)
    _report(cli, workflow_id, state)


async def signal(
    cli: Remote,
    workflow_id: WorkflowId,
    name: Annotated[str, typer.Argument(metavar="NAME", help="Signal name.")],
    value: Annotated[
        str,
        typer.Option(
            metavar=_JSON, help="Signal value, as JSON or plain text.", show_default="null"
        ),
    ] = "",
    signal_id: Annotated[
        str,
        typer.Option(
            "--id",
            metavar="ID",
            help="Deduplication id. A second signal with the same id is ignored.",
        ),
    ] = "",
) -> None:
    """Send a signal to a workflow. It is buffered until a node receives it."""
    data = json_argument(value, "--value") or b"null"
    async with cli.client() as client:
        is_new = await client.workflows.signal(workflow_id, name, data, signal_id=signal_id)
    if cli.out.is_json:
        cli.out.json({"id": workflow_id, "signal": name, "existed": not is_new})
    else:
        cli.out.line(f"{workflow_id} {'has the signal' if is_new else 'had this signal already'}")


async def decide(
    cli: Remote,
    workflow_id: WorkflowId,
    node: NodeName,
    approve: Annotated[
        bool | None, typer.Option("--approve/--reject", help="The decision.", show_default=False)
    ] = None,
    answer: Annotated[
        str,
        typer.Option(
            metavar=_JSON,
            help="Answer for downstream nodes, as JSON or plain text.",
            show_default="none",
        ),
    ] = "",
    request: Request = None,
    by: Annotated[
        str,
        typer.Option(
            metavar="NAME",
            help="Name of the approver; a quorum counts each name once. A secured cluster uses "
            "the authenticated user.",
            show_default="your login name",
        ),
    ] = "",
    wait: Annotated[
        bool, typer.Option("--wait", help="If the approval is not open yet, wait until it is.")
    ] = False,
) -> None:
    """Approve or reject a pending approval.

    `coord workflow approvals` shows the question and the id of its request."""
    if approve is None:
        raise CommandError("specify --approve or --reject", USAGE)
    data = json_argument(answer, "--answer")
    async with cli.client() as client:
        if wait:
            await client.workflows.wait_for_approval(workflow_id, node)
        await client.workflows.decide(
            workflow_id,
            node,
            approve=approve,
            answer=data,
            request_id=request or 0,
            by=by or _who_is_logged_in(),
        )
        found = (await client.workflows.get(workflow_id, omit_large=True)).node(node)
    if cli.out.is_json:
        shown = {"state": str(found.state), "approved": found.facts.get("approved")}
        cli.out.json({"id": workflow_id, "node": node, **shown, "decisions": found.decisions})
    else:
        cli.out.line(f"{node} of {workflow_id} is {decision_text(found)}")
        if found.state is NodeState.OPEN:
            note(
                "each name counts once: other approvers must log in as themselves, or use --by NAME"
            )


def _who_is_logged_in() -> str:
    try:
        return getpass.getuser()
    except OSError:  # a user without a name
        return ""


async def retry(cli: Remote, workflow_id: WorkflowId, node: NodeName, reason: Reason = "") -> None:
    """Retry a failed node, and resume its workflow if it has failed.

    PART/NODE names a node in the child workflow of node PART."""
    async with cli.client() as client:
        if pinned := await workflow_retry_notice(client, workflow_id):
            note(pinned)
        state = await client.workflows.retry(workflow_id, node, reason)
    _report_node(cli, workflow_id, node, state, "being retried")


async def skip(cli: Remote, workflow_id: WorkflowId, node: NodeName, reason: Reason = "") -> None:
    """Skip an unfinished node."""
    async with cli.client() as client:
        state = await client.workflows.skip(workflow_id, node, reason)
    _report_node(cli, workflow_id, node, state)


async def complete(
    cli: Remote,
    workflow_id: WorkflowId,
    node: NodeName,
    result: Annotated[
        str,
        typer.Option(
            metavar=_JSON, help="Result of the node, as JSON or plain text.", show_default="empty"
        ),
    ] = "",
    fact: Annotated[
        list[str] | None,
        typer.Option(
            "--fact",
            metavar="NAME=VALUE",
            help="Fact for downstream conditions; repeatable. Write a float as NAME:=0.5.",
        ),
    ] = None,
    items: Annotated[
        str,
        typer.Option(
            metavar=_JSON, help="JSON list of items for downstream maps.", show_default="none"
        ),
    ] = "",
    reason: Reason = "",
) -> None:
    """Complete an unfinished node manually, in place of its worker."""
    data, facts = json_argument(result, "--result"), facts_with_floats(fact or (), "--fact")
    given = json_list_argument(items, "--items")
    async with cli.client() as client:
        state = await client.workflows.complete(
            workflow_id, node, data, facts=facts, items=given, reason=reason
        )
    _report_node(cli, workflow_id, node, state)


async def redrive(cli: Remote, workflow_id: WorkflowId, reason: Reason = "") -> None:
    """Resume a workflow that has failed or timed out, keeping the results that succeeded.

    In a running workflow, retry all dead tasks that are waiting for a decision (on_exhausted: ask).
    Both cases include child workflows."""
    async with cli.client() as client:
        if pinned := await workflow_retry_notice(client, workflow_id):
            note(pinned)
        count = await client.workflows.redrive(workflow_id, reason)
        found = None if count else await client.workflows.get(workflow_id, without_nodes=True)
    if cli.out.is_json:
        cli.out.json({"id": workflow_id, "redriven": count})
    elif found is None:
        cli.out.line(f"{counted(count, 'task')} of {workflow_id} requeued")
    elif found.finished:
        cli.out.line(f"{workflow_id} is {found.state}, so there is nothing to resume")
    else:
        cli.out.line(f"{workflow_id} has no dead task that is waiting for a decision")


async def fork(
    cli: Remote,
    workflow_id: WorkflowId,
    node: NodeName,
    new_id: Annotated[
        str,
        typer.Option(
            "--id",
            metavar="ID",
            help="Id of the new run. Repeating the fork with this id has no effect.",
            show_default="generated",
        ),
    ] = "",
    given: Annotated[
        str | None,
        typer.Option(
            "--input", metavar=_JSON, help="Replace the node's input.", show_default="unchanged"
        ),
    ] = None,
    definition: Annotated[
        str,
        typer.Option(
            metavar="FILE",
            help="Use a newer definition: a file, MODULE:FUNCTION, or the name of a stored one.",
            show_default="unchanged",
        ),
    ] = "",
) -> None:
    """Start a new run that keeps the results upstream of a node, and print its id.

    The node and everything that depends on it run again, as do nodes that were compensated or did
    not succeed."""
    data = None if given is None else json_argument(given, "--input")
    found = any_definition(definition) if definition else None
    async with cli.client() as client:
        if found is not None and hasattr(found, "define_limits"):
            await found.define_limits(client)
        started = await client.workflows.fork(
            workflow_id, node, new_id=new_id, input=data, definition=found
        )
        with suppress(CoordError):  # the fork exists, even if this read fails
            if not (await client.workflows.get(workflow_id, without_nodes=True)).state.finished:
                note(
                    f"workflow {workflow_id!r} is still running: if it fails or is cancelled, its"
                    " compensations can undo work that the fork has inherited"
                )
    if cli.out.is_json:
        cli.out.json({"id": started.workflow_id, "existed": started.existed})
    else:
        cli.out.line(started.workflow_id)


def _report(cli: Remote, workflow_id: str, state: WorkflowState) -> None:
    if cli.out.is_json:
        cli.out.json({"id": workflow_id, "state": str(state)})
    else:
        cli.out.line(f"{workflow_id} is {state}")


def _report_node(
    cli: Remote, workflow_id: str, node: str, state: NodeState, word: str = ""
) -> None:
    if cli.out.is_json:
        cli.out.json({"id": workflow_id, "node": node, "state": str(state)})
    else:
        cli.out.line(f"{node} of {workflow_id} is {word or state}")


COMMANDS: Final[Mapping[str, Callable[..., Awaitable[None]]]] = {
    "cancel": cancel,
    "pause": pause,
    "resume": resume,
    "signal": signal,
    "decide": decide,
    "retry": retry,
    "skip": skip,
    "complete": complete,
    "redrive": redrive,
    "fork": fork,
    "upgrade": upgrade,
}
