"""The options and results of waits."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple, TypedDict

from agentnode.base.durations import Duration, to_ms
from agentnode.base.ports import JournalEntry, JournalState
from agentnode.errors import WaitTimeoutError, check_retry_ms
from agentnode.replay.journal.outcomes import signal_value


class Event(NamedTuple):
    """The name and value of the signal that ended a wait."""

    name: str
    value: Any


JSON_TEXT: Final = object()
"""As `returns`, requires JSON like `Any`, but gives its bytes, whose numbers are not rounded."""


class SleepOptions(TypedDict, total=False):
    """The options of `ctx.sleep`."""

    key: str | None
    keep_concurrency: bool


class WaitOptions(SleepOptions, total=False):
    """The options of `ctx.wait` and `ctx.wait_any`."""

    timeout_ms: Duration | None


def duration_of(signals: Sequence[str], options: WaitOptions) -> int | None:
    """Return how long a wait may last, or None for no limit. A negative duration counts as 0."""
    duration_ms = to_ms(options.get("timeout_ms"))
    if duration_ms is None:
        if not signals:
            raise ValueError("a wait needs a signal name or a timeout")
        return None
    if type(duration_ms) in (int, float) and duration_ms <= 0:
        return 0
    return check_retry_ms("timeout_ms" if signals else "duration_ms", duration_ms)


def event_of(entry: JournalEntry, returns: Any) -> Event:
    """Return the signal that has ended a wait, with its value as the requested type. Raises
    WaitTimeoutError if none came in time."""
    if entry.state is JournalState.TIMED_OUT:
        raise WaitTimeoutError(f"wait {entry.key!r} timed out before a signal arrived")
    if returns is JSON_TEXT:
        signal_value(entry, Any)
        return Event(entry.signal, entry.outcome)
    return Event(entry.signal, signal_value(entry, returns))
