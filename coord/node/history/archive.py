"""The run history in a backup: a sequence of items, each of which starts with its kind.

First comes the `_Start`. Then come the pages, newest first, each followed by those of its large
values that the backup does not have yet. The last page has no records."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Final

import msgpack

from coord.common.records import NamedTuple
from coord.core.base.values import KEY_BYTES, Ref, key_of
from coord.core.history.state import HistorySettings, history_tables
from coord.core.state import State
from coord.node.codec.values import each_ref, plain_of, ref_unpacker
from coord.node.history.blocks import heads_in
from coord.node.history.catalog import Gap
from coord.node.history.chunks import check
from coord.node.history.history import History
from coord.node.history.pages import Page, PageReader, Wanted
from coord.node.history.records import HELD, Copied, DamagedError, unsealed
from coord.node.history.store import ERRORS, Batch, Store
from coord.node.runtime import errors
from coord.node.runtime.state_copy import ReadValues
from coord.storage.values.front import Values
from coord.storage.values.port import count_within
from coord.storage.values.search import MAX_KEYS

_START: Final = b"S"
_PAGE: Final = b"P"
_VALUE: Final = b"V"  # then the key and the stored form, which is empty if the value is lost
_VALUE_BYTES_AT_ONCE: Final = 512 * 1024
_NEVER: Final = 1 << 62
_READ_S: Final = 60.0
_RETRY_MS: Final = 1_000


class _Start(NamedTuple):
    """The state that the history belongs to. No record is of a run that it has erased."""

    revision: int
    wall_ms: int
    erased: int
    epoch: int
    retention_ms: int
    budget_bytes: int


def _start_of(state: State) -> _Start:
    tables = history_tables(state)
    settings = tables.settings
    return _Start(
        state.revision,
        state.wall_ms,
        next(tables.erasures.keys_between(reverse=True), settings.horizon),
        settings.began_wall_ms,
        settings.retention_ms,
        settings.budget_bytes,
    )


def _new_values(page: Page, saved: set[bytes]) -> dict[bytes, int]:
    """Return the sizes of a page's values that are not in `saved`, and add their keys to it."""
    held = HELD.iter_unpack(b"".join([one.row[7] for one in page.records]))
    sizes = {key: size for key, size in held if key not in saved}
    saved.update(sizes)
    return sizes


def items_of_store(
    store: Store,
    state: State,
    saved: set[bytes],
    read: Callable[[Sequence[bytes]], Sequence[bytes | None]],
) -> Iterator[bytes]:
    """The blocking form of `ArchiveWriter.items`, for a store that is up to date with `state`."""
    start, reader = _start_of(state), PageReader(keeps_all=True)
    yield _START + msgpack.packb(start)
    wanted = Wanted(start.wall_ms - start.retention_ms, _NEVER, start.revision)
    while True:
        if (page := reader.read(wanted, store)) is not None:
            yield _PAGE + page.encode()
            for key in _new_values(page, saved):
                yield _VALUE + key + (read([key])[0] or b"")
            if not page.records:
                return
            wanted = wanted._replace(last=page.last)


class ArchiveWriter:
    """The history up to the revision that `state` has at this object's creation."""

    def __init__(self, history: History, state: State, values: Values) -> None:
        self._history = history
        self._values = values
        self._start = _start_of(state)

    async def items(self, saved: set[bytes], read: ReadValues) -> AsyncGenerator[list[bytes]]:
        """Yield the items, a few at a time. `saved` has the keys of the backup's values, and `read`
        returns an empty form for a lost value. Raises CallError."""
        yield [_START + msgpack.packb(self._start)]
        wanted = Wanted(self._history.since_ms, _NEVER, self._start.revision)
        reader, now = PageReader(keeps_all=True), asyncio.get_running_loop().time
        while True:
            began = now()
            try:
                async with asyncio.timeout(_READ_S):
                    page = await self._history.read(partial(reader.read, wanted))
            except TimeoutError as error:
                why = f"cannot read the history: no response from the disk within {_READ_S:g} s"
                raise errors.busy(_RETRY_MS, why) from error
            took_s = now() - began
            if page is not None:
                sizes = _new_values(page, saved)
                with self._values.pin(keys := list(sizes)):
                    yield [_PAGE + page.encode()]
                    while some := keys[:MAX_KEYS]:
                        count = count_within([sizes[key] for key in some], _VALUE_BYTES_AT_ONCE)
                        found = zip(some, await read(some[:count]), strict=False)
                        yield [_VALUE + key + stored for key, stored in found]
                        del keys[:count]
                if not page.records:
                    return
                wanted = wanted._replace(last=page.last)
            await asyncio.sleep(took_s)


