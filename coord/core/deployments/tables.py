"""The tables of deployments."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import astuple, dataclass
from typing import Any, Final

from coord.core.base.limits import Limits
from coord.core.base.table import GivenRow, Row, Table
from coord.core.workflows.tables import FlowTables

_MOVE_BYTES: Final = 500


@dataclass(slots=True)
class Move:
    """The rest of a move: tasks and workflows from the serial `next` on. `root`: the only run that
    is moved; 0: all."""

    namespace: str
    source: str
    target: str
    root: int
    next: int


class DeploymentTables:
    """The versions, and the moves that later entries continue."""

    __slots__ = ("flows", "moves", "tasks", "versions")

    def __init__(self, flows: FlowTables) -> None:
        self.flows = flows
        self.tasks = flows.tasks
        self.versions = flows.tasks.scheduling.versions
        # By the revisions of their requests, which is the order in which they are carried out.
        self.moves: Table[int, Move] = Table("version_moves", _encode, _decode, place=710)

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [self.versions.known, self.moves]


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> DeploymentTables:
    """Return empty tables."""
    return DeploymentTables(parts["workflows"])


def tables_size(tables: DeploymentTables) -> int:
    """Return the bytes of all rows."""
    return tables.versions.size + len(tables.moves) * _MOVE_BYTES


def _encode(revision: int, move: Move) -> Row:
    return (revision, *astuple(move))


def _decode(row: GivenRow) -> tuple[int, Move]:
    return row[0], Move(*row[1:])
