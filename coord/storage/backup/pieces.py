"""The files of a continuous backup. A *piece* holds consecutive committed log entries.

A *chain* is the sequence of pieces that began with one scheduled backup, and is named after it. It
continues past later backups, and across failovers. Two leaders may store the same entries, so
pieces can overlap. A piece without entries records that nothing was written for a while.

A piece has the file format of a backup. Each chunk is an entry: index (8) and data. The manifest
describes the state after the last entry, unless its `applied_index` is 0. The file's name takes the
place of the digest, so that encryption also authenticates the name."""

from __future__ import annotations

import re
from collections.abc import Iterable
from contextlib import suppress
from typing import Final, NamedTuple

from coord.storage.backup.ancestry import BRANCH_DIGITS, Ancestry
from coord.storage.backup.destination import PIECE_SUFFIX, SUFFIX, Destination
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.errors import BackupExistsError, DamagedBackupError
from coord.storage.backup.format import BackupReader, BackupWriter
from coord.storage.backup.manifest import Manifest

# The branch and the term share one number, so names with and without a branch have the same parts.
_TERM_DIGITS: Final = 12
_NAME: Final = re.compile(
    rf"(.+)\.(\d+)-(\d+)-(?:(\d{{{BRANCH_DIGITS}}})(?=\d{{{_TERM_DIGITS}}}))?(\d+)-(\d+)"
    + re.escape(PIECE_SUFFIX),
    re.ASCII,
)
_INDEX_BYTES: Final = 8

LogEntry = tuple[int, bytes]
"""The index and the data of an entry for the state machine. Raft's own entries are omitted."""


class Piece(NamedTuple):
    """What the name of a piece says. `chain` is the name of the chain's first backup. The piece has
    the entries after the index `after` up to `last`, which is of `term`. No later entry had been
    acknowledged at the Unix time `until_ms`. `branch` is that of the leader that wrote it."""

    chain: str
    after: int
    last: int
    term: int
    until_ms: int
    branch: str = ""

    @property
    def name(self) -> str:
        term = f"{self.branch}{self.term:0{_TERM_DIGITS}}" if self.branch else self.term
        numbers = f"{self.after:012}-{self.last:012}-{term}-{self.until_ms}"
        return f"{self.chain.removesuffix(SUFFIX)}.{numbers}{PIECE_SUFFIX}"


def pieces_among(names: Iterable[str]) -> list[Piece]:
    """Return the pieces among these file names, ordered by chain and index."""
    found = filter(None, map(_NAME.fullmatch, names))
    return sorted(
        Piece(one[1] + SUFFIX, int(one[2]), int(one[3]), int(one[5]), int(one[6]), one[4] or "")
        for one in found
    )


def write_piece(
    destination: Destination,
    piece: Piece,
    manifest: Manifest,
    entries: Iterable[LogEntry],
    key: BackupKey | None,
    ancestry: Ancestry | None = None,
) -> None:
    """Store a piece. Blocks, and raises BackupError."""
    upload = destination.upload(piece.name)
    try:
        writer = BackupWriter(upload.write, manifest, key, ancestry)
        for index, data in entries:
            writer.add_chunk(index.to_bytes(_INDEX_BYTES) + data)
        writer.finish(piece.name)
        with suppress(BackupExistsError):  # the reply to an earlier attempt was lost
            upload.commit()
    finally:
        upload.abort()


def read_piece(
    destination: Destination, piece: Piece, key: BackupKey | None
) -> tuple[Manifest, list[LogEntry]]:
    """Return the manifest and the entries of an intact piece. Blocks, and raises BackupError."""
    with destination.reading(piece.name) as read:
        reader = BackupReader(read, destination.path(piece.name), key)
        entries = [
            (int.from_bytes(chunk[:_INDEX_BYTES]), chunk[_INDEX_BYTES:])
            for chunk in reader.chunks()
        ]
        if reader.finish().digest != piece.name:
            raise DamagedBackupError(reader.name, "it has the content of another file")
    return reader.manifest, entries
