"""The keys that a node knows, and which of them are garbage. Pure.

A *census* marks every key of one state. Writing or loading a snapshot meets them all anyway, so
each snapshot has one. Censuses are numbered, and a key keeps the number that was current when it
was last marked or put. A reference enters the state only with a put, or as a copy of one that is
there. So once census n of the state is complete, every key in use has a number of at least n.

Garbage is whatever is below the census of the state, of each retained snapshot, and of each pin.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator
from typing import Final

from coord.storage.values.marks import Marks

_SWEEP_SLICE: Final = 2_500
_GARBAGE: Final = -1  # below every census


class Pin:
    """Protects values from garbage collection until it is released. Also a context manager."""

    def __init__(self, pins: set[Pin], census: int, keys: Iterable[bytes] | None) -> None:
        self._pins = pins
        self.census = census
        self.keys = None if keys is None else frozenset(keys)
        pins.add(self)

    def narrow(self, keys: Iterable[bytes]) -> None:
        """Protect only these keys from now on."""
        self.keys = frozenset(keys)

    def release(self) -> None:
        """End the protection. Idempotent."""
        self._pins.discard(self)

    def __enter__(self) -> Pin:
        return self

    def __exit__(self, *_: object) -> None:
        self.release()


class Inventory:
    """The keys that are stored, about to be stored, or `missing`."""

    def __init__(self) -> None:
        self._marks = Marks()
        self.missing: dict[bytes, None] = {}  # a set with a defined order
        self._imported: set[bytes] = set()  # known only from snapshots that are not installed
        self._current = 0
        self._of_state = 0
        self._of_snapshots: dict[int, int] = {}  # by log index
        self._pins: set[Pin] = set()
        self._unswept: list[bytes] | None = None  # possible garbage; None between sweeps
        self._later: Iterator[list[bytes]] = iter(())  # the rest of this sweep
        self._swept_below = 0
        self._spared_by: set[Pin] = set()  # pins that kept garbage in the last sweep

    def __len__(self) -> int:
        return len(self._marks)

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._marks)

    def __contains__(self, key: bytes) -> bool:
        return self._marks.get(key) is not None

    # Keys

    def add(self, key: bytes) -> bool:
        """Record a put. Return whether the value has to be written."""
        is_new = self._marks.put(key, self._current)
        self._imported.discard(key)
        return self.supplied(key) or is_new

    def add_stored(self, keys: Iterable[bytes]) -> None:
        """Record keys that are in the store, without knowing that anything refers to them."""
        self._marks.add_unmarked(keys)

    def supplied(self, key: bytes) -> bool:
        """Record that the value of a key is at hand. Return whether it was missing."""
        if key not in self.missing:
            return False
        del self.missing[key]
        return True

    def lose(self, keys: Iterable[bytes]) -> None:
        """Record that the store lacks these keys. Unknown ones are ignored."""
        self.missing.update((key, None) for key in keys if key in self)

    def is_in_use(self, key: bytes) -> bool:
        """Return whether the state may refer to a key."""
        return self._census_of(key) >= self._of_state

    # Censuses

    def begin_census(self) -> int:
        """Return the number of a new census."""
        self._current += 1
        return self._current

    def mark(self, keys: Iterable[bytes]) -> None:
        """Record that the state of a running census refers to these keys."""
        for key in self._marks.put_all(keys, self._current):
            self.missing[key] = None

    def mark_imported(self, key: bytes) -> None:
        """Record that a received snapshot refers to a key."""
        if self._census_of(key) == _GARBAGE:
            self._imported.add(key)
        self.mark([key])

    def drop_earlier_imports(self) -> None:
        """Make garbage of what abandoned transfers have fetched and the present one does not need.
        A node that cannot catch up takes no snapshot, so nothing else would collect it."""
        for key in [key for key in self._imported if self._census_of(key) < self._current]:
            self._imported.remove(key)
            self._marks.put(key, _GARBAGE)
            self.sweep_again()

    def end_import(self, *, published: bool) -> None:
        """Record the end of a transfer. If it was abandoned, the fetched values stay for the next
        one, and the others are no longer missing."""
        if published:
            self._imported.clear()
        for key in self._imported.intersection(self.missing):
            self._forget(key)

    def state_counted(self, census: int) -> None:
        """Record that a census of the applied state is complete."""
        self._of_state = census

    def snapshot_added(self, index: int, census: int) -> None:
        """Keep the values of the snapshot at `index`. Census 0 keeps everything."""
        self._of_snapshots[index] = census

    def snapshots_purged(self, keep: int) -> None:
        """Record that only the newest `keep` snapshots are left."""
        self._of_snapshots = dict(sorted(self._of_snapshots.items())[-keep:])

    @property
    def older_census(self) -> int | None:
        """The census of the oldest retained snapshot, or None unless there are several."""
        return min(self._of_snapshots.values()) if len(self._of_snapshots) > 1 else None

    def pin(self, keys: Iterable[bytes] | None = None) -> Pin:
        """Protect `keys` or, by default, everything that the state refers to from now on."""
        return Pin(self._pins, self._of_state, keys)

    def pin_snapshot(self, index: int) -> Pin:
        """Protect the values of a retained snapshot, and all later ones."""
        return Pin(self._pins, self._of_snapshots.get(index, 0), None)

    # Garbage

    def sweep(self, most: int, busy: Container[bytes] = ()) -> list[bytes] | None:
        """Forget up to `most` keys that are garbage and return them, or None if the sweep is
        complete. One call examines a bounded number of keys. Those in `busy` stay."""
        floor = self._floor()
        if self._unswept is None:
            if floor <= self._swept_below and self._spared_by <= self._pins:
                return None
            self._later, self._swept_below, self._spared_by = self._marks.below(floor), floor, set()
            self._unswept = next(self._later)
        listing = [(pin, pin.keys) for pin in self._pins if pin.keys is not None]
        garbage: list[bytes] = []
        for _ in range(min(_SWEEP_SLICE, len(self._unswept))):
            key = self._unswept.pop()
            census = self._marks.get(key)
            if census is None or census >= floor:
                continue
            if sparing := [pin for pin, keys in listing if key in keys]:
                self._spared_by.update(sparing)
            elif key not in busy:
                self._forget(key)
                garbage.append(key)
                if len(garbage) == most:
                    break
        self._unswept = self._unswept or next(self._later, None)
        return garbage

    def watch_sweep(self) -> Callable[[], bool]:
        """Return a function that reports whether all keys that the last census of the state did not
        meet have been swept."""
        census = self._of_state
        return lambda: self._swept_below >= census and self._unswept is None and not self._spared_by

    def sweep_again(self) -> None:
        """Start another sweep after the present one: it has left garbage behind."""
        self._swept_below = _GARBAGE

    def _census_of(self, key: bytes) -> int:
        census = self._marks.get(key)
        return _GARBAGE if census is None else census

    def _forget(self, key: bytes) -> None:
        self._marks.remove(key)
        self.missing.pop(key, None)
        self._imported.discard(key)

    def _floor(self) -> int:
        pinned = [pin.census for pin in self._pins if pin.keys is None]
        return min([self._of_state, *self._of_snapshots.values(), *pinned])
