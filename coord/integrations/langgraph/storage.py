"""How threads are stored. Under the saver's prefix:

    head/THREAD/NAMESPACE/                   the ID of the latest checkpoint
    checkpoint/THREAD/NAMESPACE/ID/          a Record
    writes/THREAD/NAMESPACE/ID/TASK/         the pending writes of one task, as one Value
    writers/THREAD/                          which runs have written to it, for `coord erase`
    swept                                    written before unreferenced blobs are deleted
    blob/DIGEST/RANDOM                       a blob with a large value of the thread

Nodes hold keys in memory, so only small values are in them. A blob never changes, and counts only
once a transaction refers to it. That is how the task's fence covers blobs too."""

from __future__ import annotations

import contextlib
import hashlib
import uuid
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

import msgpack
import zstandard

from coord.client import (
    BlobInfo,
    Client,
    Compare,
    CoordError,
    DefiniteError,
    Delete,
    Fence,
    Get,
    Put,
    TxnResult,
)
from coord.common.threads import LANGGRAPH, Thread, Writers
from coord.integrations.keys import path
from coord.integrations.writers import Writer

INLINE_BYTES: Final = 4_096
_COMPRESSED_SIZES: Final = range(512, 65_536)  # larger values become blobs either way
_PATCHED_BYTES: Final = 256 * 1024  # the largest value, and the largest blob, that a patch is for
_FAST_LEVEL: Final = 1  # not for patches: at this level, zstd indexes only the end of a dictionary
BATCH_KEYS: Final = 100
_HEAD: Final = 16  # the bytes at the start of a serialized list that may hold its length


class Value(NamedTuple):
    """A serialized value of `size` bytes. It is in `data`, compressed if that is shorter than
    `size`, or else in `blob`. With both, `data` is a patch: it is compressed with the blob as its
    dictionary. A list of messages therefore needs an upload only once it has grown enough.

    An incremental saver stores a value that has grown at its end in `pieces`. These blobs hold
    consecutive parts of it, each preceded by `_HEAD` bytes that do not count. `data` then has the
    value's first `_HEAD` bytes and its end, compressed."""

    form: str
    size: int
    data: bytes = b""
    blob: str = ""
    pieces: tuple[str, ...] = ()

    @classmethod
    def of(cls, fields: list[Any]) -> Value:
        return cls._make([*fields[:4], tuple(fields[4:])])

    @property
    def blobs(self) -> tuple[str, ...]:
        return (self.blob,) if self.blob else self.pieces


class Record(NamedTuple):
    """A checkpoint. `body` is the checkpoint without its channel values. `deltas` names the delta
    channels whose values follow from the writes of its ancestors. `owner` is the checkpoint of the
    outermost graph that a subgraph runs in."""

    parent: str
    body: Value
    metadata: Value
    values: dict[str, Value]
    deltas: list[str]
    owner: str
    run_id: str
    written_unix_ms: int

    @classmethod
    def decode(cls, data: bytes) -> Record:
        parent, body, metadata, values, *rest = msgpack.unpackb(data)
        channels = {name: Value.of(value) for name, value in values.items()}
        return cls(parent, Value.of(body), Value.of(metadata), channels, *rest)

    def parts(self) -> list[Value]:
        return [self.body, self.metadata, *self.values.values()]


def encode(stored: Record | Value | list[Any]) -> bytes:
    return msgpack.packb(_fields(stored))


def _fields(part: Any) -> Any:
    if isinstance(part, Value):
        return [*part[:4], *part.pieces]
    if isinstance(part, dict):
        return {name: _fields(one) for name, one in part.items()}
    return [*map(_fields, part)] if isinstance(part, Record) else part


def decode_value(data: bytes) -> Value:
    return Value.of(msgpack.unpackb(data))


def batches(items: Sequence[Any]) -> Iterator[Sequence[Any]]:
    for start in range(0, len(items), BATCH_KEYS):
        yield items[start : start + BATCH_KEYS]


def prefixes_of(prefix: str, thread: str) -> list[str]:
    """Return the prefix of a thread's blobs, followed by those of its keys."""
    return Thread(LANGGRAPH, prefix, path(thread)[:-1]).prefixes()


def _dictionary(base: bytes) -> zstandard.ZstdCompressionDict:
    return zstandard.ZstdCompressionDict(base, dict_type=zstandard.DICT_TYPE_RAWCONTENT)


def _label(piece: bytes) -> str:
    """Return the end of a blob's name, by which a later value recognizes its content."""
    return f"-{hashlib.sha256(piece[_HEAD:]).hexdigest()[:32]}-{len(piece) - _HEAD}"


def piece_size(name: str) -> int:
    """Return the size in a blob's label, or 0 if it has none."""
    label = name.rpartition("/")[2].split("-")[1:]
    return int(label[1]) if label else 0


def _shared_pieces(old: Value, data: bytes) -> tuple[list[str], int]:
    """Return the blobs that `data` can keep, and their total size. Each is larger than all that
    follows it, so a value has few pieces, and each byte is uploaded only a few times."""
    kept, start = [], 0
    for name in old.blobs:
        end = start + (size := piece_size(name)) + _HEAD
        if len(data) - end >= size or not name.endswith(_label(data[start:end])):
            break
        kept.append(name)
        start += size
    return kept, start


