"""`coord workflow upgrade`: another definition for one running workflow, or for many."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated, Final

import typer

from coord.cli.exits import USAGE, CommandError
from coord.cli.output import Column
from coord.cli.remote import Remote
from coord.cli.workflows.facts import search_argument
from coord.cli.workflows.functions import any_definition
from coord.cli.workflows.options import WhereOption
from coord.common.terminal.text import counted
lazy from coord.client import UpgradeResult, WorkflowState

_STATES: Final = ("running", "paused")


async def upgrade(
    cli: Remote,
    workflow_id: Annotated[
        str, typer.Argument(metavar="WORKFLOW", help="Workflow id. Omit it with --all or a filter.")
    ],
    definition: Annotated[
        str,
        typer.Argument(
            metavar="FILE",
            help="A YAML or JSON file, MODULE:FUNCTION or FILE.py:FUNCTION for a Python workflow, "
            "or the name of a stored definition.",
            show_default=False,
        ),
    ] = "",
    every: Annotated[
        bool,
        typer.Option(
            "--all", help="Upgrade all running and paused workflows with the definition's name."
        ),
    ] = False,
    where: WhereOption = None,
    state: Annotated[
        str, typer.Option(metavar="STATE", help="Filter by state: running or paused.")
    ] = "",
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="List the matching workflows without changing them.")
    ] = False,
) -> None:
    """Upgrade running workflows to a new definition. Only nodes that have not started may differ.

    Exit with 1 if any workflow cannot be upgraded; the others are still upgraded."""
    many = every or bool(where) or bool(state)
    if many == bool(definition):
        usage = "specify WORKFLOW and FILE, or only FILE with --all, --where or --state"
        raise CommandError(usage, USAGE)
    if dry_run and not many:
        raise CommandError("--dry-run needs --all, --where or --state", USAGE)
    if state and state not in _STATES:
        raise CommandError(f"--state must be running or paused, not {state!r}", USAGE)
    found = any_definition(definition or workflow_id)
    attributes = search_argument(where or (), "--where")
    async with cli.client() as client:
        if hasattr(found, "define_limits") and not dry_run:
            await found.define_limits(client)
        if not many:
            digest = await client.workflows.upgrade(workflow_id, found)
            _report_one(cli, workflow_id, digest)
            return
        results = await client.workflows.upgrade_all(
            found,
            WorkflowState[state.upper()] if state else WorkflowState.UNKNOWN,
            attributes=attributes,
            dry_run=dry_run,
        )
    _report_many(cli, results, "matches" if dry_run else "upgraded")


def _report_one(cli: Remote, workflow_id: str, digest: str) -> None:
    if cli.out.is_json:
        cli.out.json({"id": workflow_id, "digest": digest})
    else:
        cli.out.line(f"{workflow_id} now uses definition {digest[:12]}")


def _report_many(cli: Remote, results: Sequence[UpgradeResult], done: str) -> None:
    if cli.out.is_json:
        shown = [
            {"id": one.workflow_id, "digest": one.digest, "error": one.error} for one in results
        ]
        cli.out.json({"workflows": shown})
    else:
        rows = [(one.workflow_id, one.digest[:12], one.error or done) for one in results]
        columns = ("workflow", "definition", Column("result", wraps=True))
        cli.out.table(columns, rows, "no workflows match")
    if refused := sum([bool(one.error) for one in results]):
        raise CommandError(
            f"{refused} of {counted(len(results), 'workflow')} could not be upgraded"
        )
