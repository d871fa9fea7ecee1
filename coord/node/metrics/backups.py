"""The backup intervals of the other members.

Only the leader takes scheduled backups, so they stop while a node without backup settings leads.
Such a leader exports the others' interval, so that the missing backups count as overdue."""

from __future__ import annotations

from typing import Final

from coord.node.metrics.families import Node
from coord.node.rpc.backup_peers import ask_peers

ASK_AGAIN_S: Final = 60.0


async def follow_backup_intervals(node: Node) -> None:
    """Keep `node.peer_backup_intervals_ms` current while it is needed, until cancelled. This runs
    apart from the scrapes, so that an unreachable member does not delay them."""
    backend, leadership = node.backend, node.backend.leadership
    while True:
        term, is_leader = leadership.term, leadership.is_leader
        if is_leader and not backend.backups.interval_ms:
            members = backend.replicator.status().members
            answers, ids = await ask_peers(backend, members), {one.node_id for one in members}
            # A member that does not answer keeps its last interval.
            known = {one: ms for one, ms in node.peer_backup_intervals_ms.items() if one in ids}
            found = {one: status.interval_ms for one, status in answers.items()}
            node.peer_backup_intervals_ms = known | found
        if (term, is_leader) == (leadership.term, leadership.is_leader):
            await leadership.wait_for_change(ASK_AGAIN_S)
