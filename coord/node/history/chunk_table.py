"""The chunks of one segment (see `coord.node.history.chunks`). Blocking.

A stored branch always has all its descendants in the same segment, so no segment depends on
another. Methods raise sqlite3.Error, or DamagedError."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Collection, Container, Iterable
from typing import Final

from coord.node.history.chunks import BRANCH, DIGEST_BYTES, MAX_CHILDREN, Chunks, check, children_of
from coord.node.history.records import DamagedError

FORMAT_WITH_CHUNKS: Final = 3
"""A segment gets this format with its first chunk."""

_SCHEMA: Final = (
    "CREATE TABLE IF NOT EXISTS main.chunks (digest BLOB UNIQUE, data BLOB)",
    "CREATE TABLE IF NOT EXISTS main.roots (revision INTEGER PRIMARY KEY, digest BLOB)",
    f"PRAGMA user_version = {FORMAT_WITH_CHUNKS}",
)
_AT_ONCE: Final = 400
_PLACES: Final = ",".join([f"({1 + at * DIGEST_BYTES})" for at in range(MAX_CHILDREN)])


def reachable(roots: str, chunks: str = "chunks") -> str:
    """Return a WITH clause for the table `live (owner, digest)`: the rows of the query `roots`, and
    the descendants of each in the table `chunks`."""
    return f"""
        WITH RECURSIVE places (place) AS (VALUES {_PLACES}), live (owner, digest) AS (
            {roots} UNION SELECT owner, substr(data, place, {DIGEST_BYTES})
            FROM live CROSS JOIN {chunks} USING (digest) CROSS JOIN places
            WHERE substr(live.digest, 1, 1) = x'{BRANCH.hex()}' AND place < length(data)
        )
    """


class ChunkTable:
    """The chunks in a database, and the root of each record that uses them."""

    def __init__(self, db: sqlite3.Connection) -> None:
        self._db = db
        self.exists = False  # the segment keeps this up to date after each transaction

    def create(self) -> None:
        """Make sure that the tables exist, within a transaction."""
        for statement in _SCHEMA:
            self._db.execute(statement)

    def add(self, roots: dict[int, bytes], source: Callable[[set[bytes]], Chunks]) -> None:
        """Store the roots of records by revision. `source` returns the chunks that are lacking."""
        if not roots:
            return
        self.create()
        self._insert("roots", list(roots.items()))
        wanted = set(roots.values())
        while wanted := wanted - self._select(wanted, "''").keys():
            new = source(wanted)
            self._insert("chunks", list(new.items()))
            wanted = children_of(new)

    def get(self, digests: Collection[bytes]) -> Chunks:
        """Return those of these chunks that the segment has."""
        check(found := self._select(digests, "data") if self.exists else {})
        return found

    def collect(
        self, roots: Iterable[bytes], known: Container[bytes] = (), most: int = 1 << 62
    ) -> Chunks | None:
        """Return roots and their descendants, except those that are `known` and theirs. Return None
        if there are more than `most`."""
        found: Chunks = {}
        wanted = set(roots)
        while wanted := {one for one in wanted if one not in found and one not in known}:
            if len(found) + len(wanted) > most:
                return None
            if len(level := self.get(wanted)) < len(wanted):
                raise DamagedError("a chunk is missing")
            found |= level
            wanted = children_of(level)
        return found

    def sweep(self) -> None:
        """Delete the chunks that only deleted records have used."""
        orphans = "DELETE FROM roots WHERE revision NOT IN (SELECT revision FROM records)"
        if self.exists and self._db.execute(orphans).rowcount:
            live = reachable("SELECT 0, digest FROM roots")
            self._db.execute(
                f"{live} DELETE FROM chunks WHERE digest NOT IN (SELECT digest FROM live)"
            )

    def _select(self, digests: Collection[bytes], column: str) -> Chunks:
        ordered, found = sorted(digests), list[bytes]()
        for at in range(0, len(ordered), _AT_ONCE):
            group = ordered[at : at + _AT_ONCE]
            query = f"""
                SELECT group_concat(hex(digest) || hex({column})) FROM chunks
                WHERE digest IN ({",".join("?" * len(group))})
            """
            if items := self._db.execute(query, group).fetchone()[0]:
                found += map(bytes.fromhex, items.decode().split(","))
        return {item[:DIGEST_BYTES]: item[DIGEST_BYTES:] for item in found}

    def _insert(self, table: str, rows: list[tuple[object, bytes]]) -> None:
        for at in range(0, len(rows), _AT_ONCE):
            group = rows[at : at + _AT_ONCE]
            statement = f"REPLACE INTO {table} VALUES {','.join(['(?,?)'] * len(group))}"
            self._db.execute(statement, [field for row in group for field in row])
