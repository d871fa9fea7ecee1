"""`coord bootstrap`: the permission to found a cluster."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from coord.cli.cluster.restore import node_in, warn_about_owner
from coord.cli.exits import USAGE, CommandError, require_posix
from coord.cli.remote import OutputOption, output_of
from coord.common.terminal.help import PlainCommand


def register(app: typer.Typer) -> None:
    app.command("bootstrap", cls=PlainCommand)(bootstrap)


def bootstrap(
    ctx: typer.Context,
    data_dir: Annotated[
        str | None,
        typer.Option(
            metavar="DIR",
            help="Data directory of the node, as for coord serve. It is created if it is missing.",
        ),
    ] = None,
    config: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Configuration file of the node.")
    ] = None,
    output: OutputOption = None,
) -> None:
    """Permit a stopped node with an empty data directory to found a new cluster.

    Run it once, for one member. Without this permission, an empty node only joins a cluster. Never
    run it for a node that has lost its disk, or from a script that runs at every start. Exits with
    1 if the directory has a cluster's data."""
    require_posix("coord bootstrap")
    from coord.storage.wal import StorageError
    from coord.storage.wal.bootstrap import permit_founding

    out, path = output_of(ctx, output), _data_directory(data_dir, config)
    try:
        permit_founding(path)
    except StorageError as error:
        raise CommandError(str(error)) from error
    if out.is_json:
        out.json({"data_dir": str(path)})
    else:
        out.line(f"The node with data directory {path} may found a cluster. Start all members.")
    warn_about_owner(path)


def _data_directory(data_dir: str | None, config: Path | None) -> Path:
    """Return the directory in which `coord serve` stores its data, given the same option."""
    from coord.node.provision.configuration import CONFIGURATION_FILE

    if data_dir and config is None:
        config = Path(data_dir, CONFIGURATION_FILE)
        if not config.exists():
            return Path(data_dir).absolute()
    elif config is None or data_dir is not None:
        raise CommandError("pass either --data-dir or --config", USAGE)
    _, target = node_in(config)
    return target.data_dir.absolute()
