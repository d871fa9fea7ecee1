"""The eviction of some consumers from a segment (see `coord.node.history.consumers`). Blocking.

The other records move to the preceding segment, and the file is deleted as in any eviction. That
frees all of its space, and keeps the number of files small. SQLite does the work for each record,
without the GIL. Functions raise sqlite3.Error, or DamagedError."""

from __future__ import annotations

import sqlite3
from collections import Counter
from collections.abc import Container, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Final

from coord.common.records import NamedTuple
from coord.node.history.catalog import Extent
from coord.node.history.chunk_table import reachable
from coord.node.history.consumers import PART, PREFIX, UNKNOWN
from coord.node.history.records import HELD, MIN_VALUE_BYTES, DamagedError
from coord.node.history.segment import Segment

_ROW_BYTES: Final = 100  # of a record's keys and index entries
_CHUNK_BYTES: Final = 40
_SAMPLED_VALUES: Final = 16_384  # of those that fill the budget; the error is about 1%
_MAX_TENANTS: Final = 256  # of a segment; smaller ones count only toward their queue


class Contents(NamedTuple):
    """The bytes in a database, and a sample of the `HELD` entries, by the consumer's path."""

    sizes: Counter[str]
    held: dict[str, bytes]

    def charged(self, adopted: Container[bytes], counted: set[bytes]) -> Counter[str]:
        """Return the bytes that count against the budget. Skip the values that are `counted`, and
        add the others to that set."""
        sizes = self.sizes.copy()
        for path, held in self.held.items():
            for key, size in HELD.iter_unpack(held):
                if key in adopted and key not in counted:
                    counted.add(key)
                    sizes[path] += size
        return sizes


def contents_of(segment: Segment, budget_bytes: int) -> Contents:
    """Measure what each consumer has in a segment."""
    db, sizes, held = segment.db, Counter[str](), dict[str, bytearray]()
    rows = f"length(head) + length(search) + length(error) + length(body) + {_ROW_BYTES}"
    chunks = reachable("SELECT path, digest FROM roots JOIN owners USING (revision)")
    with _owners(db, "main"):
        found = _by_path(db, f"SELECT path, sum({rows}) FROM owners JOIN records USING (revision)")
        if segment.chunks.exists:
            size = f"sum(length(data) + {_CHUNK_BYTES})"
            query = f"{chunks} SELECT owner AS path, {size} FROM live JOIN chunks USING (digest)"
            found += _by_path(db, query)
        query = "SELECT path, group_concat(hex(entries), '') FROM held JOIN owners USING (revision)"
        values = [(path, _sampled(digits, budget_bytes)) for path, digits in _by_path(db, query)]
    db.execute("PRAGMA shrink_memory")  # old segments are rarely read
    weights = Counter[str]()
    for path, number in found:
        weights[path] += int(number)
    for path, entries in values:
        weights[path] += sum([size for _, size in HELD.iter_unpack(entries)])
    named = dict(weights.most_common(_MAX_TENANTS))
    for path, number in found:
        sizes[path if path in named else path[: 2 * PART]] += int(number)
    for path, entries in values:
        held.setdefault(path if path in named else path[: 2 * PART], bytearray()).extend(entries)
    return Contents(sizes, {path: bytes(entries) for path, entries in held.items()})


