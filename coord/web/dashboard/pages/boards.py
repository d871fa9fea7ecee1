"""Named boards. The page of a workflow shows its board with the same table."""

from __future__ import annotations

import asyncio
from typing import Final

from starlette.responses import Response

from coord.client import Board, BoardEntry, NotFoundError
from coord.web.dashboard import subjects
from coord.web.dashboard.guard import StalePageError, unchanged
from coord.web.dashboard.reading import PAGE_ROWS, optional
from coord.web.dashboard.rendering import download
from coord.web.dashboard.section import Section
from coord.web.dashboard.visit import Done, Visit

section = Section()

_PREVIEW_BYTES: Final = 16_384  # of a value in a table
_OPENED_BYTES: Final = 1 << 20  # larger values are only offered for download


@section.page("boards", title="Boards")
async def boards(visit: Visit) -> dict[str, object]:
    prefix, start = visit.text("prefix"), visit.text("start")
    found = await optional(visit.client.boards.list(prefix, after=start, limit=PAGE_ROWS + 1))
    rows = (found or [])[:PAGE_ROWS]
    more = found is not None and len(found) > PAGE_ROWS
    return {
        "prefix": prefix,
        "rows": rows,
        "denied": found is None,
        "next_url": visit.url("boards", prefix=prefix, start=rows[-1].name) if more else "",
        "first_url": visit.url("boards", prefix=prefix) if start else "",
    }


@section.page("board", title="Board", nav="boards")
async def board(visit: Visit) -> dict[str, object]:
    name = visit.required("name")
    context = {"title": name, "seen": (await subjects.read_board(visit.client, name)).seen}
    return context | await entries(visit, {"name": name}, "board", {"name": name})


async def entries(
    visit: Visit, scope: dict[str, str], page: str, query: dict[str, str]
) -> dict[str, object]:
    """Return the context of `board_entries.html`. `scope` has the `name` or the `workflow` of a
    board, and `query` the fields of the page that shows it."""
    one, start = _board(visit, scope), visit.text("start")
    found = await one.list(after=start, limit=PAGE_ROWS + 1, omit_values=True)

    async def with_value(entry: BoardEntry) -> BoardEntry:
        return entry if entry.size > _PREVIEW_BYTES else await one.entry(entry.key, returns=bytes)

    rows = await asyncio.gather(*map(with_value, found[:PAGE_ROWS]))
    more = len(found) > PAGE_ROWS
    return {
        "scope": scope,
        "entries": [row for row in rows if row.version],
        "next_url": visit.url(page, **query, start=rows[-1].key) if more else "",
        "first_url": visit.url(page, **query) if start else "",
    }


@section.page("entry", title="Board key", nav="boards", refresh_ms=0)
async def board_entry(visit: Visit) -> dict[str, object]:
    scope, key = _scope(visit), visit.required("key")
    one = _board(visit, scope)
    listed = await one.list(key, limit=1, omit_values=True)
    entry = listed[0] if listed and listed[0].key == key else BoardEntry(key)
    if entry.version and entry.size <= _OPENED_BYTES:
        entry = await one.entry(key, returns=bytes)
    return {"title": key, "scope": scope, "entry": _existing(entry)}


@section.page("board/value")
async def value(visit: Visit) -> Response:
    """Download a value."""
    entry = await _board(visit, _scope(visit)).entry(visit.required("key"), returns=bytes)
    return download("board-value", _existing(entry).value)


@section.action("board/delete")
async def delete(visit: Visit) -> str:
    key, seen = visit.required("key"), visit.number("seen") or 0
    if not await _board(visit, _scope(visit)).delete(key, version=seen):
        raise StalePageError(f"Key {key}")
    return f"Deleted {key}."


@section.action("board/clear")
async def clear(visit: Visit) -> Done:
    name = visit.required("name")
    with unchanged(visit, await subjects.read_board(visit.client, name)):
        await visit.client.boards.named(name).clear()
    return Done(f"Cleared board {name}.", goto=visit.url("boards"))


def _existing(entry: BoardEntry) -> BoardEntry:
    if not entry.version:
        raise NotFoundError("The key has no value. It may have been deleted.", "NOT_FOUND")
    return entry


def _scope(visit: Visit) -> dict[str, str]:
    field = "workflow" if visit.text("workflow") else "name"
    return {field: visit.required(field)}


def _board(visit: Visit, scope: dict[str, str]) -> Board:
    known = visit.client.boards
    return known.named(scope["name"]) if "name" in scope else known.of_workflow(scope["workflow"])
