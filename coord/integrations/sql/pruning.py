"""Deleting the markers that no run can need any more."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Sequence
from functools import partial
from typing import Any, Final

import sqlalchemy as sa

from coord.client import Client, ClusterStatus, NotFoundError, PermissionDeniedError
from coord.client.durations import Duration, to_ms
from coord.common.journal_keys import RESTART_HINT
from coord.integrations.sql import database, markers
from coord.integrations.sql.database import AnyEngine
from coord.integrations.sql.markers import TABLE
from coord.integrations.sql.restores import note_pruning

_DEFAULT_AGE_MS: Final = 30 * 86_400_000
_PAGE_ROWS: Final = 500
_CONCURRENT_READS: Final = 16


async def prune(
    client: Client, engine: AnyEngine, *, older_than_ms: Duration = _DEFAULT_AGE_MS
) -> int:
    """Delete the rows of `coord_transactions` that are older than `older_than_ms` (30 days by
    default) and that no run needs, and return their number.

    A row is needed until its task is purged or calls `ctx.restart`. A restored backup can bring a
    task back, so choose an age beyond that of your oldest backup. Rows of other clusters, other
    namespaces and queues that the client may not read are kept.
    """
    if not isinstance(client, Client):
        raise TypeError(
            f"prune takes a coord.client.Client, such as ctx.client in an async handler, not"
            f" {type(client).__module__}.{type(client).__name__}"
        )
    database.check_engine(engine)
    if (age_ms := to_ms(older_than_ms)) < 0:
        raise ValueError(f"older_than_ms must be 0 or more, not {age_ms}")
    status, column = await client.cluster.status(), TABLE.c
    namespace = client._discovery.access.credentials.namespace
    is_old = column.written_unix_ms <= markers.now_ms() - age_ms
    query = (
        sa.select(*[one for one in column if one is not column.outcome])
        .where(is_old, column.cluster_id == status.cluster_id)
        .where(column.namespace == namespace)
        .order_by(column.idempotency_key)
        .limit(_PAGE_ROWS)
    )
    deleted, after, reads = 0, "", asyncio.Semaphore(_CONCURRENT_READS)

    async def needed_from(task: tuple[str, int]) -> float:
        async with reads:
            return await _needed_from(client, *task, status.revision)

    while rows := await database.off_loop(
        engine, partial(_select, query.where(column.idempotency_key > after))
    ):
        tasks = list({(row.task_id, row.submitted_unix_ms) for row in rows})
        tokens = dict(zip(tasks, await asyncio.gather(*map(needed_from, tasks)), strict=True))
        unneeded = [
            row for row in rows if row.fencing_token < tokens[row.task_id, row.submitted_unix_ms]
        ]
        if unneeded:
            delete = partial(_delete, unneeded, status, namespace)
            deleted += await database.off_loop(engine, delete)
        after = rows[-1].idempotency_key
    return deleted


async def _needed_from(client: Client, task_id: str, submitted_ms: int, revision: int) -> float:
    """Return the lowest fencing token whose rows a task may still need."""
    # Clusters may share a name. Task IDs are revisions, and one cluster never reuses them.
    if int(task_id.removeprefix("t")) > revision:
        return 0
    try:
        task = await client.tasks.get(task_id, omit_payload=True, omit_large=True)
        if task.submitted_unix_ms != submitted_ms:
            return 0
        first = await client.journal.read(task_id, limit=1, omit_outcomes=True)
    except NotFoundError:
        return math.inf
    except PermissionDeniedError:
        return 0
    return first[0].fencing_token if first and first[0].hint == RESTART_HINT else 0


def _select(query: Any, engine: sa.Engine) -> list[Any]:
    with database.closing(engine.connect()) as connection:
        return markers.select(connection, query)


def _delete(rows: Sequence[Any], status: ClusterStatus, namespace: str, engine: sa.Engine) -> int:
    keys = [row.idempotency_key for row in rows]
    with engine.begin() as connection:
        note_pruning(connection, status, namespace, max(row.written_unix_ms for row in rows))
        return connection.execute(TABLE.delete().where(TABLE.c.idempotency_key.in_(keys))).rowcount