def _sampled(digits: str, budget_bytes: int) -> bytes:
    """Return a sample of hexadecimal `HELD` entries, with sizes that have the same expected total.
    It has all large values. Python's salted hash chooses among the others: the same ones in each
    segment, and none that users could predict."""
    unit = max(budget_bytes // _SAMPLED_VALUES, MIN_VALUE_BYTES)
    return b"".join(
        HELD.pack(key, max(size, unit))
        for key, size in HELD.iter_unpack(bytes.fromhex(digits))
        if hash(key) % unit < max(size, MIN_VALUE_BYTES)
    )


def copy_others(source: Segment, target: Segment, evicted: Sequence[str]) -> int:
    """Durably add the records of `source` to `target`, except those of the evicted paths. Return
    their number."""
    db, kept = target.db, "revision IN (SELECT revision FROM owners)"
    statements = [
        f"INSERT INTO records SELECT * FROM source.records WHERE {kept}",
        f"INSERT INTO held SELECT * FROM source.held WHERE {kept}",
        """
            INSERT INTO terms (rowid, words) SELECT doc, group_concat(term, ' ') FROM owner_terms
            WHERE +doc IN (SELECT revision FROM owners) GROUP BY doc
        """,
        """
            REPLACE INTO batches SELECT * FROM source.batches
            WHERE EXISTS (SELECT 1 FROM owners WHERE revision BETWEEN first AND last)
        """,
    ]
    with _attached(source, db), _owners(db, "source"), target.transaction():
        for path in evicted:
            db.execute("DELETE FROM owners WHERE substr(path, 1, ?) = ?", (len(path), path))
        count: int = db.execute("SELECT count(*) FROM owners").fetchone()[0]
        roots = f"FROM source.roots WHERE {kept}"
        if source.chunks.exists and db.execute(f"SELECT 1 {roots} LIMIT 1").fetchall():
            target.chunks.create()
            statements += [
                f"INSERT INTO main.roots SELECT * {roots}",
                f"""
                    {reachable(f"SELECT 0, digest {roots}", "source.chunks")}
                    INSERT OR IGNORE INTO main.chunks
                    SELECT digest, data FROM live JOIN source.chunks USING (digest)
                """,
            ]
        for statement in statements:
            db.execute(statement)
    target.sync()
    target.unshared_from = 1
    return count


def checked_bounds(segment: Segment, extent: Extent, last: int) -> tuple[int, int]:
    """Return `Segment.bounds`, after checking that a catalog up to the revision `last` covers the
    segment. If the newest catalog is lost, an older one lacks the records that have moved since."""
    ends = [f"(SELECT {end}(serial) FROM records)" for end in ("min", "max")]
    lowest, highest = segment.db.execute(f"SELECT {', '.join(ends)}").fetchone()
    bounds = segment.bounds()
    if bounds[1] > last or (
        bounds[1] and not extent.first_serial <= lowest <= highest <= extent.last_serial
    ):
        raise DamagedError("it is newer than the catalog")
    return bounds


@contextmanager
def _attached(source: Segment, db: sqlite3.Connection) -> Iterator[None]:
    """Make a segment readable as the schema `source`. Its own connection keeps the lock."""
    source.sync()
    name = ":memory:" if source.path is None else f"{source.path.absolute().as_uri()}?immutable=1"
    db.execute("ATTACH ? AS source", (name,))
    try:
        if source.path is None:
            db.deserialize(source.db.serialize(), name="source")
        yield
    finally:
        db.execute("DETACH source")


@contextmanager
def _owners(db: sqlite3.Connection, schema: str) -> Iterator[None]:
    """Provide the path of each record as the table `owners`, and all terms as `owner_terms`."""
    try:
        db.executescript(f"""
            CREATE VIRTUAL TABLE temp.owner_terms USING fts5vocab({schema}, terms, instance);
            CREATE TABLE temp.owners (revision INTEGER PRIMARY KEY, path TEXT);
            INSERT OR IGNORE INTO owners SELECT doc, substr(term, {len(PREFIX) + 1})
                FROM owner_terms CROSS JOIN {schema}.records ON revision = doc
                WHERE term >= '{PREFIX}' AND term <= '{PREFIX}g';
            INSERT OR IGNORE INTO owners SELECT revision, '{UNKNOWN}' FROM {schema}.records;
        """)
        yield
    finally:
        for table in ("owners", "owner_terms"):
            with suppress(sqlite3.Error):
                db.execute(f"DROP TABLE IF EXISTS temp.{table}")


def _by_path(db: sqlite3.Connection, query: str) -> list[tuple[str, str]]:
    """Group a query for a path and an aggregate, and return both as text."""
    pairs = f"WITH pairs (path, total) AS ({query} GROUP BY path)"
    joined = db.execute(f"{pairs} SELECT group_concat(path || ' ' || total) FROM pairs").fetchone()
    items = [item.partition(" ") for item in joined[0].decode().split(",")] if joined[0] else []
    return [(path, total) for path, _, total in items]
