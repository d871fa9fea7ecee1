"""What to report about a task although its state, such as running or completed, looks fine."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Final

from coord.client.journal_types import JournalEntry, JournalState
from coord.client.types import TaskExplanation
from coord.common.findings import Move, unread_text

_REASONS: Final = frozenset({"AWAITS_LIMIT", "UNREAD_SIGNAL", "WORKSPACE_MOVED"})


def is_notable(why: TaskExplanation) -> bool:
    """Return whether to show an explanation to a person who has not asked for one."""
    return not _REASONS.isdisjoint(why.reasons)


def findings_in(entries: Sequence[JournalEntry]) -> str:
    """Return what `explain` said about this journal of a finished task, before that was purged."""
    unread = Counter(one.signal for one in entries if one.state is JournalState.SIGNAL)
    moves = {one.key: one for one in Move}
    said = [moves[one.stored_key].text(one.worker) for one in entries if one.stored_key in moves]
    return "; ".join(filter(None, [unread_text(unread), *said]))
