"""Reads that need not be the newest: the options that ask for them, and the age of the answer."""

from __future__ import annotations

import sys
from typing import Annotated, Any

import typer

from coord.common.terminal.options import whole
lazy from coord.client import Stale

HoweverOld = Annotated[
    bool,
    typer.Option(
        "--stale",
        help="Allow a stale read of any age from the first endpoint that responds, even without a "
        "leader.",
    ),
]
AtMost = Annotated[
    int | None,
    whole(
        "--max-stale-ms",
        high=86_400_000,
        help="Like --stale, but with this maximum age.",
        show_default=False,
    ),
]


def staleness(stale: bool, max_stale_ms: int | None) -> Stale | None:
    """Return what the options ask for; None: the newest state."""
    return Stale(max_stale_ms) if stale or max_stale_ms is not None else None


def age_json(stale: Stale | None) -> dict[str, Any]:
    """Return what JSON says about the age of the answer."""
    if stale is None:
        return {}
    return {"stale": {"age_ms": stale.age_ms, "applied_index": stale.applied_index}}


def show_age(stale: Stale | None) -> None:
    """Print on standard error how old the answer can be."""
    if stale is not None:
        age = "unknown" if stale.age_ms is None else f"up to {stale.age_ms} ms"
        sys.stderr.write(f"age: {age} (applied index {stale.applied_index})\n")
