"""Helpers for pages that combine several reads, or show one page of a long list."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from typing import TypeVar

from coord.client import (
    NotFoundError,
    PermissionDeniedError,
    SessionExpiredError,
)
from coord.web.dashboard.visit import Visit

T = TypeVar("T")

PAGE_ROWS = 25


async def optional(read: Awaitable[T]) -> T | None:
    """Return None if the user may not read this, or it has just disappeared. The page then omits
    that part."""
    try:
        return await read
    except NotFoundError, PermissionDeniedError, SessionExpiredError:
        return None


def paged(
    visit: Visit, page: str, rows: Iterable[T], text: Callable[[T], str]
) -> tuple[list[T], dict[str, object]]:
    """Return the rows that match the query's `search`, from its `start` on, and the template's
    context for the search field and the pager."""
    search, start = visit.text("search"), visit.number("start", 0) or 0
    found = [one for one in rows if search.casefold() in text(one).casefold()]
    if start >= len(found):  # the list has shrunk while the page was open
        start = max(0, len(found) - 1) // PAGE_ROWS * PAGE_ROWS
    end = start + PAGE_ROWS
    return found[start:end], {
        "search": search,
        "next_url": visit.url(page, search=search, start=end) if end < len(found) else "",
        "first_url": visit.url(page, search=search) if start else "",
    }


async def readable(
    visit: Visit, listing: Awaitable[list[T]], get: Callable[[str], Awaitable[T]]
) -> tuple[list[T], bool]:
    """Return all rows. If the user may read only some, return the one that the query's `search`
    names, and True."""
    try:
        return await listing, False
    except PermissionDeniedError:
        named = await optional(get(name)) if (name := visit.text("search")) else None
        return [] if named is None else [named], True
