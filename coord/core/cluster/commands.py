"""The cluster domain and its commands, which set the feature level and the quotas, and lift the
hold."""

from __future__ import annotations

from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access, Need, Thing, Verb
from coord.core.base.bounds import check_range, out_of_range
from coord.core.base.context import Context
from coord.core.base.invariants import invariant
from coord.core.base.levels import COMPACT_TASKS_LEVEL, SPARING_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.base.replies import ReplyKind
from coord.core.base.request import Done, EventKind
from coord.core.base.table import Table
from coord.core.cluster import hold, legacy
from coord.core.cluster.state import (
    SPARED_THROUGH,
    disk_quota_bytes,
    level_1_since,
    make_tables,
    note_level_1,
    put_setting,
    quota_bytes,
    set_disk_quota_bytes,
    set_quota_bytes,
    tables_size,
)
from coord.core.domain import CommandSpec, Domain
from coord.core.state import State

_MAX_LEVEL: Final = 1_000
_MAX_QUOTA: Final = 1 << 53
_MANAGES: Final = (Need(Verb.MANAGE, Thing.CLUSTER),)


@dataclass(slots=True)
class RaiseLevel:
    """Switch to the rules of feature level `level`, from this command on
    (`coord.core.base.levels`)."""

    level: int


class LevelRaised(NamedTuple):
    """The reply to `RaiseLevel`. `level` is the level now in force."""

    level: int


def _level(command: RaiseLevel) -> str:
    return str(command.level)


def _validate_level(command: RaiseLevel, level: int) -> Rejected | None:
    return check_range("level", command.level, 1, _MAX_LEVEL)


def raise_level(ctx: Context, tables: Table[str, int], command: RaiseLevel) -> LevelRaised:
    """Raise the level. Nothing changes if that level has already been reached. This takes no
    revision.

    The codec refuses a level that this build does not support, and the node must then stop."""
    if command.level > ctx.level:
        if ctx.level < COMPACT_TASKS_LEVEL:
            note_level_1(ctx, tables)
        if ctx.level < SPARING_LEVEL <= command.level and ctx.revision:
            ctx.spared_through = ctx.revision
            put_setting(tables, SPARED_THROUGH, ctx.revision)
        ctx.level = command.level
        ctx.emit(EventKind.LEVEL_RAISED, str(command.level))
    return LevelRaised(ctx.level)


RAISE_LEVEL: Final = CommandSpec(
    RaiseLevel,
    raise_level,
    access=Access("coord.v1.Cluster/RaiseLevel", _MANAGES, _level),
    validate=_validate_level,
    legacy_digest=legacy.RAISE_LEVEL_DIGEST,
)


@dataclass(slots=True)
class SetQuota:
    """Limit the size of the state. With 0, the limit depends on the leader's memory."""

    limit_bytes: int


@dataclass(slots=True)
class SetDiskQuota:
    """Limit the size of the values on disk. With 0, only the leader's free space limits it."""

    limit_bytes: int


def _validate_quota(command: SetQuota | SetDiskQuota, level: int) -> Rejected | None:
    if 0 < command.limit_bytes < LIMITS.min_quota_bytes:
        return out_of_range(
            "limit_bytes", command.limit_bytes, LIMITS.min_quota_bytes, _MAX_QUOTA, also="0 or "
        )
    return check_range("limit_bytes", command.limit_bytes, 0, _MAX_QUOTA)


def _set_quota(ctx: Context, tables: Table[str, int], command: SetQuota) -> Done:
    if command.limit_bytes == quota_bytes(tables):
        return Done(ctx.revision)
    set_quota_bytes(tables, command.limit_bytes)
    return Done(ctx.next_revision())


SET_QUOTA: Final = CommandSpec(
    SetQuota,
    _set_quota,
    access=Access("coord.v1.Cluster/SetQuota", _MANAGES),
    validate=_validate_quota,
    legacy_digest=legacy.SET_QUOTA_DIGEST,
)


def _set_disk_quota(ctx: Context, tables: Table[str, int], command: SetDiskQuota) -> Done:
    if command.limit_bytes == disk_quota_bytes(tables):
        return Done(ctx.revision)
    set_disk_quota_bytes(tables, command.limit_bytes)
    return Done(ctx.next_revision())


SET_DISK_QUOTA: Final = CommandSpec(
    SetDiskQuota,
    _set_disk_quota,
    access=Access("coord.v1.Cluster/SetDiskQuota", _MANAGES),
    validate=_validate_quota,
)


@dataclass(slots=True)
class ResumeCluster:
    """Lift the hold of a restored cluster. Queues that are paused stay paused."""


class ClusterResumed(NamedTuple):
    was_on_hold: bool


def _validate_resume(command: ResumeCluster, level: int) -> Rejected | None:
    return None


def _resume(ctx: Context, tables: Table[str, int], command: ResumeCluster) -> ClusterResumed:
    if not ctx.on_hold or ctx.restoring:
        return ClusterResumed(False)
    hold.lift(ctx, tables)
    return ClusterResumed(True)


RESUME: Final = CommandSpec(
    ResumeCluster,
    _resume,
    access=Access("coord.v1.Cluster/Resume", _MANAGES),
    validate=_validate_resume,
)


def _rebuild(ctx: Context, tables: Table[str, int]) -> None:
    ctx.spared_through = tables.get(SPARED_THROUGH) or 0
    hold.rebuild(ctx, tables)


def _check(state: State) -> None:
    since = level_1_since(state.settings)
    invariant(
        state.level < COMPACT_TASKS_LEVEL or since is not None, "compact tasks began at a revision"
    )


CLUSTER: Final = Domain(
    "cluster",
    tables=make_tables,
    commands=(RAISE_LEVEL, SET_QUOTA, SET_DISK_QUOTA, RESUME),
    rebuild=_rebuild,
    check=_check,
    size=tables_size,
    replies={17: ReplyKind(LevelRaised), 210: ReplyKind(ClusterResumed)},
)
