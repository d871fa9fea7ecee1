"""The history ID, which keeps a node apart from every other cluster of the same name. Pure.

Raft assumes that two entries with the same index and term are equal. That is false for two clusters
that were founded separately, so their nodes must never exchange a message. The ID of a history is
the hash of its founders, whose incarnations are random and are drawn again by each restore and
recovery. A founder has the ID once it votes. Any other node stores that of the leader that admits
it, before it takes an entry. A node never changes its ID. The ID is in each handshake, and also in
each message, because a node can get its ID while it is connected to nodes of two histories.

Reads stored data: a vote file may name neither the founders nor an ID. Such a node takes the
founders of the first voter that names any, or else the ID of its leader, and such a leader takes
the ID of any member. If no member has one, the leader draws it, but only after every member of a
committed list has answered, in the leader's own term and under that list, that it has none. No
earlier leader can draw an ID after that, its delayed messages have too low a term to be believed,
and no former member can pass one on. So a cluster never gets two IDs.
"""

from __future__ import annotations

from dataclasses import replace
from random import Random
from typing import Final

from coord.replication.epoch import hash_of_founders
from coord.replication.messages import Message
from coord.replication.port import Role
from coord.replication.raft.membership.join_rules import Facts
from coord.replication.raft.membership.known_peers import KnownPeers
from coord.replication.raft.replica_context import ReplicaContext
from coord.storage.wal import Founders

_ASK_AGAIN_S: Final = 0.5


def history_of(introduction: Message, founders: Founders) -> str:
    """Return the ID of the sender's history, or "". A node of 0.9.0 names only its founders."""
    implied = hash_of_founders(founders) if introduction["votes"] else ""
    return str(introduction.get("history", implied))


def keep_one_history(answers: dict[str, Facts], known: KnownPeers) -> str:
    """Return the history ID of the leader that admits this node, or of the one with the highest
    term if several do. Discard what the nodes of other histories have said so far."""
    chosen = max(answers.values(), key=lambda one: (one.admits, one.term)).history_id
    if others := [peer for peer, one in answers.items() if one.history_id not in ("", chosen)]:
        for peer_id in others:
            del answers[peer_id]
        known.hear_only({peer: one.membership for peer, one in answers.items()})
    return chosen


class MissingHistoryId:
    """The role of a replica that has data, but no history ID. It is used only until it has one."""

    def __init__(self, context: ReplicaContext, rng: Random) -> None:
        self._context = context
        self._rng = rng
        self._lacks_in: dict[str, tuple[int, int]] = {}  # the term and list in which it had no ID
        self._asked_at = -_ASK_AGAIN_S

    def hear(self, peer_id: str, message: Message) -> None:
        """Take the ID from a message, if it may be believed, before the message has any effect."""
        context, kind = self._context, message["type"]
        if not context.own_join.follows or message["term"] < context.engine.term:
            return
        is_answer = kind == "introduction" and context.role is Role.LEADER
        if "history" not in message:
            if is_answer:
                self._lacks_in[peer_id] = message["term"], message["members_index"]
        elif kind in ("append", "snapshot") or (is_answer and peer_id in context.electorate.peers):
            self._store(message["history"])

    def tick(self) -> None:
        """As leader, ask the members for their ID, and draw one if none of them has any."""
        context = self._context
        engine, electorate = context.engine, context.electorate
        level = context.settings.drawn_id_level  # below it, a rollback would erase the ID
        if context.role is not Role.LEADER or level is None or context.levels.in_force < level:
            return
        present = engine.term, electorate.membership.index
        unknown = [peer for peer in electorate.peers if self._lacks_in.get(peer) != present]
        if not unknown and electorate.membership.index <= engine.commit_index:
            self._store(f"{self._rng.getrandbits(64):016x}")
        elif context.now() - self._asked_at >= _ASK_AGAIN_S:
            self._asked_at = context.now()
            for peer_id in unknown:
                context.outbox.transmit(peer_id, context.outbox.make("introduce", nonce=0))

    def _store(self, history_id: str) -> None:
        own = self._context.own_join
        own.note(replace(own.stored, history_id=history_id))
        self._context.log.store_join_state(own.stored)
