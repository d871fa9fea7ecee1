"""Lets the owner of a client refuse the calls that act again when they are repeated."""

from __future__ import annotations

import copy
from collections.abc import Callable
from typing import Self


class ReportsUnkeyed:
    """A part of a client whose calls report if they have no ID by which to detect a repeat."""

    _on_unkeyed: Callable[[str], object] | None = None  # gets the call's name, and may raise

    def _reporting_to(self, on_unkeyed: Callable[[str], object]) -> Self:
        """Return a view that shares everything else with this object."""
        view = copy.copy(self)
        view._on_unkeyed = on_unkeyed
        return view
