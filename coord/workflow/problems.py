"""Problems in a workflow definition, and their locations."""

from __future__ import annotations

import difflib
import heapq
import json
from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import Final

from coord.common.records import dataclass

Path = tuple[str | int, ...]
"""The place of a value in a definition: ("nodes", "plan", "after", 0)."""

MAX_PROBLEMS: Final = 200
"""Checking stops after about this many mistakes."""

_MAX_COMPARED_CHARS: Final = 80  # difflib takes up to cubic time
_MAX_CANDIDATES: Final = 50
_MAX_SHOWN: Final = 60
_MAX_LISTED: Final = 12


@dataclass(frozen=True, slots=True)
class Problem:
    """One problem in a definition. If the definition came from text, it has a line and column, both
    starting at 1."""

    message: str
    path: Path = ()
    line: int = 0
    column: int = 0
    file: str = ""
    of_key: bool = False
    """True if the problem is the field's name rather than its value."""

    def __str__(self) -> str:
        if self.line and self.file:
            return f"{self.file}:{self.line}:{self.column}: {self.message}"
        if self.line:
            return f"line {self.line}, column {self.column}: {self.message}"
        where = ".".join(str(part) for part in self.path)
        return f"{where}: {self.message}" if where else self.message


class DefinitionError(ValueError):
    """A workflow definition is invalid. `problems` lists every problem, sorted by location."""

    def __init__(self, problems: Sequence[Problem]) -> None:
        self.problems = tuple(problems)
        super().__init__("\n".join(str(problem) for problem in self.problems))


class DefinitionWarning(UserWarning):
    """A definition is valid, but probably does not do what its author intended."""


def did_you_mean(name: str, known: Iterable[str]) -> str:
    """Return the end of a message about an unknown name: what it may have been meant to be, or all
    that there is if that is little."""
    names = [*known]
    if near := closest(name, names):
        return f"; did you mean {near!r}?"
    return f"; available: {', '.join(names)}" if 0 < len(names) <= _MAX_LISTED else ""


def closest(name: str, known: Iterable[str]) -> str:
    """Return the known name that is like an unknown one; "" if none is."""
    if len(name) > _MAX_COMPARED_CHARS:
        return ""
    names = [one for one in known if len(one) <= _MAX_COMPARED_CHARS]
    if len(names) > _MAX_CANDIDATES:
        pairs = {*pairwise(name)}
        names = heapq.nsmallest(10, names, key=lambda one: len(pairs ^ {*pairwise(one)}))
    return next(iter(difflib.get_close_matches(name, names, 1, 0.6)), "")


def shown(value: object) -> str:
    """Return a value as it stands in a file, cut to a readable length."""
    try:
        text = json.dumps(value, ensure_ascii=False)
    except TypeError, ValueError, RecursionError:
        text = repr(value)
    return text if len(text) <= _MAX_SHOWN else f"{text[: _MAX_SHOWN - 3]}..."
