"""The messages with which nodes copy their run history. Replication only carries them, so that
they pass between members alone, on authenticated connections."""

from __future__ import annotations

from collections.abc import Callable

from coord.replication.messages import Message
from coord.replication.raft.replica_context import ReplicaContext


class HistoryLink:
    """The `coord.node.history.copier.Link` of a replica. `handlers` has its message type."""

    def __init__(self, context: ReplicaContext) -> None:
        self._context = context
        self.receive: Callable[[str, int, bool, bytes], None] = lambda *_: None
        self.handlers: dict[str, Callable[[str, Message], None]] = {"history": self._on_history}

    def others(self) -> list[str]:
        """Return the other members. The leader comes last, because it has the most work."""
        leader = self._context.engine.leader_id
        return sorted(self._context.electorate.peers, key=lambda peer: peer == leader)

    def send(self, peer_id: str, request: int, is_reply: bool, data: bytes) -> bool:
        """Send a request or a reply. Return False if the peer is not reachable."""
        outbox = self._context.outbox
        message = outbox.make("history", request=request, reply=is_reply, data=data)
        return peer_id in self._context.connected and outbox.transmit(peer_id, message)

    def _on_history(self, peer_id: str, message: Message) -> None:
        self.receive(peer_id, message["request"], message["reply"], message["data"])
