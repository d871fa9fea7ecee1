"""`coord new`: a small project to start from. Its files are the templates in `new_project/`."""

from __future__ import annotations

import json
import os
import re
from importlib.resources import files
from pathlib import Path
from string import Template
from typing import Annotated

import typer

from coord.cli.exits import CommandError
from coord.cli.install_source import PACKAGE, Source, install_source
from coord.cli.remote import OutputOption, output_of
from coord.common.advice import command_line
from coord.common.terminal.help import PlainCommand
from coord.common.terminal.text import printable

FILES = ("agent.py", "test_agent.py", "README.md")
# Each of these is left out if the directory has one of the listed files.
OPTIONAL_FILES = {
    "pyproject.toml": ("pyproject.toml", "setup.py", "setup.cfg"),
    "AGENTS.md": ("AGENTS.md",),
    ".gitignore": (".gitignore",),
}
TEMPLATES = files("coord.cli") / "new_project"
NEXT_STEPS = """
Run the agent:
  {cd}
  python agent.py tides

README.md shows how to test it, pin its releases, and move it to a cluster."""


def register(app: typer.Typer) -> None:
    app.command("new", cls=PlainCommand)(new)


def new(
    ctx: typer.Context,
    directory: Annotated[
        Path, typer.Argument(metavar="DIR", help="Project directory. It is created if necessary.")
    ],
    output: OutputOption = None,
) -> None:
    """Create a small project: a durable agent, its tests, a README, pyproject.toml and AGENTS.md.

    If agent.py, test_agent.py or README.md already exists, the command writes nothing. It keeps an
    existing pyproject.toml, AGENTS.md or .gitignore, and says what to add to it."""
    out, source = output_of(ctx, output), install_source()
    names, notes = list(FILES), []
    for name, equivalents in OPTIONAL_FILES.items():
        if found := [one for one in equivalents if os.path.lexists(directory / one)]:
            notes.append(f"Kept your {found[0]}. {_what_to_add(name, source)}")
        else:
            names.append(name)
    if source is None and "pyproject.toml" in names:
        notes.append(
            "The source from which coord was installed is unknown or deleted, so the project works"
            " only where coord is already installed. To change that, add its URL to pyproject.toml."
        )
    write_project(directory, names, source)
    for note in notes:
        typer.echo(printable(note), err=True)
    if out.is_json:
        out.json({"directory": str(directory), "files": names})
        return
    typer.echo(f"Created {', '.join(names)} in {printable(str(directory))}.")
    typer.echo(NEXT_STEPS.format(cd=command_line("cd", str(directory))))


def write_project(directory: Path, names: list[str], source: Source | None) -> None:
    """Write all of the named files, or none of them."""
    if os.path.lexists(directory) and not directory.is_dir():
        raise CommandError(f"{directory} is not a directory; choose another name")
    if taken := [name for name in FILES if os.path.lexists(directory / name)]:
        raise CommandError(
            f"{directory} already contains {', '.join(taken)}, so nothing was written; "
            "choose another directory"
        )
    directory.mkdir(parents=True, exist_ok=True)
    created = []
    try:
        for name in names:
            with (directory / name).open("xb") as file:
                created.append(directory / name)
                file.write(_contents(name, directory, source).encode())
    except BaseException:
        for path in created:
            path.unlink(missing_ok=True)
        raise


def _contents(name: str, directory: Path, source: Source | None) -> str:
    # No template's name starts with a dot, because the wheel would leave it out.
    text = (TEMPLATES / f"{name.lstrip('.')}.template").read_text(encoding="utf-8")
    if name != "pyproject.toml":
        return text
    dependency, uv_settings = f"{_requirement(source)},", ""
    if source is None:
        dependency = f"# {dependency}"
        uv_settings = (
            "managed = false  # remove once coord is listed above, or uv would uninstall it"
        )
    elif source.clone is not None:
        path = json.dumps(str(source.clone), ensure_ascii=False)
        uv_settings = f"sources.{PACKAGE} = {{ path = {path}, editable = true }}"
    values = {
        "name": _project_name(directory),
        "dependency": dependency,
        "uv_settings": uv_settings,
    }
    return Template(text).substitute(values).rstrip() + "\n"


def _project_name(directory: Path) -> str:
    """The suffix keeps a project in a folder such as `openai` from replacing that library."""
    words = re.findall(r"[a-z0-9]+", directory.resolve().name.lower())
    return "-".join(words or ["my"]).removesuffix("-agent") + "-agent"


def _requirement(source: Source | None) -> str:
    return f'"{PACKAGE} @ {source.url if source else "git+https://HOST/REPOSITORY.git@TAG"}"'


def _what_to_add(name: str, source: Source | None) -> str:
    if name == "pyproject.toml":
        return (
            f"The agent needs {_requirement(source)}, and its tests need pytest and time-machine."
        )
    if name == "AGENTS.md":
        return f"Add the rules of replay from {TEMPLATES / 'AGENTS.md.template'}"
    return "Make sure that it lists .env and backups/."
