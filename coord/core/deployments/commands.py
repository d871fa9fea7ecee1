"""The deployment domain and its commands, by which operators route and move runs between the
versions of `coord.core.scheduling.versions`."""

from __future__ import annotations

from typing import Final

from coord.common.records import dataclass
from coord.core.base.access import Access, Need, Span, Thing, Verb
from coord.core.base.bounds import check_range, invalid, validate_name
from coord.core.base.context import Context
from coord.core.base.levels import PARKING_MOVE_LEVEL, PINS_LEVEL
from coord.core.base.names import end_of
from coord.core.base.refusal import Reason, Rejected, limit_exceeded, refuse
from coord.core.base.request import Done
from coord.core.base.sentences import Values
from coord.core.deployments.moving import (
    continue_moves,
    gang_of,
    has_moves,
    is_parked,
    move_small_family,
    releases_of,
)
from coord.core.deployments.promotion import follow_shares
from coord.core.deployments.state import (
    DeploymentTables,
    Move,
    check,
    make_tables,
    rebuild,
    tables_size,
)
from coord.core.domain import Chore, CommandSpec, Domain, Trim
from coord.core.scheduling.versions import Version, version_in
from coord.core.state import State
from coord.core.tasks.commands.shared import span_of_task
from coord.core.tasks.errors import task_not_found
from coord.core.tasks.lifecycle.readmitting import check_retry
from coord.core.tasks.releases import is_release
from coord.core.workflows.operations.common import span_of_workflow, workflow_here
from coord.core.workflows.state.tables import version_of

WHOLE: Final = 100  # percent
_MAX_MOVES: Final = 1_000
_MAX_RETIRED: Final = 1_000  # of one namespace
_MOVE_US: Final = 5_000  # the first part of a move
_DECLARATION_US: Final = 100
_MANAGES_QUEUES: Final = (Need(Verb.MANAGE, Thing.QUEUE),)


@dataclass(slots=True)
class SetDeployment:
    """Give a version a percentage of its application's new runs. None removes all shares of the
    application."""

    version: str
    share: int | None


def _version(command: SetDeployment) -> str:
    return command.version


def _validate_set(command: SetDeployment, level: int) -> Rejected | None:
    share = command.share or 0
    return validate_name("version", command.version) or check_range("share", share, 0, WHOLE)


def _set_deployment(
    ctx: Context, tables: DeploymentTables, command: SetDeployment
) -> Rejected | Done:
    """Give a version its share. One other version of its application takes the rest: the one with
    the largest share, or else the one with workers that was set or deployed last."""
    versions, share = tables.versions, command.share
    version = versions.known.get(ctx.name(command.version))
    if version is None:
        return _version_not_found(command.version)
    others = [
        one
        for one in versions.of_namespace(ctx.namespace)
        if one is not version and one.overlaps(version)
    ]

    def rank(one: Version) -> tuple[int, bool, int, int]:
        has_workers = versions.use_of(*one.name).workers > 0
        return (one.share, has_workers, one.set_revision, one.create_revision)

    shares = {} if share is None else {version.name: share}
    if share is not None and share < WHOLE:
        if not others:
            return _no_other_version(command.version)
        shares[max(others, key=rank).name] = WHOLE - share
    revision = ctx.next_revision()
    for one in (version, *others):
        versions.known.edit(one.name)
        one.share, one.started = shares.get(one.name, 0), 0
        if one.share:
            one.set_revision = revision
    versions.index_shares(ctx.namespace)
    follow_shares(ctx, tables, version)
    return Done(revision)


def _set_cost(state: State, namespace: str, command: SetDeployment) -> int:
    """Any version of the application may become current."""
    versions = state.task_tables.scheduling.versions
    counts = [versions.declarations.count(one.name) for one in versions.of_namespace(namespace)]
    return max(counts, default=0) * _DECLARATION_US


SET: Final = CommandSpec(
    SetDeployment,
    _set_deployment,
    access=Access("coord.v1.Deployments/Set", _MANAGES_QUEUES, _version),
    validate=_validate_set,
    cost=_set_cost,
)


@dataclass(slots=True)
class MoveRuns:
    """Pin what is pinned to `source` to `target`, or to none if that is empty. A workflow or a task
    limits the move to itself and its descendants. For `park`, see coord.v1.MoveRunsRequest."""

    source: str
    target: str
    workflow_id: str = ""
    task_id: str = ""
    park: bool = False


def _without_park(command: MoveRuns) -> None:
    command.park = False


def _source(command: MoveRuns) -> str:
    return (command.workflow_id or command.task_id) if command.park else command.source


def _retried_task(state: State, namespace: str, command: MoveRuns) -> list[Span]:
    is_named = command.park and command.task_id
    return [span_of_task(state, namespace, command.task_id)] if is_named else []


