"""Reads stored data: the note of a parked run, in a journal that was written below feature level
14. Such a note has only a `reason`, and the node does not interpret it."""

from __future__ import annotations

import re

from coord.common.causes import ReturnCause
from coord.common.released_messages import REPLAY_BEGINNINGS, REPLAY_PHRASES


def cause_in(reason: str) -> ReturnCause:
    """Return the cause that a note's reason stands for."""
    found = [cause for start, cause in REPLAY_BEGINNINGS.items() if reason.startswith(start)]
    found += [cause for phrase, cause in REPLAY_PHRASES.items() if phrase in reason]
    return found[0] if found else ReturnCause.CHANGED_CODE


def entry_with_other_data(reason: str) -> int:
    """Return the entry that a note's reason compares with the other data of a call, or 0."""
    found = re.search(r" has (?:other data|another value).*? than in entry (\d+)", reason)
    return int(found[1]) if found else 0
