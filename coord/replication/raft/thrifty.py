"""Thrifty replication: a leader sends each entry at once to a quorum only.

A majority commits an entry, so one of two followers is enough, or two of four. The leader sends
every entry at once to these few, the thrifty quorum. The other followers get their entries some
milliseconds later, several at a time. That costs them and the leader only a fraction of the
messages, syncs and wake-ups. Either way, every acknowledged entry is on the disks of a majority.

If the quorum takes much longer than usual, the leader sends everything to all followers, and the
followers that caused the delay leave the quorum. Pure: callers provide the time.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence

PATIENCE_MIN_S = 0.005
PATIENCE_MAX_S = 0.05
PATIENCE = 4  # times the usual duration
SMOOTHING = 8  # the usual duration is an average over about this many commits

MatchIndex = Callable[[str], int]


class ThriftyReplication:
    """The thrifty replication of one leader in one term.

    `is_majority` tells whether these voters, together with the leader, are enough. `delay_s` is how
    long followers outside of the quorum may wait; 0 means no delay. `quorum` is the latest
    choice."""

    def __init__(self, is_majority: Callable[[Collection[str]], bool], delay_s: float) -> None:
        self._is_majority = is_majority
        self._delay_s = delay_s
        self._faults: dict[str, int] = {}  # by voter that was too slow: number of the stall
        self._stalls = 0
        self._commit_index = 0
        self._waiting_since: float | None = None  # while an entry is not committed
        self._asked_at: float | None = None  # for the latest round of reads
        self._usual_s = PATIENCE_MIN_S / PATIENCE
        self._patience_s = PATIENCE_MIN_S
        self._stalled = False
        self.quorum: frozenset[str] = frozenset()

    def note(self, commit_index: int, last_index: int, now: float) -> None:
        """Note the commit index and the last index of the log."""
        if commit_index > self._commit_index:
            if self._waiting_since is not None:
                took_s = min(now - self._waiting_since, PATIENCE_MAX_S)
                self._usual_s += (took_s - self._usual_s) / SMOOTHING
                self._patience_s = min(
                    max(self._usual_s * PATIENCE, PATIENCE_MIN_S), PATIENCE_MAX_S
                )
            self._commit_index = commit_index
            self._waiting_since = None
            self._stalled = False
        if last_index <= commit_index:
            self._waiting_since = None
        elif self._waiting_since is None:
            self._waiting_since = now

    def note_read(self, now: float) -> None:
        """Note that a majority was asked to confirm the leader for a round of reads."""
        self._asked_at = now

    def is_late(self, now: float) -> bool:
        """Return whether an entry has waited for its majority for too long."""
        since = self._waiting_since
        return since is not None and now - since >= self._patience_s

    def read_is_late(self, now: float) -> bool:
        """Return whether the latest round of reads was asked for too long ago."""
        return self._asked_at is not None and now - self._asked_at >= self._patience_s

    def choose(self, able: Sequence[str], unfit: Collection[str] = ()) -> None:
        """Choose the quorum among the reachable voters: the most reliable ones that make a
        majority, or all of them if they make none. `unfit` voters come last: the delayed followers
        commit in place of a slow one, and that soon counts as the usual duration."""
        chosen: list[str] = []
        for voter in sorted(able, key=lambda voter: (voter in unfit, self._faults.get(voter, 0))):
            if self._delay_s > 0 and self._is_majority(chosen):
                break
            chosen.append(voter)
        self.quorum = frozenset(chosen)

    def due(
        self,
        lacking: Sequence[str],
        sent_at: Mapping[str, float],
        match_index: MatchIndex,
        now: float,
    ) -> Sequence[str]:
        """Return the peers, among those that lack entries, that are to be sent entries now.

        `sent_at` has the time of the last message to each peer, and `match_index` gives the last
        index that a peer has acknowledged."""
        if self.is_late(now):
            self._note_stall(match_index)
            return lacking
        quorum, since = self.quorum, now - self._delay_s
        return [peer for peer in lacking if peer in quorum or sent_at.get(peer, -1.0) <= since]

    def _note_stall(self, match_index: MatchIndex) -> None:
        """Count a stall once, and blame the slow voters, so that the next choice differs."""
        if self._stalled:
            return
        self._stalled = True
        self._stalls += 1
        for voter in self.quorum:
            if match_index(voter) <= self._commit_index:
                self._faults[voter] = self._stalls
