"""`coord backup`: its output, its warnings and its errors."""

from __future__ import annotations

import asyncio
import signal
import stat
from dataclasses import replace
from pathlib import Path

import pytest

from coord.storage.backup.encryption import read_key
from coord.storage.backup.manifest import BackupInfo
from tests.support.backups import MANIFEST, backup_bytes, backup_of_tasks
from tests.support.cli import Cli


@pytest.fixture
def cli(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Cli:
    return Cli(monkeypatch, capsys)


@pytest.mark.parametrize(
    ("source", "age_ms", "warning"),
    [
        ("quorum", 0, ""),
        ("survivor", 90_000, "without a quorum; its last log entry is from 2027-01-15 07:59:59"),
        ("survivor", 90_000, "the state was up to 1"),
        ("survivor", None, "accepted after that are missing"),
    ],
)
def test_create_says_how_old_the_state_may_be(
    cli: Cli, source: str, age_ms: int | None, warning: str
) -> None:
    manifest = replace(MANIFEST, source=source, max_age_ms=age_ms)
    cli.client.replies["backups.create"] = BackupInfo("/b/x.backup", 10, manifest, "")
    result = cli("backup", "create", "/b", "-o", "json")
    shown = [result.json[name] for name in ("path", "revision", "bytes", "max_age_ms")]
    assert (result.code, shown) == (0, ["/b/x.backup", 7, 10, age_ms])
    assert warning in result.err
    assert bool(warning) == bool(result.err)


def test_sigterm_interrupts_create(cli: Cli) -> None:
    before = signal.getsignal(signal.SIGTERM)
    cli.client.replies["backups.create"] = lambda *_, **__: signal.raise_signal(signal.SIGTERM)
    assert cli("backup", "create", "/b").code == 130
    assert signal.getsignal(signal.SIGTERM) is before


def test_keys_are_private_never_replaced_and_checked(cli: Cli, tmp_path: Path) -> None:
    key, other = tmp_path / "key", tmp_path / "other"
    for path in (key, other):
        assert cli("backup", "keygen", str(path), "-o", "json").json["key_id"] == read_key(path).id
    assert stat.S_IMODE(key.stat().st_mode) == 0o600
    file = asyncio.run(backup_of_tasks(tmp_path, [b"x"], key=read_key(key))).path
    assert "already exists" in cli("backup", "keygen", str(key)).err

    def verify(key_file: Path) -> str:
        result = cli("backup", "verify", file, "--key-file", str(key_file))
        assert (result.code, len(result.err.splitlines())) == ((1, 1) if result.err else (0, 0))
        return result.err

    assert "wrong key" in verify(other)
    assert "cannot read key file" in verify(tmp_path / "missing")
    other.write_text("my passphrase")
    assert "not a backup key" in verify(other)
    for encoding in ("utf-8-sig", "utf-16"):
        other.write_text(f" {key.read_text().strip().upper()}\r\n\r\n", encoding=encoding)
        assert not verify(other)
    key.chmod(0o644)
    assert "chmod 600" in verify(key)


def test_list_reports_bad_files_and_shows_a_manifest_as_text(cli: Cli, tmp_path: Path) -> None:
    assert "no backups in" in cli("backup", "list", str(tmp_path)).out
    data = backup_bytes(manifest=replace(MANIFEST, source="\x1b[2J", created_unix_ms=1 << 63))
    (tmp_path / "a.backup").write_bytes(data)
    (tmp_path / "b.backup").write_bytes(data[:-3])
    table = cli("backup", "list", str(tmp_path))
    assert ("a.backup" in table.out, "\x1b" in table.out) == (True, False)
    assert "b.backup is damaged" in table.err
    listed = cli("backup", "list", str(tmp_path), "-o", "json").json
    assert [Path(one["path"]).name for one in listed["backups"]] == ["a.backup"]
    assert [Path(one["path"]).name for one in listed["problems"]] == ["b.backup"]
    missing = cli("backup", "list", str(tmp_path / "missing"))
    assert (missing.code, "No such file" in missing.err) == (1, True)
