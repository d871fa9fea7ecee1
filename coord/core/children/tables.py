"""The tables that parents and children use. The rows are those of `coord.core.tasks.family`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from coord.core.base.limits import Limits
from coord.core.base.table import Table
from coord.core.tasks.family import Family
from coord.core.tasks.tables import TaskTables
from coord.core.workflows.tables import FlowTables

_ROW_BYTES: Final = 300


class ChildTables:
    """The links, and the tasks and workflows that they connect."""

    __slots__ = ("family", "flows", "tasks")

    def __init__(self, flows: FlowTables) -> None:
        self.flows = flows
        self.tasks: TaskTables = flows.tasks
        self.family: Family = flows.tasks.family

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [self.family.links, self.family.jobs]


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> ChildTables:
    """Return the tables for the tasks and workflows that were made before."""
    return ChildTables(parts["workflows"])


def tables_size(tables: ChildTables) -> int:
    """Return the bytes of the links and jobs."""
    return (len(tables.family.links) + len(tables.family.jobs)) * _ROW_BYTES
