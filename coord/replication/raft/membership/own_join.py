"""The join state of this node, in the form that the roles of its replica need."""

from __future__ import annotations

from coord.replication.epoch import history_id_of
from coord.storage.wal import JoinState, Standing


class OwnJoin:
    """How far this node has joined its cluster.

    `stored`: the state in the vote file. `votes`: the node takes part in elections. `follows`:
    the node may take appends and snapshots, and acknowledge them. `waits_for`: the reason why the
    node does not vote yet, for people. `history_id`: see `identity`; "" until the node has one.
    `may_found`: it started with the permission to found a cluster."""

    def __init__(self, stored: JoinState, *, may_found: bool = False) -> None:
        self.may_found = may_found
        self.waits_for = ""
        self.note(stored)

    def note(self, stored: JoinState) -> None:
        """Adopt the state that is being stored."""
        self.stored = stored
        self.votes = stored.standing is Standing.VOTES
        self.follows = stored.standing is not Standing.SILENT
        self.history_id = history_id_of(stored)
