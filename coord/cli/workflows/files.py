"""Files of workflows on the command line, and `coord workflow validate`."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Annotated, Any

import typer

from coord.cli.exits import CommandError
from coord.cli.output import note
from coord.cli.remote import Remote
from coord.common.terminal.text import counted
lazy from coord.workflow.bundle import Bundle
lazy from coord.workflow.problems import DefinitionError, Problem

SUFFIXES = (".yaml", ".yml", ".json")


def read_file(name: str) -> Bundle:
    """Return the definition in a file: see `coord.workflow.files.read_file`."""
    from coord.workflow import files  # takes long to load, and few commands need it

    return files.read_file(name)


def is_file(text: str) -> bool:
    """Return whether an argument means a file, and not a name."""
    return text.endswith(SUFFIXES) or "/" in text or Path(text).is_file()


def definition_argument(text: str) -> Bundle | str:
    """Return the definition in a file, or the name or digest of a stored one as it is. Prints all
    mistakes of a file, and raises CommandError."""
    if not is_file(text):
        return text
    try:
        found = read_file(text)
    except DefinitionError as error:
        for problem in error.problems:
            note(str(problem))
        raise _has_mistakes(text, error) from None
    for problem in found.all_warnings:
        note(_warning(problem))
    return found


def _warning(problem: Problem) -> str:
    return str(replace(problem, message=f"warning: {problem.message}"))


def _has_mistakes(name: str, error: DefinitionError) -> CommandError:
    return CommandError(f"{name} has {counted(len(error.problems), 'error')}")


async def validate(
    cli: Remote,
    names: Annotated[
        list[str], typer.Argument(metavar="FILE...", help="Workflow files in YAML or JSON.")
    ],
) -> None:
    """Validate workflow files offline, and print every error with its line and column.

    Exit with 1 if there are errors. Warnings do not affect the exit code."""
    problems: list[Problem] = []
    found: list[tuple[str, Bundle]] = []
    for name in names:
        try:
            found.append((name, read_file(name)))
        except DefinitionError as error:
            problems += error.problems
    warnings = [problem for _, one in found for problem in one.all_warnings]
    if cli.out.is_json:
        valid = [{"file": name, "name": one.name, "digest": one.digest} for name, one in found]
        shown = [problem_json(problem) for problem in problems]
        found_json = {"problems": shown, "warnings": [problem_json(one) for one in warnings]}
        cli.out.json({"valid": not problems, **found_json, "definitions": valid})
    else:
        for name, one in found:
            nodes = counted(len(one.definition.nodes), "node")
            cli.out.line(f"{name}: workflow {one.name} with {nodes} is valid")
        for problem in warnings:
            cli.out.line(_warning(problem))
        for problem in problems:
            cli.out.line(str(problem))
    if problems:
        raise CommandError(f"found {counted(len(problems), 'error')}")


def problem_json(problem: Problem) -> dict[str, Any]:
    """Return a mistake under stable keys."""
    return {
        "file": problem.file,
        "line": problem.line,
        "column": problem.column,
        "message": problem.message,
    }
