"""The state of deployments: tables, the data derived from them, and its invariants."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import astuple
from typing import Any, Final

from coord.common.records import dataclass
from coord.core.base.context import Context
from coord.core.base.invariants import invariant
from coord.core.base.levels import VERSIONS_LEVEL
from coord.core.base.limits import Limits
from coord.core.base.table import GivenRow, Row, Table
from coord.core.mailboxes.settings import apply_declared_agent
from coord.core.schedules.changes import apply_declared
from coord.core.scheduling.declarations import (
    Declared,
)
from coord.core.scheduling.versions import Versions, version_in
from coord.core.state import State
from coord.core.tasks.releases import Releases
from coord.core.workflows.state.records import TERMINAL
from coord.core.workflows.state.tables import FlowTables

_ROW_BYTES: Final = 500  # of a move, a retirement or a workflow's release


@dataclass(slots=True)
class Move:
    """The rest of a move: tasks and workflows from the serial `next` on. `root`: the only run that
    is moved; 0: all."""

    namespace: str
    source: str
    target: str
    root: int
    next: int
    of_releases: bool = False
    types: tuple[str, ...] = ()  # those of the target, if the move parks


class DeploymentTables:
    """The versions, and the moves that later entries continue."""

    __slots__ = ("flows", "moves", "parts", "tasks", "versions")

    def __init__(self, parts: Mapping[str, Any]) -> None:
        self.parts = parts  # the tables of schedules and mailboxes may not exist yet
        flows: FlowTables = parts["workflows"]
        self.flows = flows
        self.tasks = flows.tasks
        self.versions = flows.tasks.scheduling.versions
        appliers = self.versions.declarations.appliers
        appliers[Declared.SCHEDULE] = lambda *given: apply_declared(parts["schedules"], *given)
        appliers[Declared.AGENT] = lambda *given: apply_declared_agent(parts["mailboxes"], *given)
        # By the revisions of their requests, which is the order in which they are carried out.
        self.moves: Table[int, Move] = Table("version_moves", _encode, _decode, place=710)

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [
            self.versions.known,
            self.versions.declarations.rows,
            self.moves,
            self.tasks.releases.retired,
            self.tasks.releases.workflows,
            self.tasks.spared,
        ]


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> DeploymentTables:
    """Return empty tables."""
    return DeploymentTables(parts)


def tables_size(tables: DeploymentTables) -> int:
    """Return the bytes of all rows."""
    releases = tables.tasks.releases
    rows = len(tables.moves) + len(releases.retired) + len(releases.workflows)
    rows += tables.tasks.spared.size
    return tables.versions.size + tables.versions.declarations.size + rows * _ROW_BYTES


def _encode(revision: int, move: Move) -> Row:
    return (revision, *astuple(move)[: None if move.types else -1 if move.of_releases else -2])


def _decode(row: GivenRow) -> tuple[int, Move]:
    move = Move(*row[1:])
    move.types = tuple(move.types)
    return row[0], move


def _count_uses(tables: DeploymentTables, versions: Versions, releases: Releases) -> None:
    sessions = tables.tasks.sessions.sessions
    for session_id, worker in tables.tasks.scheduling.workers.items():
        versions.count(sessions[session_id].namespace, worker.version, workers=1)
    for task in tables.tasks.tasks.values():
        if task.release:
            releases.count(task, 1)
        if task.needs is not None and not task.finished:
            versions.count(task.queue[0], version_in(task.needs), tasks=1)
    for lineage in tables.tasks.releases.workflows.values():
        releases.count_workflow(lineage, 1)
    for workflow in tables.flows.workflows.values():
        if workflow.version and workflow.state not in TERMINAL:
            versions.count(workflow.name[0], workflow.version, workflows=1)


def rebuild(ctx: Context, tables: DeploymentTables) -> None:
    versions = tables.versions
    versions.exist = len(versions.known) > 0
    versions.size = sum([one.size for one in versions.known.values()])
    versions.declarations.size = sum([one.size for one in versions.declarations.rows.values()])
    for namespace in dict.fromkeys([name[0] for name in versions.known]):
        versions.index_shares(namespace)
    _count_uses(tables, versions, tables.tasks.releases)


def check(state: State) -> None:
    tables: DeploymentTables = state.parts["deployments"]
    versions, counted = tables.versions, Versions()
    releases = Releases(tables.tasks.scheduling)
    _count_uses(tables, counted, releases)
    invariant(releases.needed == tables.tasks.releases.needed, "uses of releases", releases.needed)
    for serial in tables.tasks.releases.workflows:
        invariant(serial in tables.flows.workflows, "a workflow with a release exists", serial)
    for serial in tables.tasks.spared:
        exists = serial in tables.tasks.tasks or serial in tables.flows.workflows
        invariant(exists, "a spared run exists", serial)
    invariant(counted.uses == versions.uses, "uses of versions", (counted.uses, versions.uses))
    known = list(versions.known.values())
    invariant(versions.exist == bool(known), "versions are known to exist", versions.exist)
    invariant(not known or state.level >= VERSIONS_LEVEL, "versions need their level", known)
    invariant(versions.size == sum([one.size for one in known]), "size of versions", versions.size)
    routed = sorted([one.name for listed in versions.routed.values() for one in listed])
    invariant(routed == sorted([one.name for one in known if one.share]), "shares", routed)
    declarations = versions.declarations
    size = sum([one.size for one in declarations.rows.values()])
    invariant(size == declarations.size, "size of declarations", declarations.size)
    for key in declarations.rows:
        invariant(key[:2] in versions.known, "a declaration has a version", key)
