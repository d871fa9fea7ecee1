"""The in-memory form of a stored directory tree."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import AsyncIterable, Sequence
from functools import cached_property
from itertools import chain
from typing import Final, Literal, NamedTuple, Protocol, TypeAlias

PIECE_BYTES: Final = 1024 * 1024
"""The size of every piece of a file except the last, and the most that a frame holds."""

MODE_BITS: Final = 0o777
"""The permissions that are kept. The setuid, setgid and sticky bits are not."""

MAX_ENTRIES: Final = 500_000
MAX_BLOBS: Final = 500


class Blobs(Protocol):
    """The storage that holds trees."""

    async def put(self, pieces: AsyncIterable[bytes]) -> str:
        """Store a blob of at most 64 MiB, and return its name: 64 hex digits."""
        ...

    async def chunk(self, name: str, number: int) -> bytes:
        """Return one chunk of a blob. All but the last have `CHUNK_BYTES` bytes."""
        ...


class Frame(NamedTuple):
    """A range of a blob that holds pieces, compressed together.

    `size` is the frame's uncompressed size, and `pack_size` that of all frames in the blob."""

    blob: str
    start: int
    length: int
    size: int
    pack_size: int


NOT_STORED: Final = Frame("", 0, 0, 0, 0)


class Piece(NamedTuple):
    """A part of a file: its SHA-256 digest, its size, and its place in an uncompressed frame."""

    digest: bytes
    size: int
    frame: Frame = NOT_STORED
    offset: int = 0


class Entry(NamedTuple):
    """A file, directory or symbolic link. Fields that do not apply to its kind are empty."""

    kind: Literal["file", "directory", "symlink"]
    mode: int = 0
    size: int = 0
    mtime_ns: int = 0
    digest: bytes = b""
    target: str = ""
    pieces: tuple[Piece, ...] = ()


Changes: TypeAlias = dict[str, Entry | None]
"""New entries by relative POSIX path. None means that the path was removed."""


class Layer:
    """The changes in one blob's manifest, and the manifest's uncompressed size."""

    def __init__(self, blob: str, changes: Changes, size: int) -> None:
        self.blob = blob
        self.changes = changes
        self.size = size

    @cached_property
    def pieces(self) -> dict[bytes, Piece]:
        """The pieces of its files, by digest."""
        return {p.digest: p for entry in self.changes.values() if entry for p in entry.pieces}


class Tree:
    """An immutable stored tree: the result of applying its layers, oldest first.

    `usage` has the bytes of files that each pack holds, by the pack's blob and size."""

    def __init__(
        self,
        layers: Sequence[Layer],
        entries: dict[str, Entry],
        usage: Counter[tuple[str, int]],
    ) -> None:
        self.layers = tuple(layers)
        self.entries = entries
        self.usage = usage
        self.name = layers[-1].blob if layers else ""
        self.size = usage.total()
        manifests = [layer.blob for layer in reversed(layers)]
        self.blobs = (*manifests, *sorted({blob for blob, _ in usage}.difference(manifests)))

    def changed(self, layers: Sequence[Layer], *changes: Changes) -> Tree:
        """Return a tree with other layers, and with changes applied to these entries."""
        entries, usage = self.entries.copy(), self.usage.copy()
        for path, entry in chain.from_iterable(each.items() for each in changes):
            if old := entries.pop(path, None):
                for piece in old.pieces:
                    usage[piece.frame.blob, piece.frame.pack_size] -= piece.size
            if entry:
                entries[path] = entry
                for piece in entry.pieces:
                    usage[piece.frame.blob, piece.frame.pack_size] += piece.size
        return Tree(layers, entries, +usage)

    def __repr__(self) -> str:
        return f"<Tree {self.name[:12]!r}: {len(self.entries)} entries, {self.size} bytes>"


EMPTY: Final = Tree((), {}, Counter())


def file_entry(mode: int, mtime_ns: int, pieces: tuple[Piece, ...]) -> Entry:
    """Return the entry of a file. Its digest is that of its only piece, or of their digests."""
    if len(pieces) == 1:
        return Entry("file", mode, pieces[0].size, mtime_ns, pieces[0].digest, "", pieces)
    digest = hashlib.sha256(b"".join(piece.digest for piece in pieces)).digest()
    return Entry("file", mode, sum(piece.size for piece in pieces), mtime_ns, digest, "", pieces)


def parents_of(path: str) -> list[str]:
    """Return the directories above a relative path."""
    return [path[:at] for at, character in enumerate(path) if character == "/"]


def is_same(a: Entry | None, b: Entry | None) -> bool:
    """Return whether two entries are equal apart from their times and where they are stored."""
    if a is None or b is None or a is b:
        return a is b
    return (
        a.digest == b.digest
        and a.size == b.size
        and a.kind == b.kind
        and a.mode == b.mode
        and a.target == b.target
    )


def diff(old: Tree, new: Tree) -> Changes:
    """Return the changes that turn one tree into another, ignoring the times of files."""
    changes: Changes = {path: None for path in old.entries if path not in new.entries}
    for path, entry in new.entries.items():
        if not is_same(old.entries.get(path), entry):
            changes[path] = entry
    return changes
