"""Listings that take several requests."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from operator import attrgetter
from typing import Any, Final, TypeVar

from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.transport.channel import ClientMethod, Rep, Req
from coord.client.transport.stale import Stale

PAGE_ROWS: Final = 1_000

T = TypeVar("T")


class Pager:
    """One listing, with its deadline, its limit (None: all rows) and its staleness.

    `timeout_ms` covers all requests together, or each one with `per_page`. The client's default
    timeout always applies to each request, so that a listing cannot fail just for being long."""

    def __init__(
        self,
        core: ClientContext,
        timeout_ms: Duration | None,
        limit: int | None = None,
        stale: Stale | None = None,
        *,
        per_page: bool = False,
    ) -> None:
        if limit is not None and limit < 0:
            raise ValueError(f"limit must be 0 or more, or None for all, not {limit}")
        self._core, self._timeout_ms, self._limit, self._stale = core, timeout_ms, limit, stale
        self._per_page = per_page or timeout_ms is None
        self._count = 0
        if stale is not None:
            stale.begin()

    async def collect(
        self,
        method: ClientMethod[Req, Rep],
        request: Req,
        rows: str,
        convert: Callable[[Any], T],
        **cursor: str,
    ) -> list[T]:
        """Return the converted rows of all `pages`."""
        pages = self.pages(method, request, rows, **cursor)
        return [convert(row) async for reply in pages for row in getattr(reply, rows)]

    async def pages(
        self,
        method: ClientMethod[Req, Rep],
        request: Req,
        rows: str,
        *,
        more: str = "more",
        size: str = "limit",
        **cursor: str,
    ) -> AsyncIterator[Rep]:
        """Yield the responses, and advance `request` after each.

        `rows` and `more` name fields of the response, and `size` one of the request. `cursor` maps
        fields of the request to those of the last row, or of the response if `more` is among them.
        """
        deadline = self._core.deadline(self._timeout_ms)
        while (left := PAGE_ROWS if self._limit is None else self._limit - self._count) > 0:
            setattr(request, size, min(left, PAGE_ROWS))
            reply = await self._core.ask(method, request, deadline, self._stale)
            page, left_ms = attrgetter(rows)(reply), max(1, deadline.remaining_ms)
            self._count += len(page)
            yield reply
            last = reply if more in cursor.values() else page[-1] if page else None
            if last is None or not getattr(reply, more):
                return
            for field, source in cursor.items():
                setattr(request, field, attrgetter(source)(last))
            # The time between pages does not count: downloads have their own timeout.
            whole_ms = deadline.timeout_ms
            deadline = self._core.deadline(whole_ms if self._per_page else left_ms)
            deadline.timeout_ms = whole_ms  # for error messages

    def discount(self, rows: int) -> None:
        """Do not count rows toward the limit that the caller has left out of its result."""
        self._count -= rows
