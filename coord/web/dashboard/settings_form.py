"""Forms that change the settings of a queue or limit."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping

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


def fingerprint(settings: Mapping[str, object]) -> str:
    """Return what a form submits as `seen`, to identify the settings that it showed."""
    return hashlib.sha256(repr(settings).encode()).hexdigest()[:16]


def require_seen(visit: Visit, settings: Mapping[str, object]) -> None:
    """Raise BadInput if the form showed other settings than these."""
    if visit.text("seen") != fingerprint(settings):
        raise BadInput("The settings were changed after you opened this form. Reload and retry.")
