"""`coord backup restore` and `coord recover`: their output, bad input, and crashes."""

from __future__ import annotations

import errno
import io
import itertools
import json
import os
import shutil
import socket
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from coord.cli.cluster.restore import node_in
from coord.core.batch import Batch, Request
from coord.core.cluster.state import guard
from coord.core.machine import Machine
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.spec import TaskSpec
from coord.node.codec.snapshot import with_row
from coord.node.recovery.backups import restore_file
from coord.node.recovery.errors import RecoveryError
from coord.node.recovery.recover import finish_interrupted, recover
from coord.node.recovery.stopped import open_stopped
from coord.storage.backup.encryption import create_key
from coord.storage.wal import AppendFile, DataDirectory, DataDirectoryError, OsFileSystem, VoteFile
from tests.support.backup_files import chunks_of, write_backup
from tests.support.coord_command import coord_here
from tests.support.core_machine import new_machine
from tests.support.disk_nodes import DiskNodes, files_in

PAYLOAD = b"large enough to be kept on disk " * 100


class World:
    """Three stopped nodes, and a state with one task."""

    def __init__(self, folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self.folder, self._capsys = folder, capsys
        self.nodes = DiskNodes(folder, 3)
        self.data = self.nodes.data()
        self.config, self.target = node_in(self.nodes.file())
        self.machine = new_machine()
        submit = SubmitTasks([TaskSpec(queue="q", payload=PAYLOAD)])
        applied = self.machine.apply(Batch(0, 1_700_000_000_000, [Request(submit)]))
        self.values = {ref.key: stored for ref, stored in applied.values}
        assert self.values

    def backup(self, **changes: Any) -> Path:
        given: dict[str, Any] = {"values": self.values, **changes}
        return write_backup(self.folder / "file", self.machine, **given)

    def coord(self, *arguments: object) -> Any:
        return coord_here(self._capsys, *map(str, arguments), "--config", str(self.nodes.file()))

    def assert_restored(self, path: Path | None = None) -> None:
        with open_stopped(path or self.data) as node:
            assert node.machine.state.ctx.restoring
            assert len(node.machine.state.tasks) == 1
            assert node.read_values(list(self.values)) == list(self.values.values())


@pytest.fixture
def world(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> World:
    return World(tmp_path, capsys)


def said(done: Any) -> str:
    return " ".join((done.stdout + done.stderr).split())


def test_restore_explains_the_hold_and_never_overwrites(world: World) -> None:
    (world.data / "lost+found").mkdir(parents=True)
    file = world.backup(level=7, state_unix_ms=1 << 44)
    done = world.coord("backup", "restore", file)
    assert done.returncode == 0
    for words in ("on hold", "could repeat", "are valid again", "from 7 to 14", "clock is behind"):
        assert words in said(done)
    assert "restore the same file on n2, n3" in said(done)
    world.assert_restored()

    before = files_in(world.data)
    again = world.coord("backup", "restore", file)
    assert again.returncode == 1
    assert "is not empty" in again.stderr
    assert files_in(world.data) == before


def test_restore_ignores_what_a_file_server_adds(world: World) -> None:
    for name in (".snapshot", "#recycle"):
        (world.data / name).mkdir(parents=True)
        (world.data / name / "IDENTITY").write_text("of last night")
    restore_file(world.backup(), None, world.target)
    world.assert_restored()
    assert (world.data / ".snapshot" / "IDENTITY").read_text() == "of last night"


def test_restore_of_an_encrypted_backup_as_json(world: World) -> None:
    file = world.backup(key=create_key(world.folder / "key"))
    create_key(world.folder / "other")
    wrong = world.coord("backup", "restore", file, "--key-file", world.folder / "other")
    assert "wrong key" in wrong.stderr
    done = world.coord("backup", "restore", file, "--key-file", world.folder / "key", "-o", "json")
    facts = json.loads(done.stdout)
    assert (facts["revision"], facts["on_hold"], len(facts["warnings"])) == (1, True, 3)
    world.assert_restored()


@pytest.mark.parametrize("name", ["configured", "given", "none"])
def test_restore_defaults_to_the_configured_key(world: World, name: str) -> None:
    config, given = world.nodes.file(), world.folder / "given"
    keys = {"configured": create_key(config.parent / "key"), "given": create_key(given)}
    config.write_text(f'backup_destination = "b"\nbackup_key_file = "key"\n{config.read_text()}')
    flags = ("--key-file", given) if name == "given" else ()
    done = world.coord("backup", "restore", world.backup(key=keys.get(name)), *flags)
    assert done.returncode == 0, done.stderr
    assert ("is not encrypted" in said(done)) == (name == "none")
    world.assert_restored()


def test_recover_lists_the_next_steps_in_order(world: World) -> None:
    restore_file(world.backup(), None, world.target)
    shown = said(world.coord("recover", "--yes"))
    steps = ["Start this node", "coord member add", "empty data directory", "coord member promote"]
    assert sorted(steps, key=shown.index) == steps


def test_verify_and_restore_report_the_values_that_a_backup_omits(
    world: World, capsys: pytest.CaptureFixture[str]
) -> None:
    file = world.backup(values=dict.fromkeys(world.values, b""))
    verify = coord_here(capsys, "backup", "verify", str(file), "-o", "json")
    for done in (verify, world.coord("backup", "restore", file, "-o", "json")):
        assert json.loads(done.stdout)["missing_values"] == 1
        assert "lacks 1 large value" in done.stderr


def test_root_is_told_to_give_the_files_to_the_nodes_user(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    owner = os.geteuid() or 65_534
    os.chown(world.data.parent, owner, -1)
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    for arguments in (("backup", "restore", world.backup()), ("recover", "--yes")):
        assert f"chown -R {owner} " in world.coord(*arguments).stderr


def _changed(file: Path, change: Callable[[bytes], bytes]) -> Path:
    file.write_bytes(change(file.read_bytes()))
    return file


def _guarded(world: World) -> Path:
    guard(world.machine.state.settings)
    return world.backup()


BAD: dict[str, Callable[[World], Path]] = {
    "truncated": lambda w: _changed(w.backup(), lambda data: data[:-5]),
    "checksum mismatch": lambda w: _changed(w.backup(), lambda d: d[:-60] + b"????" + d[-56:]),
    "not a coord backup": lambda w: _changed(w.backup(), lambda data: b"-- SQL dump"),
    "a backup of cluster 'other'": lambda w: w.backup(cluster_id="other"),
    "at feature level 999": lambda w: w.backup(level=999),
    "unknown table 'later'": lambda w: w.backup(
        chunks=with_row(chunks_of(w.machine), ("later", ()))
    ),
    "end marker is missing": lambda w: w.backup(chunks=chunks_of(w.machine)[:-1]),
    "does not match its end marker": lambda w: w.backup(
        chunks=[chunks_of(Machine())[0], chunks_of(w.machine)[-1]]
    ),
    "lacks 1 of the values": lambda w: w.backup(values={}),
    "does not match its hash": lambda w: w.backup(values=dict.fromkeys(w.values, b"\0other")),
    "has access control": _guarded,
    "missing": lambda w: w.folder / "missing",
}


@pytest.mark.parametrize("words", BAD)
def test_a_bad_backup_gives_one_error_and_leaves_nothing(world: World, words: str) -> None:
    done = world.coord("backup", "restore", BAD[words](world))
    assert (done.returncode, done.stdout) == (1, "")
    assert len(done.stderr.splitlines()) == 1
    assert words in done.stderr
    assert not list(world.data.glob("*"))


class FailingDisk(OsFileSystem):
    """Calls `fail` before its n-th change. Nothing is synced, to save time."""

    def __init__(self, at: int, fail: Callable[[], None]) -> None:
        self.left, self._fail = at, fail

    def _count(self) -> None:
        self.left -= 1
        if self.left == -1:
            self._fail()

    def open_append(self, path: str, *, create: bool = False) -> AppendFile:
        self._count()
        return super().open_append(path, create=create)

    def rename(self, source: str, target: str) -> None:
        self._count()
        super().rename(source, target)

    def remove(self, path: str) -> None:
        self._count()
        super().remove(path)

    def fsync_dir(self, path: str) -> None:
        pass


def crashes(world: World, run: Callable[[OsFileSystem], object]) -> list[Path]:
    """Return what a kill before each change would have left of the data directory."""
    copies: list[Path] = []

    class Copying(FailingDisk):
        def _count(self) -> None:
            copies.append(shutil.copytree(world.data, world.folder / f"crash-{len(copies)}"))

    run(Copying(0, lambda: None))
    return copies


def test_an_interrupted_restore_cannot_be_started_but_can_be_repeated(world: World) -> None:
    file = world.backup()
    empty, *left = crashes(world, lambda fs: restore_file(file, None, world.target, fs))
    assert list(files_in(empty)) == ["LOCK"]
    assert len(left) > 6
    for path in left:
        with pytest.raises(DataDirectoryError, match="'coord backup restore' was interrupted"):
            DataDirectory.open(str(path), "coord", "n1")
    for path in left[::4] + left[-1:]:
        shutil.copytree(path, world.folder / "again")
        restore_file(file, None, replace(world.target, data_dir=world.folder / "again"))
        world.assert_restored(world.folder / "again")
        shutil.rmtree(world.folder / "again")


def _no_space() -> None:
    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def test_a_full_disk_leaves_the_directory_as_it_was(world: World) -> None:
    file = world.backup()
    for at in (0, 1, 4, 8):
        with pytest.raises(RecoveryError, match="no space left"):
            restore_file(file, None, world.target, FailingDisk(at, _no_space))
        assert not files_in(world.data)
    restore_file(file, None, world.target)
    before = files_in(world.data)
    with open_stopped(world.data) as node, pytest.raises(RecoveryError, match="no space left"):
        recover(node, world.target, world.config.cluster_members()[0], FailingDisk(3, _no_space))
    assert files_in(world.data) == before


def test_an_interrupted_recovery_has_the_old_files_or_is_completed(world: World) -> None:
    restore_file(world.backup(), None, world.target)
    before = files_in(world.data)
    del before["LOCK"]
    with open_stopped(world.data) as node:
        own = world.config.cluster_members()[0]
        left = crashes(world, lambda fs: recover(node, world.target, own, fs))
    marked = [path for path in left if (path / "RECOVERING").exists()]
    assert len(marked) > 8
    for path in itertools.filterfalse(marked.__contains__, left):
        assert before.items() <= files_in(path).items()
    for path in marked:
        with pytest.raises(DataDirectoryError, match="'coord recover' was interrupted"):
            DataDirectory.open(str(path), "coord", "n1")
        done = finish_interrupted(path, FailingDisk(-1, _no_space))
        assert done is not None
        assert files_in(done.previous_files) == before
        assert files_in(path) == files_in(world.data)


def test_each_recovery_starts_a_new_epoch(world: World) -> None:
    restore_file(world.backup(), None, world.target)
    epochs = set()
    for _ in range(2):
        assert world.coord("recover", "--yes").returncode == 0
        vote = VoteFile(OsFileSystem(), str(world.data / "vote")).load()
        assert vote is not None
        epochs.add(vote.join_state.epoch)
    assert len(epochs - {""}) == 2


def test_recover_says_what_may_be_lost_and_asks(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    restore_file(world.backup(), None, world.target)
    before = files_in(world.data)
    host, _, port = world.nodes.addresses["n2"][0].partition(":")
    with socket.create_server((host, int(port))):
        shown = said(world.coord("recover", "--dry-run"))
    assert "acknowledged after 2023-11-14 22:13:20 UTC will be lost" in shown
    assert "no longer be members: n2, n3" in shown
    assert "still running: n2." in shown
    for answer, code, words in (("", 2, "pass --yes"), ("n\n", 1, "nothing was changed")):
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(answer.encode())))
        done = world.coord("recover")
        assert (done.returncode, words in done.stderr) == (code, True)
        assert "will be lost" in done.stdout
    assert files_in(world.data) == before

    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"y\n")))
    shown = said(world.coord("recover"))
    assert "on hold" in shown
    assert "are valid again" in shown
    world.assert_restored()

    assert "large value" not in shown

    shutil.rmtree(world.data / "values")
    assert "intact copy of 1 large value," in said(world.coord("recover", "--dry-run"))
    assert json.loads(world.coord("recover", "--dry-run", "-o", "json").stdout)["missing_values"]
    facts = json.loads(world.coord("recover", "--yes", "-o", "json").stdout)
    assert (facts["recovered"], facts["may_lose_writes"]) == (True, False)
    assert facts["missing_values"] == 1
    assert facts["previous_files"].endswith("before-recovery-2")


def test_recover_needs_the_directory_of_the_configured_node(world: World) -> None:
    assert "is not a data directory" in world.coord("recover", "--yes").stderr
    restore_file(world.backup(), None, replace(world.target, node_id="n2"))
    assert "belongs to node 'n2'" in world.coord("recover", "--yes").stderr