class Storage:
    """The keys and blobs of a saver, for the duration of one of its calls. `bases` has the
    contents of recent blobs, by name. `noted` has the task that this process has last recorded as
    the writer of each thread."""

    def __init__(
        self,
        client: Client,
        fence: Fence | None,
        prefix: str,
        bases: dict[str, bytes],
        writer: Writer,
        noted: dict[str, str],
        incremental: bool,
    ) -> None:
        self._incremental = incremental
        self._bases = bases
        self._writer = writer
        self.noted = noted
        self.client = client
        self.fence = fence
        self.prefix = prefix
        self.swept_key = prefix + "swept"
        self.packed_bytes = 0
        self._uploads: list[BlobInfo] = []  # that no key refers to yet

    def key(self, kind: str, *names: str) -> str:
        return self.prefix + path(kind, *names)

    def blob_prefix(self, thread: str) -> str:
        return prefixes_of(self.prefix, thread)[0]

    async def note_writer(self, thread: str, start: Writers | None = None) -> None:
        """Record the caller as a writer of a thread: see `Writer.note`."""
        if start is not None or self.noted.get(thread) != self._writer.task_id:
            key, data = self.key("writers", thread), self.key("checkpoint", thread)
            await self._writer.note(self.client, self.fence, key, data, start)
            self.noted[thread] = self._writer.task_id

    async def pack(
        self, thread: str, serialized: tuple[str, bytes], old: Value | None = None
    ) -> Value:
        """Return a value for the next `commit`, and upload it if it is large. It may share the blob
        of `old`, so the commit must check that a key still refers to that."""
        form, data = serialized[0], bytes(serialized[1])
        await self.note_writer(thread)
        self.packed_bytes += len(data)
        short = data
        has_outgrown = old is not None and old.blobs and len(data) >= old.size
        if len(data) in _COMPRESSED_SIZES and not has_outgrown:
            short = min(data, zstandard.compress(data, _FAST_LEVEL), key=len)
        if len(short) <= INLINE_BYTES:
            return Value(form, len(data), short)
        if old and len(data) <= _PATCHED_BYTES and (base := self._bases.get(old.blob)):
            patch = zstandard.ZstdCompressor(dict_data=_dictionary(base)).compress(data)
            if len(patch) <= INLINE_BYTES:
                return Value(form, len(data), patch, old.blob)
        kept, start = _shared_pieces(old, data) if old and self._incremental else ([], 0)
        if old and kept:
            if len(end := data[start + _HEAD :]) > INLINE_BYTES:
                kept, end = [*kept, await self._upload(thread, data[start:])], b""
            short = zstandard.compress(data[:_HEAD] + end, _FAST_LEVEL)
            return Value(form, len(data), short, pieces=tuple(kept))
        self._remember(name := await self._upload(thread, data), data)
        return Value(form, len(data), blob=name)

    async def _upload(self, thread: str, data: bytes) -> str:
        name = uuid.uuid4().hex + (_label(data) if self._incremental else "")
        blob = await self.client.blobs.put(self.blob_prefix(thread) + name, data)
        self._uploads.append(blob)
        return blob.name

    async def unpack(self, value: Value) -> tuple[str, bytes]:
        if not value.blobs and len(value.data) == value.size:
            return value.form, value.data
        if value.data and not 0 <= zstandard.frame_content_size(value.data) <= _PATCHED_BYTES:
            raise ValueError(f"a checkpoint under {self.prefix!r} is corrupt: delete its thread")
        if not value.blob:
            ends = zstandard.decompress(value.data)
            middle = [(await self.client.blobs.get(one))[_HEAD:] for one in value.pieces]
            return value.form, b"".join([ends[:_HEAD], *middle, ends[_HEAD:]])
        data = await self.client.blobs.get(value.blob)
        self._remember(value.blob, data)
        if value.data:
            data = zstandard.ZstdDecompressor(dict_data=_dictionary(data)).decompress(value.data)
        return value.form, data

    def _remember(self, blob: str, data: bytes) -> None:
        if len(data) <= _PATCHED_BYTES:
            self._bases[blob] = data

    async def commit(
        self,
        compare: Sequence[Compare],
        changes: Sequence[Put | Delete],
        failure: Sequence[Get] = (),
    ) -> TxnResult:
        """Run a transaction that refers to the values packed since the last one. It also fails if a
        sweep may have taken their blobs for garbage. After a failure, pack them again."""
        uploads, self._uploads = self._uploads, []
        if uploads:  # a blob's version is the revision at which its upload began
            compare = [*compare, Compare.mod_revision(self.swept_key, "<", uploads[0].version)]
        try:
            result = await self.client.kv.txn(compare, changes, failure, fence=self.fence)
        except DefiniteError:
            await self._discard(uploads)
            raise
        if not result.succeeded:
            await self._discard(uploads)
        return result

    async def delete(self, keys: Sequence[str | bytes]) -> None:
        for batch in batches(keys):
            await self.commit((), [Delete(key) for key in batch])

    async def _discard(self, uploads: Sequence[BlobInfo]) -> None:
        with contextlib.suppress(CoordError):  # a sweep deletes what is left
            for blob in uploads:
                await self.client.blobs.delete(blob.name)
