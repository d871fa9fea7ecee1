"""The tables that waits and signals use. They have none of their own: what a task waits for stands
in its row, and signals are entries of its journal."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from coord.core.base.limits import Limits
from coord.core.base.table import Table
from coord.core.journal.state import JournalTables


class WaitTables:
    """The journals, and through them the tasks."""

    __slots__ = ("journals",)

    def __init__(self, journals: JournalTables) -> None:
        self.journals = journals

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return []


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> WaitTables:
    """Return the tables for the journals that were made before."""
    return WaitTables(parts["journal"])
