"""Reads of the run history for pages that can do without it."""

from __future__ import annotations

from collections.abc import Awaitable
from typing import TypeVar

from coord.client import CoordError, UnauthenticatedError

_T = TypeVar("_T")


async def if_recorded(read: Awaitable[_T]) -> _T | None:
    """Return None if the history lacks the run, is turned off or damaged, or is closed to the user.
    Errors that a retry may cure are raised, so that the browser keeps what it shows."""
    try:
        return await read
    except CoordError as error:
        if error.retryable or isinstance(error, UnauthenticatedError):
            raise
        return None
