"""The deadlines of everything that ends or begins by itself.

Theory of operation. A key is filed under a time, in a slot of 64 ms. When a key is armed again for
later, as with every heartbeat, only its new deadline is recorded; the key is filed again when the
old time comes. So renewing a lease moves nothing. (A key whose new deadline is much later, as that
of a task when it ends, is moved at once. That is cheaper than to open its slot and find that it is
not due.)

Finding what is due costs the same however many keys there are and were. Under load a node has
millions of keys, and a million of them can be due at the same moment. Three rules ensure this:

- Slots are opened one at a time, after all earlier slots are finished. Only then are their keys
  sorted.
- A slot holds up to 2,048 unsorted keys. Further keys are sorted as they arrive, so an overfull
  slot opens as fast as a full one.
- At most 512 keys are filed under a time that is not their deadline. Beyond that, renewed keys are
  moved at once. So thousands of leases that were due at the same moment never have to be filed
  again together.

A disarmed key is removed at once. Due keys come out in the order (deadline, key), regardless of
history: the order is the same on every node, including one restored from a snapshot.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from coord.core.base.sharded import ShardedDict
from coord.core.base.sorted_keys import SortedKeys

# A kind is a number that a domain assigns to one sort of timer. It also decides the order of timers
# that are due in the same millisecond. The state depends on that order, so a kind never changes.
# All idents of one kind have the same type, so keys can always be compared.
TimerKey = tuple[int, Any]
Entry = tuple[int, TimerKey]  # the time under which a key is filed, and the key

_SLOT_BITS: Final = 6
_FAR_MS: Final = 60_000  # keys armed for this much later are moved at once
_MAX_UNSORTED: Final = 2_048  # per slot
_MAX_STALE: Final = 512  # keys filed under a time before their deadline
_NEVER: Final = 1 << 62


class Timers:
    """A set of timers: at most one deadline per key, in integer milliseconds of one clock."""

    __slots__ = (
        "_crowd",
        "_crowds",
        "_deadlines",
        "_max_stale",
        "_max_unsorted",
        "_near",
        "_opened",
        "_order",
        "_quiet_until",
        "_slots",
        "_stale",
    )

    def __init__(self, max_unsorted: int = _MAX_UNSORTED, max_stale: int = _MAX_STALE) -> None:
        self._max_unsorted = max_unsorted
        self._max_stale = max_stale
        self._deadlines: ShardedDict[TimerKey, int] = ShardedDict()
        # The keys that are filed before their deadline, with the time under which they are.
        self._stale: dict[TimerKey, int] = {}
        self._slots: dict[int, dict[TimerKey, int]] = {}  # with the times they are filed at
        self._crowds: dict[int, SortedKeys[Entry]] = {}  # keys that did not fit; none is empty
        self._order: SortedKeys[int] = SortedKeys()  # the numbers of all slots
        self._opened = -1  # the last opened slot; keys filed there or before are near
        self._near: SortedKeys[Entry] = SortedKeys()
        self._crowd: SortedKeys[Entry] = SortedKeys()  # of the slot opened last: near too
        # Nothing is filed under an earlier time. Most searches for due keys end here.
        self._quiet_until = _NEVER

    def __len__(self) -> int:
        return len(self._deadlines)

    def arm(self, kind: int, ident: Any, deadline_ms: int) -> None:
        """Set or move the deadline of a key."""
        key = (kind, ident)
        before = self._deadlines.put(key, deadline_ms)
        if before is None:
            self._file(key, deadline_ms)
            return
        filed = self._stale.pop(key, before)
        if 0 < deadline_ms - filed <= _FAR_MS and len(self._stale) < self._max_stale:
            self._stale[key] = filed
        elif deadline_ms != filed:
            self._take_out(key, filed)
            self._file(key, deadline_ms)

    def disarm(self, kind: int, ident: Any) -> None:
        """Remove the deadline of a key, if it has one."""
        key = (kind, ident)
        deadline_ms = self._deadlines.discard(key)
        if deadline_ms is not None:
            self._take_out(key, self._stale.pop(key, deadline_ms))

    def deadline_of(self, kind: int, ident: Any) -> int | None:
        return self._deadlines.get((kind, ident))

    def deadlines(self) -> Iterator[tuple[TimerKey, int]]:
        """Yield every key with its deadline, in no particular order."""
        return self._deadlines.unsorted_items()

    def next_deadline_ms(self, until_ms: int) -> int | None:
        """Return the earliest deadline, if it is not after `until_ms`. Otherwise return a time
        after `until_ms`, but not after that deadline, at which to ask again. Return None if no key
        has a deadline."""
        if not self._deadlines.size:
            return None
        due = self._first_due(until_ms)
        return due[0] if due is not None else self._quiet_until

    def pop_due(self, now_ms: int) -> TimerKey | None:
        """Remove and return the first key whose deadline is not after `now_ms`."""
        if now_ms < self._quiet_until or not self._deadlines.size:
            return None
        due = self._first_due(now_ms)
        if due is None:
            return None
        key = due[1]
        self._pop_nearest()
        self._deadlines.pop(key)
        return key

    def _first_due(self, until_ms: int) -> Entry | None:
        """Return the first entry by (deadline, key), if it is due by then. Keys that are filed
        before it but not due yet are filed again."""
        if until_ms < self._quiet_until:
            return None
        last = until_ms >> _SLOT_BITS
        while True:
            nearest = self._nearest()
            if nearest is None:
                if not len(self._order):
                    self._quiet_until = _NEVER
                    return None
                first = self._order.first()
                if first > last:
                    self._quiet_until = first << _SLOT_BITS
                    return None
                self._open_first()
                continue
            at_ms, key = nearest
            if at_ms > until_ms:
                self._quiet_until = at_ms
                return None
            deadline_ms = self._deadlines[key]
            if deadline_ms == at_ms:
                return nearest
            self._pop_nearest()
            del self._stale[key]
            self._file(key, deadline_ms)

    def _nearest(self) -> Entry | None:
        """Return the first entry of the opened slots."""
        if not len(self._crowd):
            return self._near.first() if len(self._near) else None
        first = self._crowd.first()
        return min(first, self._near.first()) if len(self._near) else first

    def _pop_nearest(self) -> None:
        near, crowd = self._near, self._crowd
        if not len(crowd) or (len(near) and near.first() < crowd.first()):
            near.pop_first()
        else:
            crowd.pop_first()

    def _open_first(self) -> None:
        """Open the first slot. All earlier slots are finished."""
        number = self._order.pop_first()
        self._opened = number
        self._near.update([(at_ms, key) for key, at_ms in self._slots.pop(number).items()])
        crowd = self._crowds.pop(number, None)
        if crowd is not None:
            self._crowd = crowd

    def _file(self, key: TimerKey, at_ms: int) -> None:
        if at_ms < self._quiet_until:  # noqa: PLR1730 - `min` takes five times as long
            self._quiet_until = at_ms
        number = at_ms >> _SLOT_BITS
        if number <= self._opened:
            self._near.add((at_ms, key))
            return
        keys = self._slots.get(number)
        if keys is None:
            self._slots[number] = {key: at_ms}
            self._order.add(number)
        elif len(keys) < self._max_unsorted:
            keys[key] = at_ms
        else:
            crowd = self._crowds.get(number)
            if crowd is None:
                crowd = self._crowds[number] = SortedKeys()
            crowd.add((at_ms, key))

    def _take_out(self, key: TimerKey, filed_ms: int) -> None:
        """Remove a key from the place where it is filed."""
        number = filed_ms >> _SLOT_BITS
        if number <= self._opened:
            self._take_near((filed_ms, key))
            return
        keys = self._slots[number]
        if key in keys:
            del keys[key]
        else:
            crowd = self._crowds[number]
            crowd.remove((filed_ms, key))
            if not len(crowd):
                del self._crowds[number]
        if not keys and number not in self._crowds:
            del self._slots[number]
            self._order.remove(number)

    def _take_near(self, entry: Entry) -> None:
        if len(self._crowd) and entry in self._crowd:
            self._crowd.remove(entry)
        else:
            self._near.remove(entry)
