"""Pages of listings.

A listing is read in steps. Each step examines a bounded number of rows, however large the state is,
and returns where the next step begins. The caller takes as many steps as a page needs, and pauses
between them, so that a filter with few matches does not block other work."""

from __future__ import annotations

from typing import Any, Final

from coord.common.records import NamedTuple
from coord.core.base.limits import Limits

DEFAULT_LIST_ITEMS: Final = 100
STEP_ROWS: Final = 2_000


class Step(NamedTuple):
    """One step of a listing. `found` holds the keys of the matching rows, in order. The next step
    begins after the key `after`. `done` means that no rows are left after it."""

    found: tuple[Any, ...]
    after: Any
    done: bool


def page_limit(limits: Limits, limit: int) -> int:
    """Return the number of items in a page for a requested limit; 0 requests the default of 100."""
    return min(limit or DEFAULT_LIST_ITEMS, limits.max_list_items)
