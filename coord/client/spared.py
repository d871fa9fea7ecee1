"""Whether the caller is a part of a spared run: see `coord.core.tasks.sparing`."""

from __future__ import annotations

from contextvars import ContextVar

in_spared_run: ContextVar[bool] = ContextVar("in_spared_run", default=False)
