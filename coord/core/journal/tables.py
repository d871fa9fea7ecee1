"""The tables of journals."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from coord.core.base.limits import Limits
from coord.core.base.sharded import ShardedDict
from coord.core.base.table import Table
from coord.core.journal.records import Entry, EntryId, Journal, decode_entry, encode_entry
from coord.core.tasks.tables import TaskTables


class JournalTables:
    """The entries of all journals, sorted by task and number."""

    __slots__ = ("entries", "journals", "tasks")

    def __init__(self, tasks: TaskTables) -> None:
        self.tasks = tasks
        self.entries: Table[EntryId, Entry] = Table(
            "journal", encode_entry, decode_entry, place=300
        )
        # ---- derived
        self.journals: ShardedDict[int, Journal] = ShardedDict()  # by the serials of tasks

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [self.entries]


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> JournalTables:
    """Return empty journals. They use the tables of tasks, because journals belong to these."""
    return JournalTables(parts["tasks"])
