"""The watchers of one node, and the delivery of each log entry's changes to them.

A watcher is either *live* and has new changes queued for it, or *behind* and reads them from the
history when its stream can take more. A watcher whose queue would exceed a limit gives it up and is
behind from then on, so a slow one costs no memory."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from itertools import takewhile
from operator import eq
from typing import Final

from coord.core.base.access import beginning_with
from coord.core.kv.changes import KeyChange, read_changes
from coord.core.kv.store import KvStore
from coord.core.state import State
from coord.node.runtime.key_watches.events import MESSAGE_BYTES, Batch, Change, Interest, changes_in
from coord.node.runtime.shares import Shares

MAX_WATCHERS: Final = 100_000  # on one node; one user or connection has at most half
MAX_QUEUED_BYTES: Final = 1024 * 1024  # for one watcher, beyond the events of one log entry
MAX_HELD_BYTES: Final = 64 * 1024 * 1024  # for all watchers; shared events count once
MAX_COMPARISONS: Final = 50_000  # of a key with a range, for one log entry

_KEY_BYTES_PER_PLACE: Final = 1_024  # a watcher with long keys counts as several
_REFERENCE_BYTES: Final = 8


class Watcher:
    """One watch. `wake` tells its stream that it has something to send.

    A live watcher receives nothing before `next_revision`. One that is `behind` needs everything
    from there on, after what is queued."""

    __slots__ = (
        "behind",
        "fragments",
        "id_field",
        "interest",
        "is_ready",
        "next_revision",
        "queue",
        "queued_bytes",
        "wake",
        "watch_id",
    )

    def __init__(
        self, interest: Interest, next_revision: int, wake: Callable[[Watcher], None]
    ) -> None:
        self.interest = interest
        self.next_revision = next_revision
        self.wake = wake
        self.behind = False
        self.queue: list[Batch] = []
        self.queued_bytes = 0
        # ---- for its stream
        self.watch_id = 0
        self.id_field = b""
        self.fragments = False
        self.is_ready = False


_Groups = dict[Interest, dict[Watcher, None]]


class WatchHub:
    """All watchers, indexed by key. A range is filed under the prefix that all its keys share, so
    finding those of a key takes one lookup for each length of prefix that is in use."""

    def __init__(self, state: State) -> None:
        self._state = state
        self.count = 0
        self.held_bytes = 0
        self.events_sent = 0
        self.fell_behind = 0  # how often a watcher did
        self._places = Shares(MAX_WATCHERS)
        self._by_key: dict[bytes, _Groups] = {}
        self._by_prefix: dict[bytes, _Groups] = {}
        self._prefix_lengths: Counter[int] = Counter()

    def add(self, watcher: Watcher, owner: str) -> bool:
        """Add a watcher, which is behind if it starts in the past. Return False if the node or the
        owner has too many."""
        if not self._places.try_take(owner, _places_of(watcher.interest)):
            return False
        index, name = self._place_of(watcher.interest)
        if index is self._by_prefix and name not in index:
            self._prefix_lengths[len(name)] += 1
        index.setdefault(name, {}).setdefault(watcher.interest, {})[watcher] = None
        self.count += 1
        store = self._state.kv
        watcher.behind = watcher.next_revision <= max(store.history.last_revision, store.compacted)
        return True

    def remove(self, watcher: Watcher, owner: str) -> None:
        """Remove a watcher, which then has nothing more to send."""
        interest = watcher.interest
        self._places.give_back(owner, _places_of(interest))
        self._release(watcher, len(watcher.queue))
        watcher.behind = False
        self.count -= 1
        index, name = self._place_of(interest)
        groups = index[name]
        del groups[interest][watcher]
        if not groups[interest]:
            del groups[interest]
        if not groups:
            del index[name]
            if index is self._by_prefix:
                self._prefix_lengths[len(name)] -= 1
                if not self._prefix_lengths[len(name)]:
                    del self._prefix_lengths[len(name)]

    def _place_of(self, interest: Interest) -> tuple[dict[bytes, _Groups], bytes]:
        low, high = interest.low, interest.high
        if high == low + b"\0":
            return self._by_key, low
        if high is None:
            return self._by_prefix, b""
        if beginning_with(low).end == high:
            return self._by_prefix, low
        shared = sum(takewhile(bool, map(eq, low, high, strict=False)))
        return self._by_prefix, low[:shared]

    # ---- live watchers

    def on_applied(self) -> None:
        """Queue the changes of the last log entry for the watchers that are interested."""
        if self.count and (rows := self._state.ctx.key_changes):
            self._publish(rows)

    def on_restored(self, state: State) -> None:
        """Continue with a state from a snapshot. Its history has the changes in between."""
        published, self._state = self._state.key_revision, state
        self._all_fall_behind(published + 1)

    def _publish(self, rows: list[KeyChange]) -> None:
        matched = self._match(changes_in(rows))
        if matched is None:
            self._all_fall_behind(rows[0][0])
            return
        for interest, (watchers, changes) in matched.items():
            batch = Batch(changes, interest.prev_kv)
            for watcher in watchers:
                if watcher.behind:
                    continue
                if watcher.next_revision <= batch.first:
                    self._offer(watcher, batch)
                elif watcher.next_revision <= batch.last:
                    later = [one for one in changes if one.revision >= watcher.next_revision]
                    self._offer(watcher, Batch(later, interest.prev_kv))

    def _match(
        self, changes: list[Change]
    ) -> dict[Interest, tuple[Iterable[Watcher], list[Change]]] | None:
        """Return the watchers and the changes of each interest, or None if that is too much work
        for one turn of the event loop."""
        matched: dict[Interest, tuple[Iterable[Watcher], list[Change]]] = {}
        left = MAX_COMPARISONS
        for change in changes:
            key = change.key
            lengths = [length for length in self._prefix_lengths if length <= len(key)]
            found = [self._by_key.get(key), *[self._by_prefix.get(key[:n]) for n in lengths]]
            left -= len(self._prefix_lengths)
            for groups in filter(None, found):
                left -= len(groups)
                if left < 0:
                    return None
                for interest, watchers in groups.items():
                    if change.is_of(interest):
                        matched.setdefault(interest, (watchers, []))[1].append(change)
            if left < 0:
                return None
        return matched

    def _offer(self, watcher: Watcher, batch: Batch) -> None:
        is_slow = watcher.queued_bytes > MAX_QUEUED_BYTES
        if is_slow or (not batch.holders and self.held_bytes + batch.size > MAX_HELD_BYTES):
            self._fall_behind(watcher, batch.first)
            return
        self.held_bytes += _REFERENCE_BYTES if batch.holders else _REFERENCE_BYTES + batch.size
        batch.holders += 1
        watcher.queue.append(batch)
        watcher.queued_bytes += batch.size
        if not watcher.is_ready:
            watcher.wake(watcher)

    def take(self, watcher: Watcher, last: int) -> list[Batch]:
        """Remove and return the first queued batches up to the revision `last`: as many as fit a
        response, or a larger one alone."""
        count = size = 0
        for batch in watcher.queue:
            size += batch.size
            if batch.first > last or (count and size > MESSAGE_BYTES):
                break
            count += 1
        return self._release(watcher, count)

    def _release(self, watcher: Watcher, count: int) -> list[Batch]:
        batches = watcher.queue[:count]
        del watcher.queue[:count]
        for batch in batches:
            batch.holders -= 1
            watcher.queued_bytes -= batch.size
            self.held_bytes -= _REFERENCE_BYTES if batch.holders else _REFERENCE_BYTES + batch.size
        return batches

    # ---- watchers that are behind

    def _all_fall_behind(self, missed: int) -> None:
        """Let all watchers continue from the history, because changes from the revision `missed`
        on were not published."""
        for index in (self._by_key, self._by_prefix):
            for groups in index.values():
                for watchers in groups.values():
                    for watcher in watchers:
                        if not watcher.behind:
                            self._fall_behind(watcher, max(missed, watcher.next_revision))

    def _fall_behind(self, watcher: Watcher, missed: int) -> None:
        watcher.next_revision = watcher.queue[0].first if watcher.queue else missed
        watcher.behind = True
        self.fell_behind += 1
        self._release(watcher, len(watcher.queue))
        if not watcher.is_ready:
            watcher.wake(watcher)


def compact_revision(watcher: Watcher, store: KvStore) -> int:
    """Return the revision to report to a watcher that is behind and cannot catch up, or 0.

    The changes at the compacted revision itself are gone too. The result is always after the
    watcher's own revision, so that a client that retries there makes progress."""
    if watcher.next_revision > store.compacted:
        return 0
    return max(store.compacted, watcher.next_revision + 1, 1)


def catch_up(watcher: Watcher, state: State, last: int) -> Batch | None:
    """Advance a watcher that is behind by one page of the history, at most to the revision `last`.
    Return the events of the page, if it has any."""
    interest = watcher.interest
    last = min(last, state.key_revision)
    page = read_changes(state.kv, interest.low, interest.high, watcher.next_revision, last)
    watcher.next_revision = max(watcher.next_revision, page.through + 1)
    watcher.behind = watcher.next_revision <= state.key_revision
    changes = [change for change in changes_in(page.changes) if change.is_of(interest)]
    return Batch(changes, interest.prev_kv) if changes else None


def _places_of(interest: Interest) -> int:
    return 1 + (len(interest.low) + len(interest.high or b"")) // _KEY_BYTES_PER_PLACE
