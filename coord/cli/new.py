"""`coord new`: a small project to start from. Its files are the templates in `new_project/`."""

from __future__ import annotations

import os
import shlex
from importlib.resources import files
from pathlib import Path
from typing import Annotated

import typer

from coord.cli.exits import CommandError
from coord.cli.remote import OutputOption, output_of
from coord.common.terminal.help import PlainCommand
from coord.common.terminal.text import printable

FILES = ("agent.py", "test_agent.py", "README.md")
NEXT_STEPS = """
Run the agent:
  cd {directory}
  python agent.py tides

README.md shows how to test it, and how to move it to a cluster."""


def register(app: typer.Typer) -> None:
    app.command("new", cls=PlainCommand)(new)


def new(
    ctx: typer.Context,
    directory: Annotated[
        Path, typer.Argument(metavar="DIR", help="Project directory. It is created if necessary.")
    ],
    output: OutputOption = None,
) -> None:
    """Create a small project: a durable agent, its tests and a README.

    If one of the files already exists, the command writes nothing."""
    write_project(directory)
    out = output_of(ctx, output)
    if out.is_json:
        out.json({"directory": str(directory), "files": FILES})
        return
    shown = printable(shlex.quote(str(directory)))
    typer.echo(f"Created {', '.join(FILES)} in {shown}.")
    typer.echo(NEXT_STEPS.format(directory=shown))


def write_project(directory: Path) -> None:
    """Write all files of the project, or none of them."""
    if os.path.lexists(directory) and not directory.is_dir():
        raise CommandError(f"{directory} is not a directory; choose another name")
    if taken := [name for name in FILES if os.path.lexists(directory / name)]:
        raise CommandError(
            f"{directory} already contains {', '.join(taken)}, so nothing was written; "
            "choose another directory"
        )
    directory.mkdir(parents=True, exist_ok=True)
    templates = files("coord.cli") / "new_project"
    created = []
    try:
        for name in FILES:
            with (directory / name).open("xb") as file:
                created.append(directory / name)
                file.write((templates / f"{name}.template").read_bytes())
    except BaseException:
        for path in created:
            path.unlink(missing_ok=True)
        raise
