"""The backups domain and its commands. They take no revision, so a backup of an idle cluster has
the cluster's current revision."""

from __future__ import annotations

from typing import Final

from coord.common.records import dataclass
from coord.core.backups.state import (
    Backups,
    Branches,
    Policy,
    backups_in,
    backups_of,
    make_tables,
    put_backups,
)
from coord.core.base.access import Access, Need, Thing, Verb
from coord.core.base.bounds import check_range, validate_name
from coord.core.base.context import Context
from coord.core.base.invariants import invariant
from coord.core.base.levels import BACKUP_BRANCHES_LEVEL, BACKUP_POLICY_LEVEL, BACKUPS_LEVEL
from coord.core.base.refusal import Rejected
from coord.core.base.request import Done
from coord.core.base.table import Table
from coord.core.domain import CommandSpec, Domain
from coord.core.state import State

TAKES_BACKUPS: Final = (Need(Verb.READ, Thing.BACKUP),)
MAX_BRANCHES: Final = 100  # the header of every scheduled file lists them
_MAX_UNIX_MS: Final = 1 << 53


@dataclass(slots=True)
class RecordBackup:
    """Record that a backup of this revision was stored."""

    revision: int
    created_unix_ms: int
    node_id: str


def _revision(command: RecordBackup) -> str:
    return f"revision {command.revision}"


def _always(command: RecordBackup) -> bool:
    return True


def _validate_record(command: RecordBackup, level: int) -> Rejected | None:
    return validate_name("node_id", command.node_id) or check_range(
        "created_unix_ms", command.created_unix_ms, 1, _MAX_UNIX_MS
    )


def _record(ctx: Context, table: Table[int, Backups], command: RecordBackup) -> Done | Rejected:
    refused = check_range("revision", command.revision, 0, ctx.revision)
    if refused is not None:
        return refused
    last = backups_in(table)
    created_unix_ms = min(command.created_unix_ms, ctx.wall_ms)
    # A wrong clock has dated the last one, which must not hide those of an idle cluster.
    is_ahead = ctx.level >= BACKUP_BRANCHES_LEVEL and last.created_unix_ms > ctx.wall_ms
    last_ms = 0 if is_ahead else last.created_unix_ms
    if (command.revision, created_unix_ms) > (last.revision, last_ms):
        newest = last._replace(
            revision=command.revision, created_unix_ms=created_unix_ms, node_id=command.node_id
        )
        put_backups(table, newest)
    return Done(ctx.revision)


RECORD_BACKUP: Final = CommandSpec(
    RecordBackup,
    _record,
    access=Access("coord.v1.Backups/RecordBackup", TAKES_BACKUPS, _revision, _always),
    validate=_validate_record,
)


@dataclass(slots=True)
class AdvanceBackupSchedule:
    """Start a series if there is none, and record its last completed slot. A command for another
    series changes nothing. Only a leader submits it."""

    series: str
    slot_unix_ms: int


def _never(command: object) -> bool:
    return False


def _validate_advance(command: AdvanceBackupSchedule, level: int) -> Rejected | None:
    return validate_name("series", command.series) or check_range(
        "slot_unix_ms", command.slot_unix_ms, 0, _MAX_UNIX_MS
    )


def _advance(ctx: Context, table: Table[int, Backups], command: AdvanceBackupSchedule) -> Done:
    last = backups_in(table)
    if not last.series or last.series == command.series:
        put_backups(table, last._replace(series=command.series, slot_unix_ms=command.slot_unix_ms))
    return Done(ctx.revision)


ADVANCE_BACKUP_SCHEDULE: Final = CommandSpec(
    AdvanceBackupSchedule,
    _advance,
    access=Access("backup schedule", (Need(Verb.MANAGE, Thing.BACKUP),), audited=_never),
    validate=_validate_advance,
)


@dataclass(slots=True)
class SwitchBackupBranch:
    """End the current branch at the index `previous_end`, and begin `branch` unless it is empty.
    Only the leader of `term` submits it, and the first branch of a term stays. `floor` comes
    with a new branch: see `Branches`."""

    branch: str
    term: int
    previous_end: int
    floor: int


