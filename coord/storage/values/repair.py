"""The fetching of missing values: after damage, and for a snapshot from another node."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from coord.storage.values.front import Values
from coord.storage.values.search import MAX_KEYS, Search

_SEARCHES_AT_ONCE: Final = 4


class Repair:
    """Works through the missing values in rounds. `on_round()` is called when one has ended."""

    def __init__(self, values: Values, on_round: Callable[[], None]) -> None:
        self._values = values
        self._missing = values.inventory.missing
        self._on_round = on_round
        self._queue: list[bytes] = []
        self._running = 0
        self._advancing = False
        self._in_round = False
        self._retry_at = 0.0
        self._not_found: dict[bytes, Search] = {}  # the last search for each key

    def tick(self, now: float) -> None:
        """Start a round if one is due, or continue one that waited for the store."""
        if not self._missing:
            self._not_found.clear()
        elif not self._in_round:
            if now >= self._retry_at:
                self._retry_at = now + self._values.limits.repair_s
                self._not_found = {k: s for k, s in self._not_found.items() if k in self._missing}
                self._begin(list(self._missing))
            elif len(self._missing) > len(self._not_found):
                self._begin([key for key in self._missing if key not in self._not_found])
        self._advance()

    def restart(self) -> None:
        """Search for all missing values now, whatever the peers have answered before."""
        self._not_found.clear()
        self._begin(list(self._missing))
        self._advance()

    def is_settled(self, peer_id: str) -> bool:
        """Return whether the peer has answered that it lacks every value that is still missing."""
        searches = self._not_found
        return all(key in searches and peer_id in searches[key].denied_by for key in self._missing)

    @property
    def lost(self) -> int:
        """The number of values in use that no member has."""
        in_use = self._values.inventory.is_in_use
        return sum(
            search.everywhere and key in self._missing and in_use(key)
            for key, search in self._not_found.items()
        )

    def _begin(self, keys: list[bytes]) -> None:
        self._queue, self._in_round = keys, True

    def _advance(self) -> None:
        if self._advancing:  # a search has ended within the call that began it
            return
        self._advancing = True
        while self._queue and self._running < _SEARCHES_AT_ONCE and self._values.writer.has_room:
            keys = [key for key in self._queue[-MAX_KEYS:] if key in self._missing]
            del self._queue[-MAX_KEYS:]
            if keys:
                self._running += 1
                self._look_here(keys)
        self._advancing = False
        if self._in_round and not self._queue and not self._running:
            self._in_round = False
            self._on_round()

    def _look_here(self, keys: list[bytes]) -> None:
        """Look in the remains of a replaced store first."""
        values = self._values

        def looked(copies: dict[bytes, bytes | None]) -> None:
            self._queue += keys[len(copies) :]
            lacking = [key for key in copies if key in self._missing]
            values.search(
                Search(lacking, values.supply, self._ended, lambda: values.writer.has_room)
            )

        values.read_here(keys, values.limits.batch_bytes, looked)

    def _ended(self, search: Search) -> None:
        self._running -= 1
        self._not_found.update(dict.fromkeys(search.keys, search))
        self._advance()