def _resumed_workflow(state: State, namespace: str, command: MoveRuns) -> list[Span]:
    is_named = command.park and command.workflow_id
    return [span_of_workflow(state, namespace, command.workflow_id)] if is_named else []


# A move that parks cannot be undone, so it also needs the right to the retry that follows.
_MOVES: Final = (
    *_MANAGES_QUEUES,
    Need(Verb.SUBMIT, Thing.QUEUE, _retried_task),
    Need(Verb.MANAGE, Thing.WORKFLOW, _resumed_workflow),
)


def _validate_move(command: MoveRuns, level: int) -> Rejected | None:
    if command.workflow_id and command.task_id:
        return invalid("task_id", "specify a workflow or a task, not both")
    if command.source and command.source == command.target:
        return invalid("target", "the source and the target are the same version")
    if command.park and (command.source or not (command.workflow_id or command.task_id)):
        return invalid("park", "park requires a workflow or a task, and no source")
    return (
        validate_name("source", command.source, empty_allowed=command.park)
        or validate_name("target", command.target, empty_allowed=not command.park)
        or validate_name("workflow_id", command.workflow_id, empty_allowed=True)
        or validate_name("task_id", command.task_id, empty_allowed=True)
    )


def _move_cost(state: State, namespace: str, command: MoveRuns) -> int:
    return _MOVE_US


