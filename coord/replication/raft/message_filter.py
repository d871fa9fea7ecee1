"""The filter between the network and the engine: pure decisions about appends and their answers.

Under the messages of a real network, the published engine truncates entries that match, moves its
commit index over entries that nobody verified, and resends whole logs. This module does not trust
it. A follower's engine only gets appends that continue its log behind the matching entries, with a
commit index that the same message has verified. A leader's engine only gets replies of its own term
to appends that it numbered, and it steps back at most once for each loss.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import field
from typing import Any, Protocol

from coord.common.records import dataclass
from coord.replication.errors import DivergenceError
from coord.replication.storage.writes import Entry


class LogView(Protocol):
    """The part of the follower's log that the filter needs."""

    @property
    def first_index(self) -> int: ...
    @property
    def last_index(self) -> int: ...
    def term_at(self, index: int) -> int | None: ...


NewEntry = Sequence[Any]  # a pair of term and command, as in messages


@dataclass(slots=True)
class Append:
    """A well-formed append of a leader. Entry i has index `prev_index + 1 + i`."""

    term: int
    prev_index: int
    prev_term: int
    commit: int
    entries: Sequence[NewEntry]


@dataclass(slots=True)
class Answer:
    """A reply to an append.

    `success`: the log matches the leader's below `next_index`, and is durable up to there when the
    reply is sent. `reset`: the log lacks the entry that the append builds on, and the leader should
    send from `next_index`."""

    next_index: int
    success: bool
    reset: bool


@dataclass(slots=True)
class Verdict:
    """The decision about an append. `to_engine` goes to the engine. If `answer` is set, the caller
    sends it; otherwise the engine answers."""

    to_engine: dict[str, Any]
    answer: Answer | None


def pass_over(append: Append, commit_index: int) -> Verdict:
    """Ignore an append, and do not answer it: it only shows that its leader is alive."""
    return _heartbeat(append, commit_index, None)


def examine_append(append: Append, log: LogView, commit_index: int) -> Verdict:
    """Decide what to do with an append of the current term (Raft section 5.3, receiver's rules 2 to
    5).

    Raises DivergenceError if the append contradicts a committed entry of this log."""
    prev, prev_term, entries = append.prev_index, append.prev_term, append.entries
    if prev > log.last_index:
        return _heartbeat(append, commit_index, Answer(log.last_index + 1, False, True))
    verified = prev + len(entries)
    if prev < log.first_index:
        # Everything up to the base of a log is committed, so the leader has the same entries.
        skip = log.first_index - prev
        if len(entries) < skip:
            return _nothing_new(append, verified, commit_index)
        prev, prev_term, entries = log.first_index, entries[skip - 1][0], entries[skip:]
    if log.term_at(prev) != prev_term:
        return _conflict(append, prev, log, commit_index)
    matching = 0
    for term, _ in entries:
        if prev == log.last_index or log.term_at(prev + 1) != term:
            break
        prev, prev_term, matching = prev + 1, term, matching + 1
    else:
        return _nothing_new(append, verified, commit_index)
    if prev < commit_index:
        raise DivergenceError(
            f"entry {prev + 1} from the leader of term {append.term} differs from the one "
            f"committed here (commit index {commit_index})"
        )
    new: list[Entry] = []
    for index, (term, command) in enumerate(entries[matching:], prev + 1):
        new.append((command, index, term))
    message = {
        "type": "append_entries",
        "term": append.term,
        "commit_index": min(append.commit, verified),
        "entries": new,
        "prevLogIdx": prev,
        "prevLogTerm": prev_term,
    }
    return Verdict(message, None)


def _heartbeat(append: Append, commit: int, answer: Answer | None) -> Verdict:
    """Return a heartbeat. `commit` is known to be committed, and is in the log."""
    message = {"type": "append_entries", "term": append.term, "commit_index": commit}
    return Verdict(message, answer)


def _nothing_new(append: Append, verified: int, commit_index: int) -> Verdict:
    commit = max(commit_index, min(append.commit, verified))
    return _heartbeat(append, commit, Answer(verified + 1, True, False))


def _conflict(append: Append, prev: int, log: LogView, commit_index: int) -> Verdict:
    """Ask for everything from the first entry of the conflicting term, so that one round trip
    resolves a whole term."""
    if prev <= commit_index:
        raise DivergenceError(
            f"the leader of term {append.term} has entry {prev} of term {append.prev_term}; the "
            f"one committed here is of term {log.term_at(prev)}"
        )
    term = log.term_at(prev)
    first = prev
    while first - 1 > max(commit_index, log.first_index) and log.term_at(first - 1) == term:
        first -= 1
    return _heartbeat(append, commit_index, Answer(first, False, True))


@dataclass(slots=True)
class PeerFlow:
    """The appends of a leader to one peer in its present term.

    0 <= last_reset <= last_sent; in_flight is ordered by append number."""

    last_sent: int = 0
    last_reset: int = 0
    last_commit_sent: int = 0
    in_flight: deque[tuple[int, int]] = field(default_factory=deque)  # (append number, bytes)
    in_flight_bytes: int = 0

    def sent(self, number: int, size: int, commit: int) -> None:
        """Note that an append was sent. Size 0 means a heartbeat."""
        self.last_sent = number
        self.last_commit_sent = max(self.last_commit_sent, commit)
        if size:
            self.in_flight.append((number, size))
            self.in_flight_bytes += size

    def answered(self, number: int) -> None:
        """Note that this append has arrived, and with it all earlier ones."""
        while self.in_flight and self.in_flight[0][0] <= number:
            self.in_flight_bytes -= self.in_flight.popleft()[1]

    def lost(self) -> None:
        """Forget what was in flight: its answers will not come in order any more."""
        self.in_flight.clear()
        self.in_flight_bytes = 0

    def judge(
        self, number: int, answer: Answer, match_index: int, last_index: int
    ) -> Answer | None:
        """Return the answer as the engine may see it, or None if it must not act on it.

        One reset is accepted for all appends sent so far, because the others in flight fail for the
        same reason. No reset takes the peer back below its match index."""
        if not self.last_reset < number <= self.last_sent and answer.reset:
            return None
        if not 0 < number <= self.last_sent or answer.next_index > last_index + 1:
            return None
        if not answer.reset:
            return answer if answer.success else None
        self.last_reset = self.last_sent
        self.lost()
        return Answer(max(answer.next_index, match_index + 1), False, True)
