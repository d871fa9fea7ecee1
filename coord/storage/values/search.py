"""The search for values on other nodes. It asks one peer after another. Pure."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import field
from typing import Final, Protocol

from coord.common.records import dataclass

MAX_KEYS: Final = 64  # in one request


class Peers(Protocol):
    """The other members of the cluster."""

    def now(self) -> float:
        """Return the seconds of a clock that never goes back."""
        ...

    def others(self) -> Sequence[str]:
        """Return the other members, the most promising one first."""
        ...

    def ask(self, peer_id: str, request: int, keys: Sequence[bytes]) -> bool:
        """Send a request. Return False if the peer is not reachable."""
        ...


@dataclass(slots=True)
class Search:
    """A search for up to MAX_KEYS keys. When it ends, `keys` has those that were not found,
    `denied_by` the peers that answered that they have none of them, and `everywhere` tells whether
    those are all peers. It waits while `has_room()` is false."""

    keys: list[bytes]
    on_found: Callable[[bytes, bytes], None]
    on_end: Callable[[Search], None]
    has_room: Callable[[], bool] = lambda: True
    denied_by: list[str] = field(default_factory=list)
    everywhere: bool = True
    peers: list[str] = field(default_factory=list)  # the first one is being asked
    unanswered: list[bytes] = field(default_factory=list)  # by that peer
    deadline: float = 0.0


class Searches:
    """The running searches of one node."""

    def __init__(self, peers: Peers, answer_s: float) -> None:
        self._peers = peers
        self._answer_s = answer_s
        self._running: dict[int, Search] = {}
        self._waiting: list[Search] = []
        self._requests = 0

    def begin(self, search: Search) -> None:
        """Start a search. It may end within this call."""
        search.peers, search.unanswered = list(self._peers.others()), list(search.keys)
        self._ask(search)

    def answered(
        self, peer_id: str, request: int, keys: Sequence[bytes], values: Sequence[bytes | None]
    ) -> None:
        """Take an answer, which covers the first keys of its request."""
        search = self._running.get(request)
        if search is None or search.peers[0] != peer_id:
            return
        if not keys or list(keys) != search.unanswered[: len(keys)]:  # to an earlier run's request
            return
        del self._running[request], search.unanswered[: len(keys)]
        for key, stored in zip(keys, values, strict=True):
            if stored is not None:
                search.keys.remove(key)
                search.on_found(key, stored)
        if not search.unanswered:
            search.denied_by.append(peer_id)
            self._next_peer(search)
        self._ask(search)

    def tick(self) -> None:
        """Pass over the peers that have not answered in time, and continue waiting searches."""
        waiting, self._waiting = self._waiting, []
        for search in waiting:
            self._ask(search)
        now = self._peers.now()
        for request, search in list(self._running.items()):
            if now >= search.deadline:
                del self._running[request]
                search.everywhere = False
                self._next_peer(search)
                self._ask(search)

    def _ask(self, search: Search) -> None:
        while search.keys and search.peers:
            if not search.has_room():
                self._waiting.append(search)
                return
            self._requests += 1
            if self._peers.ask(search.peers[0], self._requests, search.unanswered):
                search.deadline = self._peers.now() + self._answer_s
                self._running[self._requests] = search
                return
            search.everywhere = False
            self._next_peer(search)
        search.on_end(search)

    @staticmethod
    def _next_peer(search: Search) -> None:
        del search.peers[0]
        search.unanswered = list(search.keys)
