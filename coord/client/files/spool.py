"""Copies of the pieces that scans have read, for files that change faster than they are saved."""

from __future__ import annotations

import os
import tempfile
import weakref
from pathlib import Path

from coord.client.files.tree import Piece


class Spool:
    """A temporary file without a name, which is closed when this object is dropped."""

    def __init__(self, folder: Path) -> None:
        self._file = tempfile.TemporaryFile(dir=folder)  # noqa: SIM115
        self._offsets: dict[bytes, int] = {}
        weakref.finalize(self, self._file.close)

    def add(self, piece: Piece, data: bytes) -> None:
        if piece.digest not in self._offsets:
            self._offsets[piece.digest] = self._file.tell()
            self._file.write(data)
            self._file.flush()

    def get(self, piece: Piece) -> bytes | None:
        offset = self._offsets.get(piece.digest)
        return None if offset is None else os.pread(self._file.fileno(), piece.size, offset)
