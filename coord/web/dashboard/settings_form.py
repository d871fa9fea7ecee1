"""Forms that change the settings of a queue or limit."""

from __future__ import annotations

from coord.common.durations import parse_ms, period_text
from coord.web.dashboard.visit import BadInput, Visit


def duration_text(ms: int) -> str:
    """Return a duration exactly, as `duration_in` reads it. 0 is empty."""
    return period_text(ms) if ms else ""


def duration_in(visit: Visit, name: str, label: str) -> int:
    """Return the milliseconds in a field, or 0 if it is empty. Raises BadInput."""
    text = visit.text(name).strip()
    if not text:
        return 0
    if (ms := parse_ms(text)) is None:
        raise BadInput(f"{label}: enter a duration such as 500ms, 30s, 5m, 2h or 1d.")
    return ms