def _move_runs(ctx: Context, tables: DeploymentTables, command: MoveRuns) -> Rejected | Done:
    """Start a move. The revision in the reply names it until it has finished."""
    move = (_plan_parking if command.park else _plan)(ctx, tables, command)
    if isinstance(move, Rejected):
        return move
    if len(tables.moves) >= _MAX_MOVES:
        return limit_exceeded("unfinished_moves_between_versions", _MAX_MOVES)
    revision = ctx.next_revision()
    if not (command.park and move_small_family(ctx, tables, move)):
        tables.moves.insert(revision, move)
        ctx.expiries_left -= continue_moves(ctx, tables, ctx.expiries_left // 2)
    return Done(revision)


def _plan(ctx: Context, tables: DeploymentTables, command: MoveRuns) -> Rejected | Move:
    versions, source, target = tables.versions, command.source, command.target
    has_work = source in versions.uses.get(ctx.namespace, ())
    is_version = has_work or ctx.name(source) in versions.known
    of_releases = ctx.level >= PINS_LEVEL and not is_version and is_release(source)
    if of_releases:
        if refused := _check_releases(ctx, tables, command):
            return refused
    elif target and ctx.name(target) not in versions.known:
        return _version_not_found(target)
    root = _root(ctx, tables, command, of_releases)
    if isinstance(root, Rejected):
        return root
    if not (root or is_version or of_releases):
        return _version_not_found(source)
    return Move(ctx.namespace, source, target, root, root, of_releases)


def _plan_parking(ctx: Context, tables: DeploymentTables, command: MoveRuns) -> Rejected | Move:
    """Such a move has no way back, so refuse it if the retry that follows would be refused."""
    releases, target = tables.tasks.releases, command.target
    types = releases.types_of(releases.worker_of(ctx.namespace, target))
    if not types or ctx.name(target) in releases.retired:
        return refuse(Reason.VERSION_NOT_FOUND, ("of", _RELEASE), ("version", target))
    if command.workflow_id:
        workflow = workflow_here(ctx, tables.flows, command.workflow_id)
        if isinstance(workflow, Rejected):
            return workflow
        root = workflow.serial
    else:
        task = tables.tasks.task_here(ctx, command.task_id)
        if task is None:
            return task_not_found(command.task_id)
        if not is_parked(task) and (refused := check_retry(tables.tasks, task, ctx.level)):
            return refused
        root = task.serial
    return Move(ctx.namespace, "", target, root, root, of_releases=True, types=types)


def _check_releases(ctx: Context, tables: DeploymentTables, command: MoveRuns) -> Rejected | None:
    releases = tables.tasks.releases
    needed = releases.needed.get(ctx.namespace, ())
    for name in filter(None, (command.source, command.target)):
        is_retired = name == command.target and ctx.name(name) in releases.retired
        if is_retired or not (name in needed or releases.worker_of(ctx.namespace, name)):
            return refuse(Reason.VERSION_NOT_FOUND, ("of", _RELEASE), ("version", name))
    return None


def _root(
    ctx: Context, tables: DeploymentTables, command: MoveRuns, of_releases: bool
) -> Rejected | int:
    """Return the serial of the only run that is to move; 0 if all are."""
    if command.workflow_id:
        workflow = workflow_here(ctx, tables.flows, command.workflow_id)
        if isinstance(workflow, Rejected):
            return workflow
        serial, actual = workflow.serial, version_of(tables.flows, workflow)
    elif command.task_id:
        task = tables.tasks.task_here(ctx, command.task_id)
        if task is None:
            return task_not_found(command.task_id)
        serial, actual = gang_of(task) or task.serial, version_in(task.needs)
    else:
        return 0
    if of_releases:
        release, target = releases_of(tables, ctx.namespace, serial)
        actual = target if target == command.source else release
    if actual != command.source:
        return _other_version_of_run(command.workflow_id or command.task_id, actual, command.source)
    return serial


MOVE: Final = CommandSpec(
    MoveRuns,
    _move_runs,
    access=Access("coord.v1.Deployments/Move", _MOVES, _source),
    validate=_validate_move,
    cost=_move_cost,
    trims=(Trim(PARKING_MOVE_LEVEL, _without_park),),
)


@dataclass(slots=True)
class RetireRelease:
    """Keep workers from starting a release (`coord.core.tasks.releases`), or allow it again."""

    release: str
    undo: bool = False


def _release(command: RetireRelease) -> str:
    return command.release


def _validate_retire(command: RetireRelease, level: int) -> Rejected | None:
    if is_release(command.release):
        return None
    return invalid("release", "release must be 16 hex digits, as `coord deployment list` shows")


def _retire(ctx: Context, tables: DeploymentTables, command: RetireRelease) -> Rejected | Done:
    retired, name = tables.tasks.releases.retired, ctx.name(command.release)
    if command.undo == (name not in retired):
        return Done(ctx.revision)
    if command.undo:
        retired.remove(name)
        return Done(ctx.next_revision())
    own = list(retired.keys_between((ctx.namespace, ""), end_of(ctx.namespace)))
    if len(own) >= _MAX_RETIRED:
        needed = tables.tasks.releases.needed.get(ctx.namespace, ())
        unused = [(retired[one], one) for one in own if one[1] not in needed]
        if not unused:
            return limit_exceeded("retired_releases_with_runs_in_one_namespace", _MAX_RETIRED)
        retired.remove(min(unused)[1])
    retired.insert(name, ctx.next_revision())
    return Done(ctx.revision)


RETIRE: Final = CommandSpec(
    RetireRelease,
    _retire,
    access=Access("coord.v1.Deployments/Retire", _MANAGES_QUEUES, _release),
    validate=_validate_retire,
)


# ---- refusals and their messages

_RELEASE: Final = "release"
_OTHER_VERSION: Final = "other_version"
_VERSION_OF_RUN: Final = "version_of_run"


def _version_not_found(version: str) -> Rejected:
    """Return the refusal of a version that no worker or submitter has declared."""
    return refuse(Reason.VERSION_NOT_FOUND, ("version", version))


def _not_found(values: Values) -> str:
    return (
        f"unknown version {values['version']!r}: start a worker with that version first; `coord "
        "deployment list` shows the known versions, and the full names of releases"
    )


def _no_release(values: Values) -> str:
    return f"release {values['version']!r} is unknown or retired: see `coord deployment list`"


def _no_other_version(version: str) -> Rejected:
    """Return the refusal of a share whose remainder no version could take."""
    return refuse(
        Reason.INVALID_ARGUMENT, ("field", "share"), ("of", _OTHER_VERSION), ("version", version)
    )


def _no_other(values: Values) -> str:
    return (
        f"no other version handles the tasks of version {values['version']!r}, so the remaining "
        "runs would be stuck: start workers with the other version first"
    )


def _other_version_of_run(run: str, actual: str, source: str) -> Rejected:
    """Return the refusal to move a run off a version to which it is not pinned."""
    named = (("field", "source"), ("of", _VERSION_OF_RUN), ("run", run), ("version", source))
    return refuse(Reason.INVALID_ARGUMENT, ("actual", actual), *named)


def _other_of_run(values: Values) -> str:
    actual = f"version {values['actual']!r}" if values["actual"] else "no version"
    return f"{values['run']!r} is pinned to {actual}, not to {values['version']!r}"


DEPLOYMENTS: Final = Domain(
    "deployments",
    tables=make_tables,
    commands=(SET, MOVE, RETIRE),
    rebuild=rebuild,
    check=check,
    size=tables_size,
    sentences={
        Reason.VERSION_NOT_FOUND: _not_found,
        (Reason.VERSION_NOT_FOUND, _RELEASE): _no_release,
        (Reason.INVALID_ARGUMENT, _OTHER_VERSION): _no_other,
        (Reason.INVALID_ARGUMENT, _VERSION_OF_RUN): _other_of_run,
    },
    chore=Chore(7, has_moves, continue_moves),
)
