"""The backup file, and its streaming writer and reader. Both block, and hold one block in memory.

    header   magic (8)   format (2)   length (4)   manifest as JSON   checksum (16)
    block    last (1)   length (4)   zstd frame, encrypted if there is a key   checksum (16)
    ...
    footer   size of the file (8)   magic (8)

Numbers are big-endian. A checksum is the first half of the SHA-256 of all headers and blocks so
far, so damage is found before anything is decoded. Later formats must keep the header's layout.

A block contains whole records: kind (1), length (4) and body. The chunks of the snapshot come
first, then the values (length of the key (1), key, stored form), then any items of the run history
(`coord.node.history.archive`), and last the summary. The stored form is empty for a value that the
cluster had lost."""

from __future__ import annotations

import hashlib
import secrets
import struct
from collections.abc import Callable, Iterator
from typing import Final

import zstandard

from coord.common.records import dataclass
from coord.storage.backup.ancestry import Ancestry, parse_ancestry
from coord.storage.backup.encryption import BackupKey, BlockCipher
from coord.storage.backup.errors import (
    BackupError,
    DamagedBackupError,
    NewerBackupError,
    WrongKeyError,
)
from coord.storage.backup.manifest import (
    BackupInfo,
    Manifest,
    Summary,
    from_object,
    parse_object,
    to_json,
)

FORMAT: Final = 1
_MAGIC: Final = b"COORDBAK"
_END_MAGIC: Final = b"COORDEND"
_HEADER: Final = struct.Struct(">8sHI")
_PREFIX: Final = struct.Struct(">BI")  # of blocks and of records
_FOOTER: Final = struct.Struct(">Q8s")
_CHECKSUM_BYTES: Final = 16
_CHUNK: Final = 1
_VALUE: Final = 2
_SUMMARY: Final = 3
_HISTORY: Final = 4
_BLOCK_BYTES: Final = 1024 * 1024
_MAX_RECORD_BYTES: Final = 72 * 1024 * 1024
_MAX_BLOCK_BYTES: Final = _MAX_RECORD_BYTES + 2 * _BLOCK_BYTES
_MAX_MANIFEST_BYTES: Final = 16 * 1024

FOOTER_BYTES: Final = _FOOTER.size

Read = Callable[[int], bytes]
"""Returns at most this many bytes, and none only at the end. Raises BackupError."""


@dataclass(frozen=True, slots=True)
class Header:
    """The start of a backup. `key_id` is empty unless the backup is encrypted."""

    manifest: Manifest
    key_id: str
    raw: bytes
    ancestry: Ancestry


class BackupWriter:
    """Writes a backup through `write`. Add all chunks, then all values, then call `finish`."""

    def __init__(
        self,
        write: Callable[[bytes], object],
        manifest: Manifest,
        key: BackupKey | None = None,
        ancestry: Ancestry | None = None,
    ) -> None:
        self.manifest = manifest
        self.size = 0
        self.missing_values = 0
        self._write = write
        self._sum = hashlib.sha256()
        self._compressor = zstandard.ZstdCompressor(level=3)
        self._block = bytearray()
        self._chunks = self._values = 0
        more: dict[str, object] = {"key_id": key.id, "salt": secrets.token_hex(32)} if key else {}
        if ancestry is not None and ancestry != Ancestry():
            more["ancestry"] = ancestry.to_object()
        text = to_json(manifest, **more)
        header = _HEADER.pack(_MAGIC, FORMAT, len(text)) + text
        self._cipher = BlockCipher(key, header) if key else None
        self._write_checked(header)

    def add_chunk(self, chunk: bytes) -> None:
        """Add the next chunk of the snapshot (`coord.node.codec.snapshot`)."""
        assert not self._values, "chunks precede values"
        self._chunks += 1
        self._add(_CHUNK, chunk)

    def add_value(self, key: bytes, stored: bytes) -> None:
        """Add a value that the state refers to, in its stored form."""
        self._values += 1
        self.missing_values += not stored
        self._add(_VALUE, bytes([len(key)]) + key + stored)

    def add_history(self, item: bytes) -> None:
        """Add an item of the run history, after all values."""
        self._add(_HISTORY, item)

    def finish(self, digest: str) -> Summary:
        """End the file. `digest` is that of the state from which the chunks were made."""
        summary = Summary(digest, self._chunks, self._values)
        self._add(_SUMMARY, to_json(summary))
        self._write_block(last=True)
        self.size += _FOOTER.size
        self._write(_FOOTER.pack(self.size, _END_MAGIC))
        return summary

    def _add(self, kind: int, body: bytes) -> None:
        if len(body) > _MAX_RECORD_BYTES:
            raise BackupError(f"a record of {len(body)} bytes is too large for a backup")
        if len(self._block) >= _BLOCK_BYTES:
            self._write_block(last=False)
        self._block += _PREFIX.pack(kind, len(body))
        self._block += body

    def _write_block(self, *, last: bool) -> None:
        body = self._compressor.compress(self._block)
        self._block.clear()
        if self._cipher is not None:
            body = self._cipher.encrypt(body, last=last)
        self._write_checked(_PREFIX.pack(last, len(body)) + body)

    def _write_checked(self, data: bytes) -> None:
        self._sum.update(data)
        self._write(data + self._sum.digest()[:_CHECKSUM_BYTES])
        self.size += len(data) + _CHECKSUM_BYTES


