"""Forms that change the settings of a queue or limit."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping
from decimal import Decimal
from typing import Final

from coord.web.dashboard.visit import BadInput, Visit

_UNITS: Final = {"d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1_000, "ms": 1}
_DURATION: Final = re.compile(r"(\d{1,12}(?:\.\d{1,3})?) *(d|h|m|s|ms)", re.ASCII)


def duration_text(ms: int) -> str:
    """Return a duration exactly, as `duration_in` reads it. 0 is empty."""
    unit = next(unit for unit, size in _UNITS.items() if ms % size == 0)
    return f"{ms // _UNITS[unit]}{unit}" if ms else ""


def duration_in(visit: Visit, name: str, label: str) -> int:
    """Return the milliseconds in a field, or 0 if it is empty. Raises BadInput."""
    text = visit.text(name).strip()
    if not text:
        return 0
    found = _DURATION.fullmatch(text)
    ms = 0 if found is None else int(Decimal(found[1]) * _UNITS[found[2]])
    if not 0 < ms < 2**63:
        raise BadInput(f"{label}: enter a duration such as 500ms, 30s, 5m, 2h or 1d.")
    return ms


def fingerprint(settings: Mapping[str, object]) -> str:
    """Return what a form submits as `seen`, to identify the settings that it showed."""
    return hashlib.sha256(repr(settings).encode()).hexdigest()[:16]


def require_seen(visit: Visit, settings: Mapping[str, object]) -> None:
    """Raise BadInput if the form showed other settings than these."""
    if visit.text("seen") != fingerprint(settings):
        raise BadInput("The settings were changed after you opened this form. Reload and retry.")
