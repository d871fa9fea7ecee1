"""Reads the data that a save has to store: the pieces that the previous tree's blobs lack."""

from __future__ import annotations

import hashlib
import os
from collections import deque
from typing import NamedTuple

from coord.client.files import jobs
from coord.client.files.disk import GONE, Disk
from coord.client.files.errors import ChangedError
from coord.client.files.packs import BATCH_BYTES, Contents
from coord.client.files.scanning import unreadable
from coord.client.files.spool import Spool
from coord.client.files.tree import PIECE_BYTES, Changes, Entry, Piece, Tree


class Missing(NamedTuple):
    """A piece that is not stored yet, by its number in a file."""

    path: str
    entry: Entry
    number: int


def reuse_stored(base: Tree, changes: Changes) -> tuple[Changes, deque[Missing]]:
    """Point changed files to equal pieces in the blobs of `base`, and list the other pieces."""
    # Lower layers also list replaced files, whose blobs may have been deleted since.
    available = set(base.blobs)
    wanted = {piece.digest for entry in changes.values() if entry for piece in entry.pieces}
    stored = {
        digest: layer.pieces[digest]
        for layer in base.layers
        for digest in layer.pieces.keys() & wanted
        if layer.pieces[digest].frame.blob in available
    }
    located = dict(changes)
    missing: dict[bytes, Missing] = {}
    for path, entry in sorted(changes.items()):
        if entry and entry.pieces:
            pieces = tuple(stored.get(p.digest) or Piece(p.digest, p.size) for p in entry.pieces)
            located[path] = entry._replace(pieces=pieces)
            for number, piece in enumerate(pieces):
                if piece.digest not in stored:
                    missing.setdefault(piece.digest, Missing(path, entry, number))
    return located, deque(missing.values())


async def read_missing(disk: Disk, missing: deque[Missing], spool: Spool | None) -> Contents:
    """Yield the missing pieces with their data, which must be what the scan saw."""
    while missing:
        for content in await jobs.run(_read_batch(disk, missing, spool)):
            yield content


def _read_batch(
    disk: Disk, missing: deque[Missing], spool: Spool | None
) -> jobs.Job[list[tuple[Piece, bytes]]]:
    batch, size = [], 0
    while missing and size < BATCH_BYTES:
        path, entry, number = missing.popleft()
        piece = entry.pieces[number]
        try:
            if not (spool and (data := spool.get(piece))):
                with disk.reading(path) as (fd, _):
                    data = os.pread(fd, piece.size, number * PIECE_BYTES)
        except OSError as error:
            raise (_changed(path) if error.errno in GONE else unreadable(path, error)) from error
        if hashlib.sha256(data).digest() != piece.digest:
            raise _changed(path)
        batch.append((piece, data))
        size += piece.size
        yield
    return batch


def _changed(path: str) -> ChangedError:
    return ChangedError(
        f"{path!r} changed while it was being saved. Wait for the process or thread that writes "
        "it before the step returns, or ignore the file"
    )
