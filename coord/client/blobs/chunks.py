"""Cuts what users upload into chunks, and writes downloads to files, without blocking the loop."""

from __future__ import annotations

import asyncio
import contextlib
import io
import os
import stat
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import IO, Any, TypeAlias, TypeVar

from coord.common import clock, textfiles
from coord.common.atomic_files import replacing
from coord.common.pointers import CHUNK_BYTES

BlobSource: TypeAlias = (
    bytes
    | bytearray
    | memoryview
    | os.PathLike[str]
    | IO[bytes]
    | Iterable[bytes]
    | AsyncIterable[bytes]
)
BlobTarget: TypeAlias = str | os.PathLike[str] | IO[bytes]

T = TypeVar("T")


def known_size(source: BlobSource) -> int:
    """Return the size of bytes or of a regular file, and 0 if only reading would tell."""
    if isinstance(source, bytes | bytearray | memoryview):
        return memoryview(source).nbytes
    if isinstance(source, os.PathLike):
        found = Path(source).stat()
        return found.st_size if stat.S_ISREG(found.st_mode) else 0
    return 0


async def chunks_of(source: BlobSource) -> AsyncGenerator[bytes]:
    """Yield full chunks, and in the end one that is shorter or empty."""
    if isinstance(source, str | io.TextIOBase):
        raise TypeError(
            "a blob holds bytes, not text: pass text.encode(), a pathlib.Path, or a file opened "
            "with 'rb'"
        )
    if isinstance(source, bytes | bytearray | memoryview):
        for chunk in _cut([source]):
            yield chunk
    elif isinstance(source, AsyncIterable):
        pending = bytearray()
        async for piece in source:
            for chunk in _full_chunks(pending, piece):
                yield chunk
        yield bytes(pending)
    else:
        chunks = _cut(_pieces(source))
        while (following := await off_loop(partial(next, chunks, None))) is not None:
            yield following


def _pieces(source: Any) -> Iterator[Any]:
    if isinstance(source, os.PathLike):
        with textfiles.open_binary(source) as file:
            yield from _pieces(file)
    elif hasattr(source, "read"):
        yield from iter(partial(source.read, CHUNK_BYTES), b"")
    else:
        yield from source


def _cut(pieces: Iterable[Any]) -> Iterator[bytes]:
    pending = bytearray()
    for piece in pieces:
        yield from _full_chunks(pending, piece)
    yield bytes(pending)


def _full_chunks(pending: bytearray, piece: Any) -> Iterator[bytes]:
    """Add a piece to the pending bytes, and yield every chunk that this fills."""
    if not isinstance(piece, bytes | bytearray | memoryview):
        raise TypeError(f"the source of a blob must yield bytes, not {type(piece).__name__}")
    if not piece:
        return
    with memoryview(piece).cast("B") as view:
        at = 0
        while len(pending) + len(view) - at >= CHUNK_BYTES:
            end = at + CHUNK_BYTES - len(pending)
            yield b"".join((pending, view[at:end]))
            pending.clear()
            at = end
        pending += view[at:]


async def write_to(target: BlobTarget, chunks: AsyncIterable[bytes]) -> int:
    """Write chunks to a file, and return their size. A path gets all of them or stays as it was."""
    if not isinstance(target, str | os.PathLike):
        return await _write_all(target, chunks)
    with contextlib.ExitStack() as stack:
        new = replacing(target, sync=True, follow=True)
        file = await off_loop(lambda: stack.enter_context(new))
        size = await _write_all(file, chunks)
        await off_loop(stack.pop_all().close)
    return size


async def _write_all(file: IO[bytes], chunks: AsyncIterable[bytes]) -> int:
    size = 0
    async for chunk in chunks:
        size += len(chunk)
        await off_loop(partial(_write, file, chunk))
    return size


def _write(file: IO[bytes], chunk: bytes) -> None:
    while chunk:  # an unbuffered file may take only a part
        written = file.write(chunk)
        chunk = chunk[written:] if isinstance(file, io.RawIOBase) else b""


async def off_loop(work: Callable[[], T]) -> T:
    """Run blocking work in a thread, or inline under virtual time, which would race ahead."""
    return work() if clock.is_virtual() else await asyncio.to_thread(work)
