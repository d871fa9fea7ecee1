"""The exchange of values between replicas: a node asks for keys, and any peer answers with its own
copies. A key names its content, so neither roles nor terms matter."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final

from coord.replication.messages import Message
from coord.replication.raft.replica_context import ReplicaContext
from coord.storage.values.front import Values
from coord.storage.values.search import Searches

_MAX_OPEN_REQUESTS: Final = 16  # of one peer; further ones are dropped


class ValueExchange:
    """The `Peers` of a node's values. `handlers` has the handler of each message type."""

    def __init__(self, context: ReplicaContext, values: Values) -> None:
        self._context = context
        self._outbox = context.outbox
        self._values = values
        self._open: Counter[str] = Counter()
        self.now = context.now
        self._searches = values.searches = Searches(self, values.limits.answer_s)
        self.handlers: dict[str, Callable[[str, Message], None]] = {
            "values_wanted": self._on_wanted,
            "values": self._on_values,
        }

    def others(self) -> Sequence[str]:
        """See `Peers.others`. The leader comes first. A node that is joining may not know it as a
        member yet."""
        leader = self._context.engine.leader_id
        first = [] if leader in (None, self._context.self_id) else [str(leader)]
        return first + [peer for peer in self._context.electorate.peers if peer != leader]

    def ask(self, peer_id: str, request: int, keys: Sequence[bytes]) -> bool:
        """See `Peers.ask`."""
        message = self._outbox.make("values_wanted", request=request, keys=list(keys))
        return peer_id in self._context.connected and self._outbox.transmit(peer_id, message)

    def _on_wanted(self, peer_id: str, message: Message) -> None:
        def answer(copies: dict[bytes, bytes | None]) -> None:
            self._open[peer_id] -= 1
            reply = self._outbox.make(
                "values",
                request=message["request"],
                keys=list(copies),
                values=list(copies.values()),
            )
            self._outbox.transmit(peer_id, reply)

        if self._open[peer_id] < _MAX_OPEN_REQUESTS:
            self._open[peer_id] += 1
            self._values.read_here(message["keys"], self._values.limits.answer_bytes, answer)

    def _on_values(self, peer_id: str, message: Message) -> None:
        self._searches.answered(peer_id, message["request"], message["keys"], message["values"])
