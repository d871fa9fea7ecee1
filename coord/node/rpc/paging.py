"""Pages of listings, limited by the requested number of items and by the size of one response."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Final

from google.protobuf.message import Message

from coord.common.records import NamedTuple
from coord.core.base.paging import Step
from coord.node.rpc.value_reads import ValueReader

# The size at which a page ends and reports that there are more items. A larger item gets a page of
# its own.
MAX_PAGE_BYTES: Final = 2 * 1024 * 1024
_ITEMS_AT_A_TIME: Final = 200  # converted between two turns of the event loop


class Page(NamedTuple):
    """One page. `more` is true if there are items after the last one."""

    items: list[Any]
    more: bool


class _Slice(NamedTuple):
    step: Step
    items: list[Any]
    page_bytes: int
    is_full: bool


async def page_of(
    step: Callable[[int, Any], Step],
    show: Callable[[Any], Message],
    limit: int,
    after: Any,
    reader: ValueReader | None = None,
) -> Page:
    """Return the first `limit` items after `after`. `step` finds up to the given number of keys
    after a key, in the state as it is at that moment. `show` converts one item to a message. If it
    reads values, it does so with `reader`."""
    items: list[Any] = []
    size = 0

    def next_slice() -> _Slice:
        found = step(min(limit + 1 - len(items), _ITEMS_AT_A_TIME), after)
        shown: list[Any] = []
        total = size
        for key in found.found:
            if len(items) + len(shown) == limit:
                return _Slice(found, shown, total, True)
            item = show(key)
            total += item.ByteSize()
            if total > MAX_PAGE_BYTES and (items or shown):
                return _Slice(found, shown, total, True)
            shown.append(item)
        return _Slice(found, shown, total, False)

    while True:
        found, shown, size, is_full = (
            next_slice() if reader is None else await reader.build(next_slice)
        )
        items += shown
        if is_full or found.done:
            return Page(items, is_full)
        after = found.after
        await asyncio.sleep(0)
