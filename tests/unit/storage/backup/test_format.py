"""The backup file: what is written is read back, and every kind of damage is reported."""

from __future__ import annotations

import hashlib
import io
import random
import struct
from dataclasses import replace

import pytest
import zstandard

from coord.storage.backup import format as backup_format
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.errors import BackupError, DamagedBackupError, NewerBackupError
from coord.storage.backup.format import BackupReader, BackupWriter
from coord.storage.backup.manifest import Manifest, Summary
from tests.support.backups import MANIFEST

KEY = BackupKey(bytes(range(32)))
CHUNKS = [random.Random(n).randbytes(40) for n in range(3)]
VALUES = [(b"k" * 32, b"\0a secret value"), (b"l" * 32, b"")]
keys = pytest.mark.parametrize("key", [None, KEY], ids=["plain", "encrypted"])


@pytest.fixture(autouse=True)
def small_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backup_format, "_BLOCK_BYTES", 40)


def written(key: BackupKey | None, manifest: Manifest = MANIFEST) -> list[bytes]:
    """Return the header, the blocks and the footer."""
    parts: list[bytes] = []
    writer = BackupWriter(parts.append, manifest, key)
    for chunk in CHUNKS:
        writer.add_chunk(chunk)
    for value in VALUES:
        writer.add_value(*value)
    writer.finish("digest")
    assert writer.size == sum(map(len, parts))
    return parts


def opened(data: bytes, key: BackupKey | None = None) -> BackupReader:
    return BackupReader(io.BytesIO(data).read, "b", key)


def forged(parts: list[bytes]) -> bytes:
    """Return a file of this header and these blocks, with valid checksums and a valid footer."""
    data, total = b"", hashlib.sha256()
    for part in parts:
        total.update(part[:-16])
        data += part[:-16] + total.digest()[:16]
    return data + struct.pack(">Q8s", len(data) + 16, b"COORDEND")


def block(records: bytes) -> bytes:
    frame = zstandard.compress(records)
    return struct.pack(">BI", 1, len(frame)) + frame + bytes(16)


@keys
def test_everything_is_read_back_even_byte_by_byte(key: BackupKey | None) -> None:
    file = io.BytesIO(b"".join(written(key)))
    reader = BackupReader(lambda _: file.read(1), "b", key)
    assert reader.manifest == MANIFEST
    assert list(reader.chunks()) == CHUNKS
    assert list(reader.values()) == VALUES
    assert reader.finish() == Summary("digest", 3, 2)


@keys
def test_every_truncation_and_every_changed_byte_is_found(key: BackupKey | None) -> None:
    data = b"".join(written(key))
    for at in range(len(data)):
        with pytest.raises(DamagedBackupError, match=r"truncated|empty"):
            opened(data[:at], key).finish()
        with pytest.raises(BackupError, match="is damaged" if at >= 8 else "not a coord backup"):
            opened(data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :], key).finish()
    with pytest.raises(DamagedBackupError, match="extra bytes"):
        opened(data + b"\n", key).finish()


def test_encryption_hides_the_content_and_differs_for_each_file() -> None:
    assert CHUNKS[0] in b"".join(written(None))
    assert CHUNKS[0] not in b"".join(written(KEY))
    assert written(KEY)[1][:-16] != written(KEY)[1][:-16]


def test_valid_checksums_do_not_hide_tampering_with_an_encrypted_backup() -> None:
    header, first, second, *rest = written(KEY)[:-1]
    assert opened(forged([header, first, second, *rest]), KEY).finish().chunks == 3
    for parts in (
        [header, second, first, *rest],
        [header, first, *rest],
        [header, b"\1" + first[1:]],
        [header, written(KEY)[1], second, *rest],
        [header.replace(b'"prod"', b'"test"'), first, second, *rest],
    ):
        with pytest.raises(DamagedBackupError, match="fails authentication"):
            opened(forged(parts), KEY).finish()


def test_a_missing_wrong_or_needless_key_is_named() -> None:
    data, other = b"".join(written(KEY)), BackupKey(bytes(32))
    with pytest.raises(BackupError, match=f"is encrypted; pass key {KEY.id}"):
        opened(data)
    with pytest.raises(BackupError, match=f"wrong key.*{KEY.id}.*{other.id}"):
        opened(data, other)
    with pytest.raises(BackupError, match="is not encrypted"):
        opened(b"".join(written(None)), KEY)


def test_a_newer_format_asks_for_an_upgrade() -> None:
    header, *blocks = written(None)[:-1]
    with pytest.raises(NewerBackupError, match=r"format 2.*upgrade"):
        opened(forged([header[:9] + b"\2" + header[10:], *blocks]))


@pytest.mark.parametrize(
    ("records", "cause"),
    [
        (b"\1\0", "exceeds its block"),
        (b"\1\0\0\0\1x", "out of order"),
        (b"\2\0\0\0\1\5", "shorter than its key"),
        (b"\3\0\0\0\2[]", "summary is invalid"),
        (b'\3\0\0\0\x24{"digest":"d","chunks":1,"values":0}', "does not have the records"),
    ],
)
def test_malformed_records_are_reported(records: bytes, cause: str) -> None:
    with pytest.raises(DamagedBackupError, match=cause):
        opened(forged([written(None)[0], block(records)])).finish()


def test_a_decompression_bomb_is_not_expanded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backup_format, "_MAX_BLOCK_BYTES", 1_000)
    with pytest.raises(DamagedBackupError, match="invalid size"):
        opened(forged([written(None)[0], block(bytes(1_001))])).finish()


def test_a_manifest_with_a_wrong_type_is_reported() -> None:
    with pytest.raises(DamagedBackupError, match="field revision"):
        opened(b"".join(written(None, replace(MANIFEST, revision="7"))))
