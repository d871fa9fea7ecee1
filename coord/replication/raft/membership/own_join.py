"""The admission of this node to its cluster, in the form that the roles of its replica need."""

from __future__ import annotations

from coord.wal import Admission, Standing


class OwnAdmission:
    """The state of this node's admission.

    `stored`: the admission in the vote file. `votes`: the node takes part in elections. `follows`:
    the node may take appends and snapshots, and acknowledge them. `waits_for`: the reason why the
    node does not vote yet, for people."""

    def __init__(self, stored: Admission) -> None:
        self.waits_for = ""
        self.note(stored)

    def note(self, stored: Admission) -> None:
        """Take over the admission that is being stored."""
        self.stored = stored
        self.votes = stored.standing is Standing.VOTES
        self.follows = stored.standing is not Standing.SILENT
