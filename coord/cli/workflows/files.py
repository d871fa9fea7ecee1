"""Files of workflows on the command line."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from coord.cli.exits import CommandError
from coord.cli.output import note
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
        note(warning_text(problem))
    return found


def warning_text(problem: Problem) -> str:
    return str(replace(problem, message=f"warning: {problem.message}"))


def _has_mistakes(name: str, error: DefinitionError) -> CommandError:
    return CommandError(f"{name} has {counted(len(error.problems), 'error')}")
