"""The journal entry that says how long a worker took to restore a workspace and run its `setup`.

It is an aside, so replay ignores it. The duration is in its key, because a timeline is read without
outcomes. This is not public API."""

from __future__ import annotations

import re
from typing import Final

from coord.client.journal_types import JournalEntry, JournalState, JournalWrite, is_aside
from coord.common.journal_keys import ASIDE_KEY, HINT_MARK, OBSERVED_HINT

RESTORE_NAME: Final = "restore workspace"
_PREFIX: Final = f"{ASIDE_KEY}the workspace: restored in "
_KEY: Final = re.compile(_PREFIX + r"(\d{1,12}) ms \d+ \d+")


def restore_item(took_s: float, count: int, fencing_token: int) -> JournalWrite:
    """Return the item for a restore that has just ended. `count` is unique under the token."""
    key = f"{_PREFIX}{max(1, round(took_s * 1_000))} ms {count} {fencing_token}"
    return JournalWrite(JournalState.STEP, f"{key}{HINT_MARK}{OBSERVED_HINT}")


def restore_ms(entry: JournalEntry) -> int:
    """Return the duration of a restore, or 0 for any other entry."""
    found = _KEY.fullmatch(entry.key) if is_aside(entry) else None
    return int(found[1]) if found else 0
