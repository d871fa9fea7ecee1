"""The outgoing messages of a replica. They are stamped, and held back if they promise something.

A message that promises something about this node's log or vote waits until everything written
before is durable. A leader keeps sending heartbeats while a disk accepts no writes. Of the
acknowledgements that wait for the same write, only one is kept, which says as much as all of them.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any

from coord.replication.engine.log import EngineLog
from coord.replication.messages import Message
from coord.replication.raft.membership.own_join import OwnJoin

Send = Callable[[str, Message], bool]


class Outbox:
    """The outgoing messages of one replica. `send(peer, message)` returns False if it fails."""

    def __init__(self, send: Send, boot_id: int, log: EngineLog, own: OwnJoin) -> None:
        self._send = send
        self.boot_id = boot_id
        self._log = log
        self._own = own
        self._number = 0
        self._held: deque[tuple[int, str, Message]] = deque()
        self._held_votes: list[tuple[str, Message]] = []

    @property
    def holds_promises(self) -> bool:
        """True if messages wait until the log is durable."""
        return bool(self._held)

    @property
    def holds_votes(self) -> bool:
        """True if a vote, or a request for one, waits until the vote is durable."""
        return bool(self._held_votes)

    def make(self, kind: str, **fields: Any) -> Message:
        """Return a new message of the present term."""
        return {"type": kind, "term": self._log.getCurrentTerm(), **fields}

    def transmit(self, peer_id: str, message: Message) -> bool:
        """Send a message now. Return False if it was not taken."""
        self._number += 1
        message["boot"] = self.boot_id
        message["number"] = self._number
        if history_id := self._own.history_id:
            message["history"] = history_id
        return self._send(peer_id, message)

    def promise(self, peer_id: str, message: Message) -> None:
        """Send a message once everything written so far is durable."""
        barrier = self._log.write_sequence
        if self._log.synced_sequence >= barrier:
            self.transmit(peer_id, message)
        elif not self._held or not self._joins_the_last(barrier, peer_id, message):
            self._held.append((barrier, peer_id, message))

    def promise_vote(self, peer_id: str, message: Message) -> None:
        """Send a message once the present term and vote are durable.

        A vote, or a request for one, says nothing about whether the log is durable. A node may have
        a part of its log in memory only. Until it crashes, it votes and leads like a node with the
        whole log; after a crash, it is like a node that never had that part."""
        if self._log.vote_is_stored:
            self.transmit(peer_id, message)
        else:
            self._held_votes.append((peer_id, message))

    def _joins_the_last(self, barrier: int, peer_id: str, message: Message) -> bool:
        """Merge an acknowledgement into the last one held back, if both wait for the same write.

        No information is lost: what matches a leader's log does so for the whole of its term."""
        if message["type"] != "ack":
            return False
        last_barrier, last_peer, last = self._held[-1]
        if (last_barrier, last_peer, last["type"]) != (barrier, peer_id, "ack"):
            return False
        if last["term"] != message["term"]:
            return False
        last.update(message, next=max(last["next"], message["next"]))
        return True

    def release(self, sequence: int) -> None:
        """Send the messages that waited for writes up to `sequence`."""
        while self._held and self._held[0][0] <= sequence:
            _, peer_id, message = self._held.popleft()
            self.transmit(peer_id, message)
        if self._held_votes:
            self.release_votes()

    def release_votes(self) -> None:
        """Send the votes of the present term if the term is durable. Votes of earlier terms are
        dropped: nobody waits for them."""
        if self._held_votes and self._log.vote_is_stored:
            held, self._held_votes = self._held_votes, []
            term = self._log.getCurrentTerm()
            for peer_id, message in held:
                if message["term"] == term:
                    self.transmit(peer_id, message)
