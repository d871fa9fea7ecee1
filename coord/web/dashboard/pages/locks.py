"""Locks: their holders and waiters."""

from __future__ import annotations

from typing import Final

from coord.client import LockInfo
from coord.web.dashboard import explain
from coord.web.dashboard.reading import optional
from coord.web.dashboard.section import Section
from coord.web.dashboard.visit import Visit

section = Section()

_LISTED: Final = 50


@section.page("locks", title="Locks", refresh_ms=3_000)
async def locks(visit: Visit) -> dict[str, object]:
    prefix, after = visit.text("prefix"), visit.text("after")
    found = await optional(visit.client.locks.list(prefix, _LISTED + 1, after))
    denied, found = found is None, found or []
    more = len(found) > _LISTED
    return {
        "locks": found[:_LISTED],
        "prefix": prefix,
        "denied": denied,
        "next_url": visit.url("locks", prefix=prefix, after=found[_LISTED - 1].name)
        if more
        else "",
        "first_url": visit.url("locks", prefix=prefix) if after else "",
    }


@section.page("lock", title="Lock", nav="locks", refresh_ms=3_000)
async def lock(visit: Visit) -> dict[str, object]:
    name = visit.required("name")
    info = await visit.client.locks.get(name)
    return {"title": name, "name": name, "lock": info, "chain": _chain(info)}


@section.action("lock/release")
async def release(visit: Visit) -> str:
    """The token identifies the holder that the user saw, so a later one keeps the lock."""
    name = visit.required("name")
    await visit.client.locks.release_by_token(name, visit.number("token") or 0)
    return f"Released lock {name}."


def _chain(info: LockInfo | None) -> list[explain.Link]:
    if info is None or not info.waiters:
        return []
    first = info.waiters[0]
    until = "stops refreshing it" if info.remaining_ms else "loses its session"
    fields = {"name": info.name, "token": info.fencing_token}
    warning = "The holder may still be working. Release its lock anyway?"
    return [
        explain.Link(first.holder or f"Session {first.session_id}", "It is next in line."),
        explain.Link(
            info.holder or f"Session {info.session_id}",
            f"It holds the lock until it releases it or {until}.",
            remedies=[explain.Remedy("Release", "lock/release", fields, confirm=warning)],
        ),
    ]