class ArchiveReader:
    """Checks the history in a backup of a `revision`, and can restore it. Blocking. `saved` has the
    keys of the state's values. `runs` stays None if the backup has no history."""

    def __init__(self, revision: int, saved: set[bytes]) -> None:
        self.runs: int | None = None
        self.missing_values = 0
        self.gaps: set[Gap] = set()
        self._revision = self._last = revision
        self._saved = saved
        self._awaited: dict[bytes, Ref] = {}
        self._is_complete = False

    def read(self, items: Iterable[bytes], directory: Path | None) -> Iterator[tuple[bytes, bytes]]:
        """Yield the key and the stored form of each value. With a `directory`, write the records
        there. Raises DamagedError, or OSError if that fails."""
        start = None
        with closing(Store(directory)) as store:
            for item in items:
                try:
                    found = self._checked(item[:1], item[1:])
                except Exception as error:  # items of any shape can have valid checksums
                    raise DamagedError(str(error)) from error
                if isinstance(found, _Start):
                    if directory is not None and found.epoch:
                        _write(store, start := found, 0, ())
                elif isinstance(found, Page):
                    if start is not None:
                        _merge(store, found)
                elif found[1]:
                    yield found
            if self.runs is not None and not self._is_complete:
                raise DamagedError("it ends early")
            if start is not None:
                _write(store, start, start.revision, self.gaps)

    def _checked(self, kind: bytes, body: bytes) -> _Start | Page | tuple[bytes, bytes]:
        if kind == _START and self.runs is None:
            start, self.runs = _Start(*map(int, msgpack.unpackb(body))), 0
            if start.revision != self._revision:
                raise DamagedError("it belongs to another state")
            return start
        if kind == _PAGE and self.runs is not None and not (self._awaited or self._is_complete):
            page = Page.decode(body)
            check(page.chunks)
            self.runs += sum([self._runs_in(one) for one in reversed(page.records)])
            self.gaps.update(page.gaps)
            self._is_complete = not page.records
            return page
        key, stored = body[:KEY_BYTES], body[KEY_BYTES:]
        if kind != _VALUE or (ref := self._awaited.pop(key, None)) is None:
            raise DamagedError("a part is missing or out of order")
        if stored and key_of(plain_of(ref, stored)) != key:
            raise DamagedError(f"value {key[:8].hex()} does not match its hash")
        self.missing_values += not stored
        return key, stored

    def _runs_in(self, record: Copied) -> int:
        """Check a record, and await its values."""
        revision, _, _, _, _, head, body, _, _ = record.row
        if not 0 < revision <= self._last:
            raise DamagedError("its records are out of order")
        self._last = revision - 1
        if body is not None:
            unsealed(body, ref_unpacker(each_ref(self._await)))
        return len(heads_in(unsealed(head))) * record.is_listed

    def _await(self, ref: Ref) -> None:
        if ref.key not in self._saved:
            self._saved.add(ref.key)
            self._awaited[ref.key] = ref


def _merge(store: Store, page: Page) -> None:
    """The store decides what is listed: a record may have been superseded during the backup."""
    records = [one._replace(is_listed=bool(one.row[8])) for one in page.records]
    try:
        store.merge(records, page.chunks)
    except LookupError as error:
        raise DamagedError(str(error)) from error
    except ERRORS as error:
        raise OSError(0, f"run history: {error}") from error


def _write(store: Store, start: _Start, revision: int, gaps: Iterable[Gap]) -> None:
    """Advance the catalog. The horizon marks the state's erasures as applied."""
    settings = HistorySettings(
        True, start.retention_ms, start.budget_bytes, start.epoch, horizon=start.erased
    )
    own = [
        Gap(gap.from_ms, min(gap.to_ms, start.wall_ms), gap.reason, revision)
        for gap in sorted(gaps)
        if gap.from_ms <= start.wall_ms
    ]
    store.write(Batch(settings, revision, start.wall_ms, [], own, sync=True))
    if store.usage.problem:
        raise OSError(0, store.usage.problem)
