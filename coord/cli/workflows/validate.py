"""`coord workflow validate`: checks definitions without a cluster."""

from __future__ import annotations

from typing import Annotated, Any

import typer

from coord.cli.exits import CommandError
from coord.cli.remote import Remote
from coord.cli.workflows.files import read_file, warning_text
from coord.cli.workflows.functions import any_definition, names_function
from coord.common.terminal.text import counted
lazy from coord.workflow.bundle import Bundle
lazy from coord.workflow.problems import DefinitionError, Problem


async def validate(
    cli: Remote,
    names: Annotated[
        list[str],
        typer.Argument(
            metavar="FILE...", help="YAML or JSON file, or FILE.py:FUNCTION for a Python workflow."
        ),
    ],
) -> None:
    """Validate workflows offline, and print every error, in a file with its line and column.

    Exit with 1 if there are errors. Warnings do not affect the exit code."""
    problems: list[Problem] = []
    found: list[tuple[str, Bundle]] = []
    for name in names:
        try:
            found.append((name, _read(name)))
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
            cli.out.line(warning_text(problem))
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


def _read(name: str) -> Bundle:
    """Return the definition of a file or a function. Raises DefinitionError."""
    if not name.endswith(".py") and not names_function(name):
        return read_file(name)
    try:
        found: Bundle = any_definition(name).definition
    except CommandError as error:
        raise DefinitionError([Problem(str(error), file=name)]) from None
    return found
