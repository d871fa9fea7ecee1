"""Tracks whether a command is importing an application, which must then not start any work."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

_names: list[str] = []


@contextmanager
def importing_application(name: str) -> Iterator[None]:
    """Mark the block as the import of this module or file."""
    _names.append(name)
    try:
        yield
    finally:
        _names.remove(name)


def is_importing_application() -> bool:
    """Return whether any thread is inside `importing_application`."""
    return bool(_names)