class BackupReader:
    """Reads a backup through `read`: first `chunks`, then `values`, then `finish`. `name` is for
    messages. Everything raises BackupError. The file is known to be complete only once `finish`
    has returned, so publish nothing that was read before then."""

    def __init__(self, read: Read, name: str, key: BackupKey | None = None) -> None:
        self.name = name
        self._read = read
        header = read_header(read, name)
        self.manifest = header.manifest
        self.key_id = header.key_id
        _check_key(name, header.key_id, key)
        self._cipher = BlockCipher(key, header.raw) if key else None
        self._sum = hashlib.sha256(header.raw)
        self.size = len(header.raw) + _CHECKSUM_BYTES
        """The number of bytes read so far."""
        self.missing_values = 0
        """The number of values read so far that the cluster had lost."""
        self.history_runs: int | None = None
        """The number of runs in the history, once `coord.node.recovery.verify` has found one."""
        self._records = self._read_records()
        self._next: tuple[int, bytes] | None = None
        self._counts = {_CHUNK: 0, _VALUE: 0, _HISTORY: 0, _SUMMARY: 0}
        self._summary: Summary | None = None

    def info(self) -> BackupInfo:
        """Describe the file, once `finish` has returned."""
        return BackupInfo(self.name, self.size, self.manifest, self.key_id, self.missing_values)

    def chunks(self) -> Iterator[bytes]:
        """Yield the chunks of the snapshot."""
        return self._section(_CHUNK)

    def values(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield the key and the stored form of each value. Skips any unread chunks."""
        for _ in self.chunks():
            pass
        for body in self._section(_VALUE):
            if not body or len(body) <= body[0]:
                raise self._damaged("a value is shorter than its key")
            self.missing_values += len(body) == 1 + body[0]
            yield body[1 : 1 + body[0]], body[1 + body[0] :]

    def history(self) -> Iterator[bytes]:
        """Yield the items of the run history, if it is included. Skips any unread values."""
        for _ in self.values():
            pass
        yield from self._section(_HISTORY)

    def finish(self) -> Summary:
        """Check the rest of the file, and return its summary."""
        if self._summary is not None:
            return self._summary
        for _ in self.history():
            pass
        body = next(self._section(_SUMMARY), None)
        if body is None or next(self._records, None) is not None:
            raise self._damaged("its records are out of order")
        try:
            summary = from_object(Summary, parse_object(body))
        except ValueError as error:
            raise self._damaged(f"its summary is invalid: {error}") from None
        if (summary.chunks, summary.values) != (self._counts[_CHUNK], self._counts[_VALUE]):
            raise self._damaged("it does not have the records that its summary lists")
        if not is_footer(self._take(_FOOTER.size), self.size):
            raise self._damaged("its footer is altered")
        if self._read(1):
            raise self._damaged("it has extra bytes after its end")
        self._summary = summary
        return summary

    def _section(self, kind: int) -> Iterator[bytes]:
        while True:
            self._next = self._next or next(self._records, None)
            if self._next is None or self._next[0] != kind:
                return
            body, self._next = self._next[1], None
            self._counts[kind] += 1
            yield body

    def _read_records(self) -> Iterator[tuple[int, bytes]]:
        last = False
        while not last:
            block, last = self._read_block()
            at = 0
            while at < len(block):
                start = at + _PREFIX.size
                kind, length = _PREFIX.unpack(block[at:start].ljust(_PREFIX.size, b"\xff"))
                at = start + length
                if at > len(block):
                    raise self._damaged("a record exceeds its block")
                yield kind, block[start:at]

    def _read_block(self) -> tuple[bytes, bool]:
        where = f"the block at byte {self.size}"
        prefix = self._take(_PREFIX.size)
        last, length = _PREFIX.unpack(prefix)
        if last > 1 or length > _MAX_BLOCK_BYTES:
            raise self._damaged(f"{where} has an invalid header")
        body = self._take(length)
        self._sum.update(prefix)
        self._sum.update(body)
        if self._take(_CHECKSUM_BYTES) != self._sum.digest()[:_CHECKSUM_BYTES]:
            raise self._damaged(f"{where} has a checksum mismatch")
        frame = self._cipher.decrypt(body, last=bool(last)) if self._cipher else body
        if frame is None:
            raise self._damaged(f"{where} fails authentication, so the file was altered")
        try:
            # The library allocates whatever size the frame declares.
            if not 0 < zstandard.frame_content_size(frame) <= _MAX_BLOCK_BYTES:
                raise self._damaged(f"{where} declares an invalid size")
            return zstandard.ZstdDecompressor().decompress(frame), bool(last)
        except zstandard.ZstdError as error:
            raise self._damaged(f"{where} cannot be decompressed: {error}") from None

    def _take(self, count: int) -> bytes:
        data = read_up_to(self._read, count)
        self.size += len(data)
        if len(data) < count:
            raise self._damaged(f"it is truncated after {self.size} bytes")
        return data

    def _damaged(self, cause: str) -> DamagedBackupError:
        return DamagedBackupError(self.name, cause)


def read_header(read: Read, name: str) -> Header:
    """Read the start of a backup, which needs no key. Raises BackupError."""
    start = read_up_to(read, _HEADER.size)
    if not start:
        raise DamagedBackupError(name, "it is empty")
    if not _MAGIC.startswith(start[: len(_MAGIC)]):
        raise BackupError(f"{name} is not a coord backup; 'coord backup create' writes one")
    _, version, length = _HEADER.unpack(start.ljust(_HEADER.size, b"\0"))
    if length > _MAX_MANIFEST_BYTES:
        raise DamagedBackupError(name, "its header is altered")
    raw = start + read_up_to(read, length)
    checksum = read_up_to(read, _CHECKSUM_BYTES)
    if len(checksum) < _CHECKSUM_BYTES:
        raise DamagedBackupError(name, "it is truncated within its manifest")
    if checksum != hashlib.sha256(raw).digest()[:_CHECKSUM_BYTES]:
        raise DamagedBackupError(name, "its manifest has a checksum mismatch")
    if version != FORMAT:
        raise NewerBackupError(name, f"it has format {version}, and this build reads {FORMAT}")
    try:
        values = parse_object(raw[_HEADER.size :])
        ancestry = parse_ancestry(values.get("ancestry", {}))
        return Header(from_object(Manifest, values), str(values.get("key_id", "")), raw, ancestry)
    except ValueError as error:
        raise DamagedBackupError(name, f"its manifest is invalid: {error}") from None


def is_footer(data: bytes, file_size: int) -> bool:
    """Return whether these are the last bytes of a complete backup of this size."""
    return data == _FOOTER.pack(file_size, _END_MAGIC)


def _check_key(name: str, key_id: str, key: BackupKey | None) -> None:
    if key is None:
        if key_id:
            raise WrongKeyError(f"backup {name} is encrypted; pass key {key_id} with --key-file")
    elif not key_id:
        # Otherwise anyone who can write to the destination could substitute a forged backup.
        raise WrongKeyError(
            f"backup {name} is not encrypted, so the key cannot prove that it is authentic; "
            "if you trust the file, omit --key-file"
        )
    elif key_id != key.id:
        raise WrongKeyError(
            f"wrong key for backup {name}: it was encrypted with key {key_id}, but the key file "
            f"holds key {key.id}"
        )


def read_up_to(read: Read, count: int) -> bytes:
    """Return `count` bytes, or fewer at the end of the file."""
    parts = []
    while count and (part := read(count)):
        parts.append(part)
        count -= len(part)
    return b"".join(parts)
