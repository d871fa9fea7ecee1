"""What a journal says about the blocks of `ctx.lock`. `coord.core.run_locks` writes the entries."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Final

from coord.core.journal.state import Entry, EntryState
from coord.core.locks.blocks import number_in

_EXIT: Final = '{"unlock": '


def exit_detail(block: int) -> str:
    """Return the detail of the entry that ends a block."""
    return json.dumps({"unlock": block})


def block_begun_by(entry: Entry) -> int:
    """Return the number of the block that an entry requests, or 0."""
    return number_in(entry.signal) if entry.state == EntryState.STEP else 0


def first_open_block(entries: Sequence[Entry]) -> int:
    """Return the number of the first entry that begins a block which these do not end, or 0."""
    begun: dict[int, int] = {}
    for number, entry in enumerate(entries, 1):
        if block := block_begun_by(entry):
            begun[block] = number
        elif entry.detail.startswith(_EXIT):
            begun.pop(json.loads(entry.detail)["unlock"], None)
    return min(begun.values(), default=0)