def _validate_switch(command: SwitchBackupBranch, level: int) -> Rejected | None:
    return validate_name("branch", command.branch, empty_allowed=True)


def _switch(ctx: Context, table: Table[int, Backups], command: SwitchBackupBranch) -> Done:
    last = backups_in(table)
    current, term, floor, ended = last.branches
    if command.term > term or (command.term == term and not current):
        if current or not ended:  # the first to end is "", that of the files from before the level
            ended = (*ended, (current, command.previous_end))
        if command.branch:  # only then has the leader listed the destination
            floor, ended = command.floor, ended[-MAX_BRANCHES:]
        branches = Branches(command.branch, command.term, floor, ended)
        put_backups(table, last._replace(branches=branches))
    return Done(ctx.revision)


SWITCH_BACKUP_BRANCH: Final = CommandSpec(
    SwitchBackupBranch,
    _switch,
    access=Access("backup branch", (Need(Verb.MANAGE, Thing.BACKUP),), audited=_never),
    validate=_validate_switch,
)


@dataclass(slots=True)
class UpdateBackupPolicy:
    """Set the fields of the `Policy` that are neither None nor empty. Only a leader submits it."""

    is_scheduled: bool | None
    is_encrypted: bool | None
    last_file: str
    destination: str
    sites: dict[str, str]
    moved_at: int


def _accept(command: object, level: int) -> Rejected | None:
    return None


def _update_policy(ctx: Context, table: Table[int, Backups], command: UpdateBackupPolicy) -> Done:
    last = backups_in(table)
    old = last.policy
    policy = Policy(
        old.is_scheduled if command.is_scheduled is None else command.is_scheduled,
        old.is_encrypted if command.is_encrypted is None else command.is_encrypted,
        command.last_file or old.last_file,
        command.destination or old.destination,
        tuple(sorted(command.sites.items())) or old.sites,
        command.moved_at or old.moved_at,
    )
    put_backups(table, last._replace(policy=policy))
    return Done(ctx.revision)


UPDATE_BACKUP_POLICY: Final = CommandSpec(
    UpdateBackupPolicy,
    _update_policy,
    access=Access("backup policy", (Need(Verb.MANAGE, Thing.BACKUP),), audited=_never),
    validate=_accept,
)


@dataclass(slots=True)
class ConfirmMove:
    """Declare that the cluster has moved, and is not a copy."""


def _confirm_move(ctx: Context, table: Table[int, Backups], command: ConfirmMove) -> Done:
    last = backups_in(table)
    if last.policy.moved_at:
        put_backups(table, last._replace(policy=last.policy._replace(moved_at=0)))
    return Done(ctx.revision)


CONFIRM_MOVE: Final = CommandSpec(
    ConfirmMove,
    _confirm_move,
    access=Access("coord.v1.Backups/ConfirmMove", (Need(Verb.MANAGE, Thing.BACKUP),)),
    validate=_accept,
)


def _check(state: State) -> None:
    backups = backups_of(state)
    invariant(state.level >= BACKUPS_LEVEL or backups == Backups(), "backups need their level")
    invariant(backups.revision <= state.revision, "a backup is not from the future")
    has_level = state.level >= BACKUP_BRANCHES_LEVEL
    invariant(has_level or backups.branches == Branches(), "branches need their level")
    invariant(len(backups.branches.ended) <= MAX_BRANCHES + 1, "the branches are bounded")
    has_level = state.level >= BACKUP_POLICY_LEVEL
    invariant(has_level or backups.policy == Policy(), "a backup policy needs its level")


def _size(table: Table[int, Backups]) -> int:
    return 0


BACKUPS: Final = Domain(
    "backups",
    tables=make_tables,
    commands=(
        RECORD_BACKUP,
        ADVANCE_BACKUP_SCHEDULE,
        SWITCH_BACKUP_BRANCH,
        UPDATE_BACKUP_POLICY,
        CONFIRM_MOVE,
    ),
    check=_check,
    size=_size,
)
