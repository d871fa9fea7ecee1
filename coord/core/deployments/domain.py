"""Deployments: what operators do with the versions of `coord.core.scheduling.versions`."""

from __future__ import annotations

from dataclasses import astuple
from typing import Final

from coord.core.base.access import Access, Need, Thing, Verb
from coord.core.base.bounds import check_range, invalid, validate_name
from coord.core.base.context import Context
from coord.core.base.digests import mix_plain
from coord.core.base.invariants import invariant
from coord.core.base.refusal import Rejected
from coord.core.deployments.commands import MoveRuns, SetDeployment
from coord.core.deployments.moving import go_on, has_moves, move_runs
from coord.core.deployments.refusals import SENTENCES
from coord.core.deployments.shares import WHOLE, set_deployment
from coord.core.deployments.tables import DeploymentTables, make_tables, tables_size
from coord.core.domain import Chore, domain_of_tables
from coord.core.scheduling.versions import VERSIONS_LEVEL, Versions, version_in
from coord.core.state import State
from coord.core.workflows.states import TERMINAL

_MANAGES_QUEUES: Final = (Need(Verb.MANAGE, Thing.QUEUE),)
_PATH: Final = "coord.v1.Deployments/"
_MOVE_US: Final = 5_000  # the first part of a move


def _check_set(command: SetDeployment, level: int) -> Rejected | None:
    share = command.share or 0
    return validate_name("version", command.version) or check_range("share", share, 0, WHOLE)


def _check_move(command: MoveRuns, level: int) -> Rejected | None:
    if command.workflow_id and command.task_id:
        return invalid("task_id", "specify a workflow or a task, not both")
    if command.source and command.source == command.target:
        return invalid("target", "the source and the target are the same version")
    return (
        validate_name("source", command.source)
        or validate_name("target", command.target, empty_allowed=True)
        or validate_name("workflow_id", command.workflow_id, empty_allowed=True)
        or validate_name("task_id", command.task_id, empty_allowed=True)
    )


def _digest(crc: int, command: SetDeployment | MoveRuns) -> int:
    return mix_plain(crc, astuple(command))


def _count_uses(tables: DeploymentTables, versions: Versions) -> None:
    sessions = tables.tasks.sessions.sessions
    for session_id, worker in tables.tasks.scheduling.workers.items():
        versions.count(sessions[session_id].namespace, worker.version, workers=1)
    for task in tables.tasks.tasks.values():
        if task.needs is not None and not task.finished:
            versions.count(task.queue[0], version_in(task.needs), tasks=1)
    for workflow in tables.flows.workflows.values():
        if workflow.version and workflow.state not in TERMINAL:
            versions.count(workflow.name[0], workflow.version, workflows=1)


def _rebuild(ctx: Context, tables: DeploymentTables) -> None:
    versions = tables.versions
    versions.exist = len(versions.known) > 0
    versions.size = sum([one.size for one in versions.known.values()])
    for namespace in dict.fromkeys([name[0] for name in versions.known]):
        versions.index_shares(namespace)
    _count_uses(tables, versions)


def _check(state: State) -> None:
    tables: DeploymentTables = state.parts["deployments"]
    versions, counted = tables.versions, Versions()
    _count_uses(tables, counted)
    invariant(counted.uses == versions.uses, "uses of versions", (counted.uses, versions.uses))
    known = list(versions.known.values())
    invariant(versions.exist == bool(known), "versions are known to exist", versions.exist)
    invariant(not known or state.level >= VERSIONS_LEVEL, "versions came with level 8", known)
    invariant(versions.size == sum([one.size for one in known]), "size of versions", versions.size)
    routed = sorted([one.name for listed in versions.routed.values() for one in listed])
    invariant(routed == sorted([one.name for one in known if one.share]), "shares", routed)


DEPLOYMENTS: Final = domain_of_tables(
    "deployments",
    tables=make_tables,
    handlers={SetDeployment: set_deployment, MoveRuns: move_runs},
    access={
        SetDeployment: Access(f"{_PATH}Set", _MANAGES_QUEUES, lambda command: command.version),
        MoveRuns: Access(f"{_PATH}Move", _MANAGES_QUEUES, lambda command: command.source),
    },
    bounds={SetDeployment: _check_set, MoveRuns: _check_move},
    digests={SetDeployment: _digest, MoveRuns: _digest},
    costs={MoveRuns: lambda state, namespace, command: _MOVE_US},
    rebuild=_rebuild,
    check=_check,
    size=tables_size,
    sentences=SENTENCES,
    chore=Chore(7, has_moves, go_on),
)
