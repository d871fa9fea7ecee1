"""`coord workflow definition`: the stored definitions of workflows."""

from __future__ import annotations

import io
from typing import Annotated, Any, Final

import typer

from coord.cli.exits import USAGE, CommandError
from coord.cli.output import Column
from coord.cli.remote import Remote, group, remote
from coord.cli.workflows.files import definition_argument
from coord.cli.workflows.functions import any_definition, is_function
from coord.common.exact_json import Number
from coord.common.terminal.options import whole
from coord.common.terminal.text import counted
lazy from coord.client import DefinitionInfo
lazy from coord.workflow.bundle import Bundle

DefinitionName = Annotated[
    str, typer.Argument(metavar="NAME", help="Definition name (for its latest version) or digest.")
]
_ROW: Final = ("name", Column("version", rank=2), "digest", Column("workflows", rank=1))

app = group("definition", "Stored workflow definitions, which can be started by name.")


@remote(app, "put")
async def put(
    cli: Remote,
    definition_file: Annotated[
        str,
        typer.Argument(
            metavar="FILE", help="YAML or JSON file, or FILE.py:FUNCTION for a Python workflow."
        ),
    ],
) -> None:
    """Store a definition from a file. Running workflows keep their current definition.

    For a Python workflow, this also creates the rate limits and budgets that it declares."""
    in_python = is_function(definition_file) or definition_file.endswith(".py")
    function = any_definition(definition_file) if in_python else None
    found = function.definition if function else definition_argument(definition_file)
    if not isinstance(found, Bundle):
        raise CommandError(f"file {definition_file!r} not found", USAGE)
    async with cli.client() as client:
        if function:
            await function.define_limits(client)
        stored = await client.workflows.put(found)
    if cli.out.is_json:
        shown = {"name": found.name, "version": stored.version, "digest": stored.digest}
        cli.out.json(shown)
    else:
        cli.out.line(f"{found.name} stored as version {stored.version}")


@remote(app, "list")
async def list_definitions(
    cli: Remote,
    after: Annotated[
        str,
        typer.Option(
            metavar="NAME", help="Show only definitions after this name.", show_default="all"
        ),
    ] = "",
    limit: Annotated[
        int, whole("--limit", low=1, high=10_000, help="Maximum number of results.")
    ] = 1_000,
) -> None:
    """List the latest version of each definition."""
    async with cli.client() as client:
        found = await client.workflows.list_definitions(limit + 1, after)
    found = cli.cut(found, limit, lambda last: ("--after", last.name))
    if cli.out.is_json:
        cli.out.json({"definitions": [_json(one) for one in found], **cli.more_json})
    else:
        rows = [(one.name, one.version, one.digest[:12], one.running) for one in found]
        cli.out.table(_ROW, rows, "no definitions")


@remote(app, "get")
async def get(cli: Remote, name: DefinitionName) -> None:
    """Print a stored definition as YAML."""
    async with cli.client() as client:
        found = await client.workflows.get_definition(name)
    assert found.definition is not None
    from coord.workflow.describing import definition_data  # slow to import

    data = definition_data(found.definition)
    if cli.out.is_json:
        cli.out.json({**_json(found), "definition": data})
    else:
        for line in _yaml(data).splitlines():
            cli.out.line(line)


@remote(app, "delete")
async def delete(cli: Remote, name: DefinitionName) -> None:
    """Delete a definition. Workflows that were started with it continue."""
    async with cli.client() as client:
        found = await client.workflows.get_definition(name)
        await client.workflows.delete_definition(found.digest)
    if cli.out.is_json:
        cli.out.json(_json(found))
        return
    still = f", but kept for {counted(found.running, 'workflow')}" if found.running else ""
    cli.out.line(f"version {found.version} of {found.name} was deleted{still}")


def _json(one: DefinitionInfo) -> dict[str, Any]:
    return {
        "name": one.name,
        "version": one.version,
        "digest": one.digest,
        "workflows": one.running,
        "create_revision": one.create_revision,
    }


def _yaml(data: dict[str, Any]) -> str:
    """Return data as YAML in the order in which it is, each node in a line if that is short."""
    from ruamel.yaml import YAML  # takes long to load, and few commands need it

    writer: Any = YAML(typ="safe", pure=True)
    writer.Representer = type("Representer", (writer.Representer,), {})  # leave the library's alone
    writer.Representer.add_representer(
        Number, lambda self, one: self.represent_scalar("tag:yaml.org,2002:float", one.text)
    )
    writer.sort_base_mapping_type_on_output = False
    writer.default_flow_style = None
    writer.width = 120
    text = io.StringIO()
    writer.dump(data, text)
    return text.getvalue()
