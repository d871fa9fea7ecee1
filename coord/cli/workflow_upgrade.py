"""`coord workflow upgrade`: another definition for one running workflow, or for many."""

from __future__ import annotations

import importlib
import importlib.util
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, Any, Final

import typer

from coord.cli.exits import USAGE, CommandError
from coord.cli.output import Column
from coord.cli.remote import Remote
from coord.cli.workflow_facts import search_argument
from coord.cli.workflow_files import definition_argument
from coord.cli.workflow_options import WhereOption
from coord.client import UpgradeResult, WorkflowState
from coord.terminal.text import counted

_STATES: Final = ("running", "paused")


async def upgrade(
    cli: Remote,
    workflow_id: Annotated[
        str, typer.Argument(metavar="WORKFLOW", help="Its id. Omit it with --all or a filter.")
    ],
    definition: Annotated[
        str,
        typer.Argument(
            metavar="FILE",
            help="YAML or JSON; MODULE:FUNCTION or FILE.py:FUNCTION for a workflow in Python; or"
            " the name of a stored definition.",
            show_default=False,
        ),
    ] = "",
    every: Annotated[
        bool, typer.Option("--all", help="Upgrade all running and paused workflows of that name.")
    ] = False,
    where: WhereOption = None,
    state: Annotated[
        str, typer.Option(metavar="STATE", help="Only those that are running, or paused.")
    ] = "",
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="List the workflows that match, and change nothing.")
    ] = False,
) -> None:
    """Give running workflows another definition. It may differ in nodes that have not opened.

    Exit 1 if a workflow cannot be upgraded; the others are upgraded all the same."""
    many = every or bool(where) or bool(state)
    if many == bool(definition):
        usage = "give WORKFLOW and FILE, or only FILE with --all, --where or --state"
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
        cli.out.line(f"{workflow_id} has the definition {digest[:12]}")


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


def any_definition(text: str) -> Any:
    """Return a workflow function, the definition in a file, or the name of a stored one."""
    if text.endswith(".py"):
        raise CommandError(f"name the workflow in the file: {text}:FUNCTION", USAGE)
    module, _, name = text.rpartition(":")
    if str(Path.cwd()) not in sys.path:
        sys.path.insert(0, str(Path.cwd()))
    if not name.isidentifier() or not (module.endswith(".py") or _is_module(module)):
        return definition_argument(text)
    try:
        found = getattr(_load(module), name, None)
        is_workflow = getattr(found, "definition", None) is not None
    except CommandError:
        raise
    except (Exception, SystemExit) as error:
        raise CommandError(f"cannot load {text!r}: {type(error).__name__}: {error}") from None
    if not is_workflow:
        raise CommandError(f"{module} has no function {name!r} with @agent.workflow()")
    return found


def _is_module(name: str) -> bool:
    """Tell a module from the first part of a stored name with a colon, without importing it."""
    parts = name.split(".")
    if not all(part.isidentifier() for part in parts):
        return False
    return parts[0] in sys.modules or importlib.util.find_spec(parts[0]) is not None


def _load(name: str) -> Any:
    if not name.endswith(".py"):
        return importlib.import_module(name)
    path = Path(name)
    spec = importlib.util.spec_from_file_location(path.stem, path)
    if not path.is_file() or spec is None or spec.loader is None:
        raise CommandError(f"there is no file {name!r}")
    sys.path.insert(0, str(path.resolve().parent))
    module = sys.modules[path.stem] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module
