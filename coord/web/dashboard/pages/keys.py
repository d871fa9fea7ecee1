"""Keys: search, and each key's history with differences and reverts.

These pages are not live, because a revert is valid only for the version that the user has seen."""

from __future__ import annotations

import asyncio
import unicodedata
from typing import Final

from coord.client import Compare, Delete, KeyValue, KeyVersion, NotFoundError, Put
from coord.client.keys.confinement import namespace_prefix
from coord.client.kv import prefix_end
from coord.web.dashboard.diff import diff
from coord.web.dashboard.guard import StalePageError
from coord.web.dashboard.reading import optional
from coord.web.dashboard.section import Section
from coord.web.dashboard.visit import BadInput, Done, Visit

section = Section()

_LISTED: Final = 50
_SCANNED_AT_ONCE: Final = 1_000
_MAX_SCANNED: Final = 10_000  # keys for one page of a search
_VALUES_AT_ONCE: Final = 10
_MAX_PREVIEW_BYTES: Final = 2_000_000  # of values that a page of keys loads
_VERSIONS: Final = 15


@section.page("keys", title="Keys", refresh_ms=0)
async def keys(visit: Visit) -> dict[str, object]:
    prefix = visit.text("prefix") or namespace_prefix(visit.client._core)
    contains = visit.text("contains")
    searched = await optional(_search(visit, prefix.encode(), contains))
    found, resume = searched or ([], b"")
    query = {"prefix": prefix, "contains": contains}
    values = await _values(visit, found)
    return query | {
        "rows": [(one, _name(one.key), _url(visit, one.key), values.get(one.key)) for one in found],
        "next_url": visit.url("keys", **query, start=resume.hex()) if resume else "",
        "first_url": visit.url("keys", **query) if visit.text("start") else "",
        "denied": searched is None,
        "max_scanned": _MAX_SCANNED,
    }


@section.page("key", title="Key", nav="keys", refresh_ms=0)
async def key(visit: Visit) -> dict[str, object]:
    kv, name, before = visit.client.kv, _key(visit), visit.number("before") or 0
    versions = await kv.history(name, limit=_VERSIONS + 1, before_revision=before)
    newest = await kv.history(name, limit=1) if before else versions
    if not newest:
        raise NotFoundError(f"Key {_name(name)} does not exist and has no history.", "NOT_FOUND")
    current = newest[0]
    chosen, previous = await _version(visit, name, visit.number("revision") or current.revision)
    # An older version is compared with the current one, which shows what a revert would do.
    view = visit.text("view") or ("change" if chosen == current else "revert")
    is_known = previous is not None or chosen.version == 1
    base = current if view == "revert" else previous
    old = None if base is None else base.value
    is_compared = view == "revert" or (view == "change" and is_known)

    def url(**query: object) -> str:
        return _url(visit, name, **({"before": before or ""} | query))

    more = len(versions) > _VERSIONS
    return {
        "title": _name(name),
        "hex": name.hex(),
        "current": current,
        "chosen": chosen,
        "view": view,
        "rows": await asyncio.to_thread(diff, old, chosen.value) if is_compared else None,
        "versions": versions[:_VERSIONS],
        "key_url": url,
        "next_url": url(before=versions[_VERSIONS - 1].revision) if more else "",
        "first_url": url(before="") if before else "",
    }


@section.action("key/revert")
async def revert(visit: Visit) -> Done:
    kv, name = visit.client.kv, _key(visit)
    seen = visit.number("seen")  # the key's modification revision, or 0 if it did not exist
    if seen is None:
        raise BadInput("The form does not say which version it replaces. Reload the page.")
    chosen, _ = await _version(visit, name, visit.number("revision") or 0)
    current = await kv.get(name)
    lease = 0 if current is None else current.lease
    write = Delete(name) if chosen.value is None else Put(name, chosen.value, lease)
    if not (await kv.txn([Compare.mod_revision(name, "=", seen)], [write])).succeeded:
        raise StalePageError(f"Key {_name(name)}")
    return Done(f"Reverted the key to revision {chosen.revision}.", goto=_url(visit, name))


async def _version(
    visit: Visit, name: bytes, revision: int
) -> tuple[KeyVersion, KeyVersion | None]:
    """Return the version that was written at a revision, and the one before it."""
    found = await visit.client.kv.history(name, limit=2, before_revision=revision + 1)
    if not found or found[0].revision != revision:
        message = f"The key has no version at revision {revision}. It may have been compacted."
        raise NotFoundError(message, "NOT_FOUND")
    return found[0], found[1] if len(found) > 1 else None


async def _search(visit: Visit, prefix: bytes, contains: str) -> tuple[list[KeyValue], bytes]:
    """Return matching keys without their values, and the key at which to continue, if any."""
    start, end = max(_bytes_in(visit, "start"), prefix, b"\0"), prefix_end(prefix)
    found: list[KeyValue] = []
    limit, wanted = _SCANNED_AT_ONCE if contains else _LISTED + 1, _folded(contains)
    for _ in range(_MAX_SCANNED // _SCANNED_AT_ONCE):
        page = await visit.client.kv.range(start, end, limit=limit, keys_only=True)
        found += [one for one in page.kvs if wanted in _folded(one.key.decode(errors="replace"))]
        if len(found) > _LISTED:
            return found[:_LISTED], found[_LISTED].key
        if not page.more:
            return found, b""
        start = page.kvs[-1].key + b"\0"
    return found, start


def _folded(text: str) -> str:
    """Return text without differences of case, or of how an accent is encoded."""
    return unicodedata.normalize("NFC", text.casefold())


async def _values(visit: Visit, found: list[KeyValue]) -> dict[bytes, bytes]:
    values: dict[bytes, bytes] = {}
    for at in range(0, len(found), _VALUES_AT_ONCE):
        if sum(map(len, values.values())) > _MAX_PREVIEW_BYTES:
            break
        reads = [visit.client.kv.get(one.key) for one in found[at : at + _VALUES_AT_ONCE]]
        values |= {one.key: one.value for one in await asyncio.gather(*reads) if one is not None}
    return values


def _key(visit: Visit) -> bytes:
    return _bytes_in(visit, "hex") or visit.required("name").encode()


def _bytes_in(visit: Visit, field: str) -> bytes:
    try:
        return bytes.fromhex(visit.text(field))
    except ValueError:
        raise BadInput(f"{field} must be hexadecimal.") from None


def _name(name: bytes) -> str:
    return name.decode(errors="backslashreplace")


def _url(visit: Visit, name: bytes, **query: object) -> str:
    text = _name(name)
    if text.encode() == name and text.isprintable() and text == text.strip():
        return visit.url("key", name=text, **query)
    return visit.url("key", hex=name.hex(), **query)
