"""The application version of the worker in which code runs. Its declarations belong to it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

from coord.client import AppVersion

running_version: Final[ContextVar[AppVersion | None]] = ContextVar("version", default=None)


@contextmanager
def running_as(version: AppVersion | None) -> Iterator[None]:
    """Set `running_version` for the block, and for the tasks that it creates."""
    token = running_version.set(version)
    try:
        yield
    finally:
        running_version.reset(token)
