"""The stored facts about a restore and the hold that follows it. They are cluster settings.

restore_step       the next `RestoreStep`; missing once the restore is complete
restored_revision  the revision of the state that was restored last
restored_wall_ms   the Unix time of that state's last change
first_revision     the revision to which the latest restore raised the state
on_hold            1 until an operator resumes the cluster
held_ms            the total time that the cluster has spent on hold

Cluster time stands still on hold, so every delay, timeout and retention period continues with the
time that it had left. Sessions and locks must still expire then, so they run on `session_ms`, which
is cluster time plus `held_ms`."""

from __future__ import annotations

from enum import Enum, IntEnum
from typing import Final

from coord.core.base.context import Context
from coord.core.base.table import Table
from coord.core.base.timers import Timers
from coord.core.cluster.state import put_setting

RESTORED: Final = "restored"
"""The name of a row that `restore` and `recover` append to a snapshot. It belongs to no table."""

_STEP: Final = "restore_step"
_REVISION: Final = "restored_revision"
_WALL_MS: Final = "restored_wall_ms"
_FIRST_REVISION: Final = "first_revision"
_ON_HOLD: Final = "on_hold"
_HELD_MS: Final = "held_ms"


class RestoreStep(IntEnum):
    """The steps of `coord.core.restore`. The numbers are stored."""

    RAISE_REVISION = 1
    END_SESSIONS = 2


class HoldEvent(Enum):
    """The events of the hold. They have no subject."""

    LIFTED = 1


def note_restored(ctx: Context, settings: Table[str, int]) -> None:
    """Mark a state that is being loaded as restored. The first log entries do the rest."""
    put_setting(settings, _STEP, int(RestoreStep.RAISE_REVISION))
    put_setting(settings, _REVISION, ctx.revision)
    put_setting(settings, _WALL_MS, ctx.wall_ms)
    put_setting(settings, _ON_HOLD, 1)


def rebuild(ctx: Context, settings: Table[str, int]) -> None:
    """Copy the settings to the context, before any timer is armed."""
    ctx.restoring = _STEP in settings
    ctx.on_hold = _ON_HOLD in settings
    ctx.held_ms = settings.get(_HELD_MS) or 0
    if _REVISION in settings:
        ctx.session_timers = Timers()


def restore_step(settings: Table[str, int]) -> int:
    """Return the next `RestoreStep`, or 0."""
    return settings.get(_STEP) or 0


def set_restore_step(ctx: Context, settings: Table[str, int], step: RestoreStep | None) -> None:
    """Continue with this step, or complete the restore."""
    ctx.restoring = step is not None
    if step is None:
        settings.remove(_STEP)
    else:
        put_setting(settings, _STEP, int(step))


def restored_from(settings: Table[str, int]) -> tuple[int, int]:
    """Return the revision and the Unix time of the restored state, or zeros."""
    return settings.get(_REVISION) or 0, settings.get(_WALL_MS) or 0


def note_first_revision(ctx: Context, settings: Table[str, int]) -> None:
    """Record the revision that a restore has just raised."""
    put_setting(settings, _FIRST_REVISION, ctx.revision)


def revision_after_restore(settings: Table[str, int]) -> int:
    """Return a revision that is above all of the lost cluster's, or 0 without a restore."""
    return settings.get(_FIRST_REVISION) or 0


def store_held_time(ctx: Context, settings: Table[str, int]) -> None:
    """Record the time on hold, which the start of a batch has advanced."""
    put_setting(settings, _HELD_MS, ctx.held_ms)


def lift(ctx: Context, settings: Table[str, int]) -> None:
    """End the hold."""
    settings.remove(_ON_HOLD)
    ctx.on_hold = False
    ctx.next_revision()
    ctx.emit(HoldEvent.LIFTED, "")
