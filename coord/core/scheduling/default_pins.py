"""Workers that pin releases by default (`coord.core.tasks.pinning`).

Such a worker names its release in `DEFAULT_PINS_LABEL`, which means nothing below
DEFAULT_PINS_LEVEL. From that level on, the cluster adds the labels of a worker that pins. So a
worker that is running when the level is raised pins its very next task."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import DEFAULT_PINS_LEVEL
from coord.core.base.request import Labels, labels_of
from coord.core.scheduling.state import SchedulingEvent, SchedulingTables, worker_size
from coord.core.sessions.state import session_size

RELEASE_LABEL: Final = "coord/release"
PINS_LABEL: Final = "coord/pins-releases"
DEFAULT_PINS_LABEL: Final = "coord/pins-by-default"


def start_pinning(ctx: Context, tables: SchedulingTables, session_id: int) -> None:
    """Have a worker pin releases if it does so by default, and the level allows it."""
    release = dict(tables.sessions.sessions[session_id].labels).get(DEFAULT_PINS_LABEL)
    if not release or ctx.level < DEFAULT_PINS_LEVEL:
        return
    worker, session = tables.workers.edit(session_id), tables.sessions.sessions.edit(session_id)
    tables.workers_size -= worker_size(worker)
    tables.sessions.sessions_size -= session_size(session)
    worker.labels = _pinning(worker.labels, release)
    session.labels = _pinning(session.labels, release)
    tables.workers_size += worker_size(worker)
    tables.sessions.sessions_size += session_size(session)
    worker.suits.clear()
    tables.sessions.workers_version += 1
    ctx.announce(SchedulingEvent.WORKER_CHANGED, str(session_id))


def level_raised(ctx: Context, tables: SchedulingTables, before: int) -> None:
    """Do that for the workers that are connected when the level is reached."""
    if before < DEFAULT_PINS_LEVEL <= ctx.level:
        for session_id in sorted(tables.workers):
            start_pinning(ctx, tables, session_id)


def _pinning(labels: Labels, release: str) -> Labels:
    return labels_of({**dict(labels), RELEASE_LABEL: release, PINS_LABEL: release})
