"""The pages in which records travel from one store to another, newest first. Blocking."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

import msgpack

from coord.common.records import NamedTuple
from coord.node.history.catalog import Gap
from coord.node.history.chunks import Chunks
from coord.node.history.records import Copied, sealed, unsealed
from coord.node.history.segment import Segment
from coord.node.history.shared_bodies import root_of
from coord.node.history.store import Store
from coord.node.history.terms import CONVERSATION

_PAGE_ROWS: Final = 1_000
_PAGE_BYTES: Final = 512 * 1024
_PAGE_VALUE_BYTES: Final = 8 * 1024 * 1024
_PAGE_CHUNKS: Final = 4_096  # of up to 1 KiB; a single record may have more
_MAX_REMEMBERED_CHUNKS: Final = 250_000
_WINDOW_ROWS: Final = 30_000  # whose terms are kept in memory
_DIGITS: Final = "0123456789abcdef"


class Wanted(NamedTuple):
    """A request for what was recorded in a period, up to the revision `last`."""

    from_ms: int
    to_ms: int
    last: int


class Page(NamedTuple):
    """Records in ascending order, with the `epoch`, the last erasure and the gaps of their store.
    The next page ends at the revision `last`, unless that is 0. No further page has a record from
    after `rest_ms`. `chunks` are those that the records use."""

    epoch: int
    erased: int
    gaps: Sequence[Gap]
    records: Sequence[Copied] = ()
    last: int = 0
    rest_ms: int = 0
    chunks: Mapping[bytes, bytes] = {}

    def encode(self) -> bytes:
        """Return the form in which the page is sent or backed up. It omits empty `chunks`."""
        return sealed(msgpack.packb(self if self.chunks else self[:-1]))

    @staticmethod
    def decode(data: bytes) -> Page:
        """Undo `encode`. Raises DamagedError."""
        page = Page(*unsealed(data))
        records = [Copied(*one) for one in page.records]
        return page._replace(gaps=[Gap(*gap) for gap in page.gaps], records=records)

    def merge_into(self, store: Store) -> bool:
        """Add the records that a store lacks. Return False, and write nothing, if the page is from
        another history or was read before an erasure that the store has applied."""
        if self.epoch != store.epoch or self.erased < store.usage.erased:
            return False
        store.merge(self.records, self.chunks)
        return True


class PageReader:
    """Reads the pages of one store.

    Only a segment's index has the terms of its records, and finding them takes a scan of it. One
    scan therefore serves many pages, and runs in steps so that writes need not wait for it.

    For a receiver that `keeps_all` pages, a page omits the chunks that earlier ones had."""

    def __init__(self, *, keeps_all: bool = False) -> None:
        self._keeps_all = keeps_all
        self._sent: set[bytes] = set()
        self._terms: dict[int, str] = {}  # by revision
        self._number = 0  # of their segment
        self._unscanned = ""
        self._expected: Wanted | None = None  # the request that continues the last one
        self._range = 0, 0  # of its revisions
        self._gaps: Sequence[Gap] = ()

    def read(self, wanted: Wanted, store: Store) -> Page | None:
        """Return a page, or None if this has to be called again."""
        # A store that is filling gaps itself may have gained records outside the range.
        if wanted != self._expected or store.usage.gaps != self._gaps:
            self._expected, self._gaps = wanted, store.usage.gaps
            self._range = _revisions_of(store, wanted)
        first, last = self._range
        page = Page(store.epoch, store.usage.erased, store.usage.gaps)
        segments = store.newest_first()
        for extent, segment in segments:
            revisions = store.attempt(extent, segment.revisions, first, last, _PAGE_ROWS)
            if revisions is None:
                return None
            if revisions:
                records = store.attempt(extent, self._records, extent.number, segment, revisions)
                found = records and store.attempt(extent, self._with_chunks, segment, records)
                if not found:
                    return None
                records, chunks = found
                store.unshared_pages += any(r[7] and CONVERSATION in r[3] for r, _, _ in records)
                last = records[0].row[0] - 1
                rest_ms = max([segment.latest_ms(last), *[older.last_ms for older, _ in segments]])
                self._expected, self._range = wanted._replace(last=last), (first, last)
                return page._replace(records=records, last=last, rest_ms=rest_ms, chunks=chunks)
        self._terms = {}
        return page

    def _with_chunks(self, segment: Segment, records: list[Copied]) -> tuple[list[Copied], Chunks]:
        """Return the newest records whose chunks fit a page, and those chunks."""
        if len(self._sent) > _MAX_REMEMBERED_CHUNKS:
            self._sent.clear()
        while True:
            roots = filter(None, [root_of(one.row[6]) for one in records])
            most = _PAGE_CHUNKS if len(records) > 1 else 1 << 62
            if (chunks := segment.chunks.collect(roots, self._sent, most)) is not None:
                self._sent.update(chunks if self._keeps_all else ())
                return records, chunks
            records = records[-max(1, len(records) // 4) :]

    def _records(self, number: int, segment: Segment, revisions: list[int]) -> list[Copied]:
        if number != self._number or not self._terms.keys() >= set(revisions):
            self._terms = dict.fromkeys(segment.revisions(1, revisions[0], _WINDOW_ROWS), "")
            self._number, self._unscanned = number, _DIGITS
        terms = self._terms
        if not self._unscanned:
            return segment.copies(revisions, terms, _PAGE_BYTES, _PAGE_VALUE_BYTES)
        for revision, word in segment.terms(self._unscanned[0], min(terms), max(terms)):
            if revision in terms:
                terms[revision] += f" {word}"
        self._unscanned = self._unscanned[1:]
        return []


def _revisions_of(store: Store, wanted: Wanted) -> tuple[int, int]:
    """Return the first and the last revision to read.

    A workflow that is recorded again keeps the time of its end. The range therefore reaches to the
    batches on both sides of the period."""
    before, after, within = [(0, -1)], [wanted.last], []
    for extent, segment in store.newest_first():
        if around := store.attempt(extent, segment.around, wanted.from_ms, wanted.to_ms):
            before.append((around[0], -around[1]))
            after.append(around[2] or wanted.last)
            first, last = segment.revisions_within(wanted.from_ms, wanted.to_ms + 1)
            within += [first, last] if last else []
    return min([-max(before)[1], *within]), min(wanted.last, max([min(after), *within]))
