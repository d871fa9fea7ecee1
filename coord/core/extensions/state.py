"""The tables of extended retention."""

from __future__ import annotations

from typing import Any

from coord.core.base.table import Table
from coord.core.children.state import ChildTables
from coord.core.topics.state import TopicTables
from coord.core.workflows.state.tables import FlowTables


class ExtensionTables(ChildTables):
    """The extensions, and the tasks, workflows and message IDs that have them."""

    __slots__ = ("topics",)

    def __init__(self, flows: FlowTables, topics: TopicTables) -> None:
        super().__init__(flows)
        self.topics = topics

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        extensions = self.tasks.extensions
        return [extensions.rows, extensions.pressure, extensions.evictions]
