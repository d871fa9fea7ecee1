"""Notices a run that a backup has brought back after `prune` deleted its markers.

`prune` keeps a *mark* in the marker table, with the time of the newest row that it has deleted.
Each restore begins a new history of the cluster, and each history has its own mark. If that of
another history is as new as the backup, a restored run may have committed without a trace."""

from __future__ import annotations

import uuid
from collections.abc import Callable
from typing import Any, Final

import sqlalchemy as sa

from coord.client import ClusterStatus
from coord.integrations.sql import markers
from coord.integrations.sql.markers import TABLE

_PREFIX: Final = "pruned"  # no idempotency key begins with it
_IS_MARK: Final = TABLE.c.idempotency_key.between(f"{_PREFIX}0", f"{_PREFIX}g")
_RESTORE_JUMP: Final = 1_000_000_000  # a restore raises revisions to the time in microseconds


def _is_of_present_history(status: ClusterStatus) -> Any:
    """The `fencing_token` of a mark is the revision at which it was written."""
    return TABLE.c.fencing_token > status.revision - _RESTORE_JUMP


def _owner(status: ClusterStatus, namespace: str) -> dict[str, str]:
    """No cluster has this ID, so no version of `prune` takes a mark for a marker."""
    return {"cluster_id": f"{_PREFIX} by {status.cluster_id}", "namespace": namespace}


def _marks(status: ClusterStatus, namespace: str) -> Any:
    owner = _owner(status, namespace)
    return sa.and_(_IS_MARK, *[TABLE.c[name] == value for name, value in owner.items()])


def note_pruning(
    connection: sa.Connection, status: ClusterStatus, namespace: str, newest_unix_ms: int
) -> None:
    """Advance the mark of the present history, in the transaction that deletes markers."""
    own = sa.and_(_marks(status, namespace), _is_of_present_history(status))
    earlier_ms = connection.scalar(sa.select(sa.func.max(TABLE.c.written_unix_ms)).where(own))
    if earlier_ms is not None and earlier_ms >= newest_unix_ms:
        return
    connection.execute(TABLE.delete().where(own, TABLE.c.written_unix_ms < newest_unix_ms))
    row = {"idempotency_key": _PREFIX + uuid.uuid4().hex[:30], "task_id": ""}
    times = {
        "submitted_unix_ms": 0,
        "fencing_token": status.revision,
        "written_unix_ms": newest_unix_ms,
    }
    connection.execute(TABLE.insert(), {**row, **times, **_owner(status, namespace)})


def may_be_restored(task_id: str, fencing_token: int) -> bool:
    """Return False if the cluster was certainly not restored since a task was submitted."""
    return task_id != "local" and fencing_token - int(task_id.removeprefix("t")) > _RESTORE_JUMP


def lost_markers(
    status: ClusterStatus, namespace: str, task_id: str
) -> Callable[[sa.Connection], str]:
    """Return a function that says why a run's missing marker proves nothing, or returns ""."""
    query = sa.select(TABLE.c.idempotency_key).where(
        _marks(status, namespace),
        ~_is_of_present_history(status),
        TABLE.c.written_unix_ms >= status.restored_state_unix_ms,
    )

    def reason(connection: sa.Connection) -> str:
        if int(task_id.removeprefix("t")) > status.restored_revision:
            return ""
        keys = ", ".join(f"'{key}'" for (key,) in markers.select(connection, query))
        return keys and (
            "this run comes from a backup that is older than rows which `prune` has deleted, so its"
            " transaction may already have committed. Check the database, and cancel the runs that"
            " have finished. To let the others write, retry them after: DELETE FROM"
            f" {TABLE.name} WHERE idempotency_key IN ({keys})"
        )

    return reason
