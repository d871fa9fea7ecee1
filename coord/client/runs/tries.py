"""The asides in which `ctx.retrying` records the failed tries of a step. This is not public API."""

from __future__ import annotations

import json
import re
from typing import Final, NamedTuple

from coord.client.journal_types import JournalEntry, is_aside
from coord.common.journal_keys import ASIDE_KEY

_KEY: Final = re.compile(rf"{ASIDE_KEY}step (.+) after entry \d+: try (\d{{1,9}})", re.DOTALL)
_DIGEST: Final = re.compile(r":[0-9a-f]{16}(?=(#\d+)?$)")


class Try(NamedTuple):
    """`label` is the key of the entry that will end the step."""

    label: str
    number: int

    @property
    def step(self) -> str:
        return _DIGEST.sub("", self.label)


class FailedTry(NamedTuple):
    """`after_ms` is the backoff that follows it."""

    step: str
    number: int
    error: str
    after_ms: int


def try_in(entry: JournalEntry) -> Try | None:
    """Return which try an entry is about, if any. This needs no outcome."""
    found = _KEY.fullmatch(entry.key) if is_aside(entry) else None
    return None if found is None else Try(found[1], int(found[2]))


def failed_try(entry: JournalEntry) -> FailedTry | None:
    """Return the content of such an entry, or None for any other."""
    if (found := try_in(entry)) is None:
        return None
    try:
        content = json.loads(entry.outcome)
        return FailedTry(found.step, found.number, str(content["error"]), int(content["after_ms"]))
    except ValueError, LookupError, TypeError:
        return None
