"""Arguments that list names. Type checkers accept a string there, as a sequence of characters."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TypeVar

T = TypeVar("T")


def name_list(parameter: str, names: Iterable[T]) -> tuple[T, ...]:
    """Return the names. Raises TypeError for a string that would be split."""
    if isinstance(names, str) and len(names) > 1:
        raise TypeError(f"{parameter} must be a list, not a single string: pass [{names!r}]")
    return tuple(names)
