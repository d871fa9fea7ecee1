"""Asks the cluster where a task can be forked."""

from __future__ import annotations

from coord.client.client import Client
from coord.client.journal import READ
from coord.pb.journal_pb2 import ReadJournalRequest


async def can_fork(client: Client, task_id: str, after: int) -> bool:
    """Return whether a fork can start after an entry."""
    request = ReadJournalRequest(
        task_id=task_id, after_number=after, limit=1, omit_outcomes=True, check_fork=True
    )
    return not (await client.journal._core.read(READ, request, None)).cannot_fork
