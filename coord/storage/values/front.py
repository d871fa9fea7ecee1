"""A node's values, as the event loop uses them. Nothing here blocks.

A read tries memory, then the store, then the other nodes. Without a store, all values stay in
memory. `coord.storage.values.upkeep` does the work in the background.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Any

from coord.storage.values.cache import ValueCache
from coord.storage.values.errors import StoreReplacedError, ValueUnavailableError
from coord.storage.values.inventory import Inventory, Pin
from coord.storage.values.port import StoreWorker, ValueStore, count_within
from coord.storage.values.search import MAX_KEYS, Search, Searches
from coord.storage.values.writer import ValueLimits, Writer

ReadDone = Callable[[list[bytes] | ValueUnavailableError], None]


class Values:
    """The values of one node, by key and in their stored form."""

    def __init__(self, limits: ValueLimits | None = None) -> None:
        self.limits = limits or ValueLimits()
        self.inventory = Inventory()
        self.writer = Writer(self.limits)
        self.worker: StoreWorker | None = None
        self.searches: Searches | None = None
        self.released_bytes = 0  # of all references that the state has dropped so far
        self.replacements: list[str] = []  # why the store had to start again, each time
        # Takes over some of the garbage, which stays in the store, and returns the rest.
        self.adopt: Callable[[list[bytes]], list[bytes]] = lambda garbage: garbage
        self.adopted: Collection[bytes] = ()  # it may change during an iteration
        self.damaged = 0  # copies found damaged or missing since the start
        self.scans = 0  # completed scans for damage
        self._referenced_bytes = 0
        self._cache = ValueCache(self.limits.cache_bytes)
        self._store: ValueStore | None = None
        self._fatal: Callable[[BaseException], None] = lambda _: None
        self._reads: set[_Read] = set()
        self._closed = False

    def attach(
        self, store: ValueStore, worker: StoreWorker, fatal: Callable[[BaseException], None]
    ) -> None:
        """Use a store from now on. `fatal` gets the errors after which the node has to stop."""
        self._store, self.worker, self._fatal = store, worker, fatal
        self.writer.attach(worker, self.store_failed)

    def close(self) -> None:
        """Fail the reads that wait, and all later ones that memory cannot answer."""
        self._closed = True
        for read in list(self._reads):
            read.fail(lost=False)

    # For the state machine

    def put(self, key: bytes, stored: bytes) -> None:
        """Keep a value of the entry that is being applied. It is readable immediately."""
        self._referenced_bytes += len(stored)
        if self.inventory.add(key):
            self.writer.add(key, stored)
        if self.worker is not None:
            self._cache.add(key, stored)

    def note_referenced(self, size: int) -> None:
        """Note the total size of the state's references after an entry. This only schedules garbage
        collection, so it need not be exact."""
        if size < self._referenced_bytes:
            self.released_bytes += self._referenced_bytes - size
        self._referenced_bytes = size

    # For readers

    def cached(self, key: bytes) -> bytes | None:
        """Return a value if it is in memory."""
        stored = self._cache.get(key)
        return self.writer.pending.get(key) if stored is None else stored

    async def read(self, keys: Sequence[bytes]) -> list[bytes]:
        """Return values, in order, from memory, the disk or other nodes. The caller bounds their
        total size. Raises ValueUnavailableError."""
        future: asyncio.Future[list[bytes] | ValueUnavailableError]
        future = asyncio.get_running_loop().create_future()
        self.request(keys, lambda outcome: None if future.done() else future.set_result(outcome))
        outcome = await future
        if isinstance(outcome, ValueUnavailableError):
            raise outcome
        return outcome

    def request(self, keys: Sequence[bytes], done: ReadDone) -> None:
        """Do the same as `read`, but call back with the outcome, possibly within this call."""
        read = _Read(keys, done, self._reads, self.pin(keys))
        for key in keys:
            if (stored := self.cached(key)) is not None:
                read.found(key, stored)
        if not read.lacking:
            read.finish()
        elif self._closed:
            read.fail(lost=False)
        else:
            self.read_here(list(read.lacking), None, lambda found: self._continue(read, found))

    def pin(self, keys: Iterable[bytes] | None = None) -> Pin:
        """Protect `keys` or, by default, everything that the state refers to from now on."""
        return self.inventory.pin(keys)

    @property
    def used_bytes(self) -> int:
        """The space that values take on this node, including garbage and `reusable_bytes`."""
        return self.writer.pending_bytes + (self._store.size_bytes if self._store else 0)

    @property
    def reusable_bytes(self) -> int:
        """The space within the store that new values can take."""
        return self._store.reusable_bytes if self._store else 0

    # For upkeep and for peers

    def read_here(
        self,
        keys: Sequence[bytes],
        max_bytes: int | None,
        done: Callable[[dict[bytes, bytes | None]], None],
    ) -> None:
        """Call back with this node's own copy of each key, or of the first keys up to `max_bytes`.
        A value that should be here and is not becomes missing."""
        # Taken now, because these may be written and leave memory after the store was read.
        in_memory = [self.writer.pending.get(key) for key in keys]

        def read(outcome: Any) -> None:
            if isinstance(outcome, BaseException):
                self.store_failed(outcome)
                return
            found = [a if b is None else b for a, b in zip(in_memory, outcome, strict=False)]
            count = count_within([len(stored or b"") for stored in found], max_bytes)
            copies = dict(zip(keys[:count], found, strict=False))
            self._compare(copies)
            done(copies)

        if self.worker is None:
            read([None] * len(keys))
        else:
            self.worker.run(lambda store: store.read(keys, max_bytes), read)

    def supply(self, key: bytes, stored: bytes) -> None:
        """Store a value if it is missing."""
        if self.inventory.supplied(key):
            self.writer.add(key, stored)

    def search(self, search: Search) -> None:
        """Look for values on the other nodes."""
        if self.searches is None:
            search.on_end(search)
        else:
            self.searches.begin(search)

    def drop(self, keys: list[bytes]) -> None:
        """Remove garbage from memory."""
        for key in keys:
            self._cache.discard(key)
        if self.worker is None:
            self.writer.discard(keys)

    def store_failed(self, error: BaseException) -> None:
        """Handle an error of the store other than a full disk."""
        if isinstance(error, StoreReplacedError):
            self.replacements.append(str(error))
            self._lose([*self.inventory, *self.adopted])
        else:
            self._fatal(error)

    def _lose(self, keys: list[bytes]) -> None:
        """Record that the store lacks these keys. Adopted ones return to the inventory until its
        next sweep, so that they are repaired too."""
        inventory, pending = self.inventory, self.writer.pending
        before = len(inventory.missing)
        inventory.add_stored([key for key in keys if key in self.adopted])
        inventory.lose([key for key in keys if key not in pending])
        self.damaged += len(inventory.missing) - before

    def _compare(self, copies: dict[bytes, bytes | None]) -> None:
        """Correct the inventory by what a read has found."""
        for key, stored in copies.items():
            if stored is None:
                self._lose([key])
                copies[key] = self.cached(key)
            if (copy := copies[key]) is not None:
                self.supply(key, copy)

    def _continue(self, read: _Read, copies: dict[bytes, bytes | None]) -> None:
        """Take the copies of this node, and search for the rest, a few keys at a time."""

        def found(key: bytes, stored: bytes) -> None:
            self.supply(key, stored)
            self._cache.add(key, stored)
            read.found(key, stored)

        def ended(search: Search) -> None:
            if search.keys:
                read.fail(lost=search.everywhere)
            else:
                self._continue(read, {})

        for key, stored in copies.items():
            if stored is not None:
                found(key, stored)
        if read.lacking:
            self.search(Search(list(read.lacking)[:MAX_KEYS], found, ended))
        else:
            read.finish()


class _Read:
    """A read in progress. It is in `running` until it ends, which it does once."""

    def __init__(
        self, keys: Sequence[bytes], done: ReadDone, running: set[_Read], pin: Pin
    ) -> None:
        self._keys = keys
        self._done = done
        self._running = running
        self._pin = pin
        self._found: dict[bytes, bytes] = {}
        self.lacking = dict.fromkeys(keys)
        running.add(self)

    def found(self, key: bytes, stored: bytes) -> None:
        self._found[key] = stored
        self.lacking.pop(key, None)

    def finish(self) -> None:
        self._end([self._found[key] for key in self._keys])

    def fail(self, *, lost: bool) -> None:
        self._end(ValueUnavailableError(next(iter(self.lacking)), lost=lost))

    def _end(self, outcome: list[bytes] | ValueUnavailableError) -> None:
        if self in self._running:
            self._running.remove(self)
            self._pin.release()
            self._done(outcome)
