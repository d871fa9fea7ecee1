"""The state digest: a short text that is equal on two nodes exactly if their states are equal.

It is a BLAKE2b hash over every row of every table in canonical order. The digester reads a frozen
view in slices, so a large state can be digested while batches are still being applied, and the
digest is that of a single moment. Row sizes differ by a factor of more than ten thousand, so a
slice is measured in characters and not in rows, and a row larger than a slice is digested in
parts."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from hashlib import blake2b
from types import TracebackType
from typing import Any, Final

from coord.core.base.sizes import weight_of
from coord.core.snapshot import NamedRow, StateView
from coord.core.state import State

_DIGEST_BYTES: Final = 16
_SLICE_CHARS: Final = 32 * 1024
_ROWS_AT_ONCE: Final = 64


class Digester:
    """An iterator that digests the state as of its creation. It yields None after every slice
    except the last one, and then the digest (32 hexadecimal digits). A caller that does not read it
    to the end must `close` it."""

    def __init__(self, state: State, slice_chars: int = _SLICE_CHARS) -> None:
        self.revision = state.revision
        self._view = StateView(state)
        self._slice_chars = slice_chars
        self._rows: list[NamedRow] = []  # read but not yet digested; the next one is last
        self._parts: Iterator[str] = iter(())  # of a large row
        self._hash = blake2b(digest_size=_DIGEST_BYTES)
        self._finished = False

    def __iter__(self) -> Digester:
        return self

    def __next__(self) -> str | None:
        if self._finished:
            raise StopIteration
        parts: list[str] = []
        size = 0
        while size < self._slice_chars:
            # Only the last row of a read can be very large: the view ends its slice after it.
            row = self._rows.pop() if len(self._rows) > 1 else None
            part = self._next_part() if row is None else _text(row)
            if part is None:
                break
            parts.append(part)
            size += len(part) or self._slice_chars
        if not parts:
            self._finished = True
            return self._hash.hexdigest()
        self._hash.update("".join(parts).encode())
        return None

    def _next_part(self) -> str | None:
        """Return a row with its line end, or a part of one. Return an empty text if a bounded
        search found no row, and None at the end."""
        part = next(self._parts, None)
        if part is not None:
            return part
        if not self._rows and not self._read():
            return None
        if not self._rows:
            return ""
        row = self._rows.pop()
        if self._rows or weight_of(row) <= self._slice_chars:
            return _text(row)
        self._parts = _line(row, self._slice_chars)
        return next(self._parts)

    def _read(self) -> bool:
        rows = self._view.next_rows(_ROWS_AT_ONCE)
        if rows is None:
            return False
        self._rows = rows[::-1]
        return True

    def __enter__(self) -> Digester:
        return self

    def __exit__(
        self,
        exc_type: type[BaseException] | None,
        exc: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()

    def close(self) -> None:
        """Close the view. It is safe to call this twice."""
        self._finished = True
        self._view.close()


class RowDigest:
    """The same digest, for a caller that reads a view itself and passes on all its rows."""

    def __init__(self, slice_chars: int = 2 * _SLICE_CHARS) -> None:
        self._slice_chars = slice_chars
        self._rows: deque[tuple[NamedRow, bool]] = deque()  # and whether each is large
        self._parts: Iterator[str] = iter(())  # of a large row
        self._hash = blake2b(digest_size=_DIGEST_BYTES)

    def add(self, rows: list[NamedRow]) -> None:
        """Queue the result of one `StateView.next_rows`."""
        for row in rows:
            # Only the last row of a read can be very large: the view ends its slice after it.
            self._rows.append((row, row is rows[-1] and weight_of(row) > self._slice_chars))

    def step(self) -> bool:
        """Digest a slice of the queued rows. Return False if there were none."""
        parts: list[str] = []
        size = 0
        while size < self._slice_chars:
            part = next(self._parts, None)
            if part is None:
                if not self._rows:
                    break
                row, is_large = self._rows.popleft()
                if is_large:
                    self._parts = _line(row, _SLICE_CHARS)
                    continue
                part = _text(row)
            parts.append(part)
            size += len(part)
        self._hash.update("".join(parts).encode())
        return bool(parts)

    def text(self) -> str:
        """Return the digest. `step` must have returned False since the last `add`."""
        return self._hash.hexdigest()


def _text(row: NamedRow) -> str:
    # Unlike repr(), ascii() gives the same text for integers, text, bytes and tuples in every
    # version of Python.
    return ascii(row) + "\n"


def _line(row: Any, max_chars: int) -> Iterator[str]:
    yield from _ascii_parts(row, max_chars)
    yield "\n"


def _ascii_parts(value: Any, max_chars: int) -> Iterator[str]:
    """Yield ascii(value) in parts of roughly `max_chars` characters at most."""
    if isinstance(value, bytes | str) and len(value) > max_chars:
        yield from _ascii_pieces(value, max_chars)
    elif isinstance(value, tuple) and weight_of(value) > max_chars:
        yield "("
        for place, item in enumerate(value):
            if place:
                yield ", "
            yield from _ascii_parts(item, max_chars)
        yield ",)" if len(value) == 1 else ")"
    else:
        yield ascii(value)


def _ascii_pieces(value: Any, max_chars: int) -> Iterator[str]:
    """Yield ascii(value) of bytes or text in pieces. The quotes that ascii() chooses depend on the
    whole value. So each piece is extended by quote characters that make ascii() choose as it would
    for the whole, and these are cut off again."""
    begin = "b" if isinstance(value, bytes) else ""
    single: Any = b"'" if begin else "'"
    double: Any = b'"' if begin else '"'
    if single in value and double not in value:
        quote, mark, end = '"', single, "'\""
    else:
        quote, mark, end = "'", double + single, "\"\\''"
    yield begin + quote
    for at in range(0, len(value), max_chars):
        yield ascii(value[at : at + max_chars] + mark)[len(begin) + 1 : -len(end)]
    yield quote


def digest(state: State) -> str:
    """Return the digest, computed in one go."""
    result = None
    for result in Digester(state):  # noqa: B007 - the last one is wanted
        pass
    return result or ""
