"""The fuzz target for backup files.

Checksums would reject almost every mutated file. So the first byte of an input selects a layer,
and the target builds a file with valid checksums around the remaining bytes."""

from __future__ import annotations

import contextlib
import hashlib
import io
import struct
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any, Final
from zlib import crc32

import msgpack
import zstandard

from coord.cli.cluster.restore import warnings_for
from coord.core.machine import Machine
from coord.node.codec.snapshot import decode_snapshot
from coord.node.recovery.verify import verify
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.errors import BackupError
from coord.storage.backup.format import BackupReader
from coord.storage.backup.manifest import QUORUM, Manifest, Summary, to_json

_GOLDEN: Final = Path(__file__).resolve().parents[2] / "tests" / "golden"
_KEY: Final = BackupKey(bytes(range(32)))
_MANIFEST: Final = Manifest("c", "n1", 0, 0, 1, 1, 1, QUORUM, 0, "fuzz")
_LAYERS: Final = range(5)
_FILE, _ENCRYPTED, _FRAME, _RECORDS, _ROWS = _LAYERS
_CHUNK, _VALUE, _SUMMARY = 1, 2, 3
_CHUNK_HEADER_BYTES: Final = 22


def run(data: bytes) -> None:
    """Verify a backup, and describe it as a restore does."""
    if not data:
        return
    layer = data[0] % len(_LAYERS)
    file = io.BytesIO(_file(layer, data[1:]))
    with contextlib.suppress(BackupError):
        reader = BackupReader(file.read, "fuzz", _KEY if layer == _ENCRYPTED else None)
        warnings_for(reader.manifest.state_unix_ms)
        verify(reader)


def seeds() -> Iterator[bytes]:
    """Yield the golden backups at each layer."""
    for name, key in ("level7", None), ("level8_encrypted", _KEY):
        file = (_GOLDEN / f"backup_v1_{name}.backup").read_bytes()
        yield bytes([_ENCRYPTED if key else _FILE]) + file
        reader = BackupReader(io.BytesIO(file).read, name, key)
        chunks = list(reader.chunks())
        records = _records(chunks, reader.values()) + _framed(_SUMMARY, to_json(reader.finish()))
        yield _input(_RECORDS, reader.manifest, records)
        yield _input(_FRAME, reader.manifest, zstandard.compress(records))
        yield _rows_input(chunks)


def _input(layer: int, manifest: Manifest, body: bytes) -> bytes:
    return bytes([layer]) + to_json(manifest) + b"\n" + body


def _rows_input(chunks: list[bytes]) -> bytes:
    state = Machine.from_rows(decode_snapshot(chunks)).state
    rows = b"".join(chunk[_CHUNK_HEADER_BYTES:] for chunk in chunks[:-1])
    return _input(_ROWS, replace(_MANIFEST, revision=state.revision, level=state.level), rows)


def _file(layer: int, data: bytes) -> bytes:
    if layer in (_FILE, _ENCRYPTED):
        return data
    manifest, _, body = data.partition(b"\n")
    if layer == _ROWS:
        body = _records(_snapshot(body), ()) + _framed(_SUMMARY, to_json(Summary("", 2, 0)))
    header = struct.pack(">8sHI", b"COORDBAK", 1, len(manifest)) + manifest
    block = _framed(1, body if layer == _FRAME else zstandard.compress(body))
    file = header + _sha256(header)[:16] + block + _sha256(header + block)[:16]
    return file + struct.pack(">Q8s", len(file) + 16, b"COORDEND")


def _snapshot(rows: bytes) -> list[bytes]:
    count = 0
    with contextlib.suppress(ValueError, TypeError, msgpack.UnpackException):
        groups: Any = msgpack.Unpacker(io.BytesIO(rows), max_buffer_size=len(rows) + 1)
        count = sum(len(group[1:]) for group in groups if isinstance(group, list))
    first = _chunk(1, 0, count, rows)
    return [first, _chunk(2, 1, 0, msgpack.packb([count, _sha256(first)]))]


def _chunk(kind: int, number: int, rows: int, body: bytes) -> bytes:
    head = struct.pack(">4sBBIII", b"CSNP", 1, kind, number, rows, len(body))
    return head + struct.pack(">I", crc32(head + body)) + body


def _records(chunks: list[bytes], values: Iterable[tuple[bytes, bytes]]) -> bytes:
    records = [_framed(_CHUNK, chunk) for chunk in chunks]
    records += [_framed(_VALUE, bytes([len(key)]) + key + stored) for key, stored in values]
    return b"".join(records)


def _framed(tag: int, body: bytes) -> bytes:
    return struct.pack(">BI", tag, len(body)) + body


def _sha256(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()
