"""`coord chaos`, an alias of the `chaos` command."""

from __future__ import annotations

import os
import sys

import typer

from coord.cli.common import Common
from coord.cli.values import text_argument

PASS_THROUGH = {
    "allow_extra_args": True,
    "allow_interspersed_args": False,
    "ignore_unknown_options": True,
}


def register(app: typer.Typer) -> None:
    app.command("chaos", add_help_option=False, context_settings=PASS_THROUGH)(chaos)


def chaos(ctx: typer.Context) -> None:
    """Inject faults into a test cluster and check what its clients observed.

    This is an alias of the `chaos` command. `coord chaos --help` lists its subcommands."""
    from chaos.cli import main

    common = ctx.obj or Common()
    variables = {
        "COORD_ENDPOINTS": common.endpoints,
        "COORD_CREDENTIALS": common.credentials,
        "COORD_TOKEN": common.token and text_argument(common.token, "--token"),
    }
    os.environ.update({name: value for name, value in variables.items() if value})
    sys.argv = [sys.argv[0], *ctx.args]
    main(ctx.command_path)
