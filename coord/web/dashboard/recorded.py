"""Reads of the run history for pages that can do without it."""

from __future__ import annotations

from collections.abc import Awaitable
from typing import Final, TypeVar

from coord.client import CoordError, UnauthenticatedError

_T = TypeVar("_T")

BRIEFLY_MS: Final = 2_000
"""The timeout for `if_available`."""


async def if_recorded(read: Awaitable[_T]) -> _T | None:
    """Return None if the history lacks the run, is turned off, or is closed to the user. Errors
    that a retry may cure are raised, since the run may well be there."""
    try:
        return await read
    except CoordError as error:
        if error.retryable or isinstance(error, UnauthenticatedError):
            raise
        return None


async def if_available(read: Awaitable[_T]) -> _T | None:
    """Also return None if the history is busy or damaged, which must not hide a live run."""
    try:
        return await read
    except UnauthenticatedError:
        raise
    except CoordError:
        return None
