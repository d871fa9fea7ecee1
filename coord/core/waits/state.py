"""The tables that waits, signals and approvals use."""

from __future__ import annotations

from typing import Any

from coord.core.base.table import Table
from coord.core.journal.state import JournalTables


class WaitTables:
    """The journals, and through them the tasks. The domain has no rows of its own: a wait is a part
    of its task's row, and signals are journal entries."""

    __slots__ = ("journals",)

    def __init__(self, journals: JournalTables) -> None:
        self.journals = journals

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return []
