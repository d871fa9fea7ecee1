"""Loads trees from blobs, and stores a tree as changes to another."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Iterable, Mapping, Sequence
from contextlib import aclosing
from functools import partial

from coord.client.blobs.chunks import off_loop
from coord.client.files import encoding, merging, packs
from coord.client.files.errors import FilesError, TooLargeError, damaged
from coord.client.files.tree import (
    EMPTY,
    MAX_BLOBS,
    MAX_ENTRIES,
    NOT_STORED,
    Blobs,
    Changes,
    Entry,
    Layer,
    Piece,
    Tree,
    is_same,
)


async def load_tree(blobs: Blobs, name: str) -> Tree:
    """Return the tree whose head is the blob `name`, or `EMPTY` for an empty name."""
    if not name:
        return EMPTY
    source = _FirstChunks(blobs)
    head = await source.header(name)
    parents = await asyncio.gather(*map(source.header, head.parents))
    manifests = [header.manifest for header in (*parents, head)]
    if sum(manifest.size for manifest in manifests) > encoding.MAX_MANIFEST_BYTES:
        raise damaged(f"the manifests of tree {name} are too large")
    layers: list[Layer] = []
    async with aclosing(packs.read_frames(source, manifests)) as batches:
        async for batch in batches:
            for manifest, packed in batch:
                layers.append(await off_loop(partial(encoding.decode, manifest, packed)))
                if sum(len(layer.changes) for layer in layers) > 2 * MAX_ENTRIES:
                    raise damaged(f"the manifests of tree {name} are too large")
    return await off_loop(partial(_assemble, layers))


class _FirstChunks:
    """Keeps the chunks that were fetched for their headers, because most also hold the manifest."""

    def __init__(self, blobs: Blobs) -> None:
        self.put = blobs.put
        self._blobs = blobs
        self._chunks: dict[tuple[str, int], bytes] = {}

    async def header(self, name: str) -> encoding.Header:
        self._chunks[name, 0] = await self.chunk(name, 0)
        return encoding.decode_header(name, self._chunks[name, 0])

    async def chunk(self, name: str, number: int) -> bytes:
        return self._chunks.get((name, number)) or await self._blobs.chunk(name, number)


def _assemble(layers: Sequence[Layer]) -> Tree:
    tree = EMPTY.changed(layers, *(layer.changes for layer in layers))
    if problem := _problem(tree.entries, tree.entries):
        raise damaged(problem)
    if len(tree.entries) > MAX_ENTRIES or len(tree.blobs) > MAX_BLOBS:
        raise damaged(f"tree {tree.name} has too many files or blobs")
    return tree


def _problem(entries: Mapping[str, Entry], paths: Iterable[str]) -> str | None:
    """Return why one of the paths cannot be part of a tree with these entries, or None."""
    for path in paths:
        entry = entries[path]
        parent, slash, name = path.rpartition("/")
        if name in ("", ".", "..") or "\0" in name or (slash and not parent):
            return f"{path!r} is not a path inside the directory"
        if slash and (parent not in entries or entries[parent].kind != "directory"):
            return f"{path!r} is inside {parent!r}, which is not a directory"
        if entry.kind == "symlink" and (not entry.target or "\0" in entry.target):
            return f"the link {path!r} has no valid target"
    return None


async def read_file(blobs: Blobs, entry: Entry) -> AsyncGenerator[bytes]:
    """Yield the verified content of a stored file, in parts of at most 1 MiB."""
    async with aclosing(packs.read_pieces(blobs, entry.pieces)) as contents:
        async for _, data in contents:
            yield data


async def derive_tree(blobs: Blobs, base: Tree, changes: Changes) -> Tree:
    """Store `base` with changes whose entries come from other stored trees."""
    for path, entry in changes.items():
        if entry and any(piece.frame is NOT_STORED for piece in entry.pieces):
            raise FilesError(f"the content of {path!r} has not been stored")
    return await store_tree(blobs, base, changes, None)


async def store_tree(
    blobs: Blobs, base: Tree, changes: Changes, new_contents: packs.Contents | None
) -> Tree:
    """Store `base` with changes. `new_contents` yields each piece that is `NOT_STORED`."""
    changes = {path: entry for path, entry in changes.items() if entry != base.entries.get(path)}
    if not changes:
        return base
    draft = await off_loop(partial(_draft, base, changes))
    moved = _pieces_in(merging.packs_to_rewrite(draft), draft.entries)

    async def contents() -> packs.Contents:
        for source in (new_contents, packs.read_pieces(blobs, moved)):
            if source is not None:
                async with aclosing(source):
                    async for content in source:
                        yield content

    stored, inline = await packs.write_pieces(blobs, contents())

    def encode() -> tuple[Sequence[Layer], bytes]:
        located = dict(changes)
        for path, entry in (draft.entries if moved else changes).items():
            if entry and any(piece.digest in stored for piece in entry.pieces):
                pieces = tuple(stored.get(piece.digest, piece) for piece in entry.pieces)
                located[path] = entry._replace(pieces=pieces)
        result = base.changed((), located)
        parents, merged = merging.merge_layers(base.layers, located, result.entries)
        if len({*result.blobs, *(layer.blob for layer in parents), encoding.HEAD}) > MAX_BLOBS:
            raise TooLargeError(f"the files do not fit in {MAX_BLOBS} blobs")
        return parents, encoding.encode(parents, merged)

    parents, start = await off_loop(encode)
    name = await blobs.put(_stream((start, inline)))

    def decode() -> Tree:
        # The result is built from the stored bytes, so it equals what another worker will load.
        manifest = encoding.decode_header(name, start).manifest
        layer = encoding.decode(manifest, start[manifest.start :])
        return (base if parents else EMPTY).changed([*parents, layer], layer.changes)

    return await off_loop(decode)


def _draft(base: Tree, changes: Changes) -> Tree:
    """Return the new tree before anything is stored, or raise if it is not valid."""
    draft = base.changed((), changes)
    replaced = (
        base.entries[path]
        for path, entry in changes.items()
        if path in base.entries and not is_same(entry, base.entries[path])
    )
    may_orphan = any(entry.kind == "directory" for entry in replaced)
    paths = draft.entries if may_orphan else [path for path in changes if changes[path]]
    if problem := _problem(draft.entries, paths):
        raise FilesError(f"the changes do not fit the other files: {problem}")
    if len(draft.entries) > MAX_ENTRIES:
        raise TooLargeError(f"a tree cannot have more than {MAX_ENTRIES:,} files and folders")
    return draft


def _pieces_in(blobs: set[str], entries: Mapping[str, Entry]) -> list[Piece]:
    """Return the distinct pieces that the entries use in some packs, in the order of storage."""
    if not blobs:
        return []
    found = {p.digest: p for e in entries.values() for p in e.pieces if p.frame.blob in blobs}
    return sorted(found.values(), key=lambda piece: (piece.frame, piece.offset))


async def _stream(parts: Iterable[bytes]) -> AsyncGenerator[bytes]:
    for part in parts:
        yield part
