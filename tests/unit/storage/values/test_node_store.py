"""A data directory's values on their way from SQLite to segments."""

import errno
import shutil
import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from itertools import count
from pathlib import Path
from random import Random
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from chaos.sim.disk import SimDisk, SimulatedCrash
from coord.core.base.levels import LOWEST_LEVEL
from coord.storage.values import node_store, sqlite
from coord.storage.values.errors import StoreReplacedError
from coord.storage.values.node_store import NodeStore, check_space_for_upgrade
from coord.storage.wal import DataDirectory, DataDirectoryLostError, FileSystem, OsFileSystem
from coord.storage.wal.datadir import FIRST_FORMAT, Identity, write_identity
from coord.storage.wal.errors import DataDirectoryError, DiskFullError
from coord.storage.wal.read_only import ReadOnlyFileSystem
from tests.support.disk_nodes import files_in
from tests.support.segment_trials import values
from tests.support.sqlite_values import PAGE_BYTES, write_old_directory

OLD, NEW = values(range(100), 300), values(range(100, 110), 300)
KEYS = list(OLD)


@contextmanager
def opened(
    path: Path, level: int = LOWEST_LEVEL, fs: FileSystem | None = None
) -> Iterator[NodeStore]:
    fs = fs or OsFileSystem()
    with (
        closing(DataDirectory.open(str(path), "c", "n1", fs=fs)) as directory,
        closing(NodeStore(fs, directory, lambda: level)) as store,
    ):
        yield store


def settle(store: NodeStore) -> None:
    while store.maintain(0, complete=True):
        pass


def held(store: NodeStore) -> dict[bytes, bytes | None]:
    keys = list(store.keys())
    assert len(keys) == len(set(keys))
    return dict(zip(keys, store.read(keys), strict=True))


@pytest.fixture
def data(tmp_path: Path) -> Path:
    write_old_directory(tmp_path / "a ?#% b", OLD)
    return tmp_path / "a ?#% b"


def test_nothing_changes_before_the_level_is_raised(data: Path) -> None:
    with opened(data, LOWEST_LEVEL - 1) as store:
        before = files_in(data)
        store.delete(KEYS[:10])
        settle(store)
        assert store.rewrite()
    assert files_in(data) == before
    assert '"format": 1' in (data / "IDENTITY").read_text()


def test_the_first_write_raises_the_format(data: Path) -> None:
    with opened(data, 0) as store:
        store.write(NEW)
    assert '"format": 2' in (data / "IDENTITY").read_text()


def test_an_upgrade_needs_space_for_a_copy_of_the_values(data: Path, monkeypatch) -> None:
    needed = (64 << 20) + ((data / "values/values.db").stat().st_size + (10 << 20)) * 3 // 2
    with closing(DataDirectory.open(str(data), "c", "n1")) as directory:
        monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=needed))
        check_space_for_upgrade(directory, 10 << 20)
        needed -= 1
        with pytest.raises(DataDirectoryError, match=r"needs 80 MiB .* only 79 MiB are free"):
            check_space_for_upgrade(directory, 10 << 20)
        directory.mark_segments()
        check_space_for_upgrade(directory, 10 << 20)


def test_a_migration_takes_changes_and_restarts_at_every_step(data: Path) -> None:
    expected, deleted, rng = dict(OLD), [], Random(0)
    for steps in count(1, 6):
        with opened(data, 0 if steps > 1 else LOWEST_LEVEL) as store:  # the format decides
            store.delete(deleted)  # as the garbage collection does after a start
            for number in range(steps):
                store.maintain(0, complete=True)
                if number % 5 == 0:
                    store.write(more := values(range(1_000 + number, 1_001 + number)))
                    expected |= more
                    deleted.append(gone := rng.choice(list(expected)))
                    store.delete([gone])
                    del expected[gone]
            assert held(store) == expected
            keys = list(expected)
            assert store.read(keys, 700) == list(expected.values())[:3]
        if not list(data.glob("values/values.db*")):
            break
    with opened(data) as store:
        assert held(store) == expected
        assert store.reusable_bytes < 40 * 600, "values were copied twice"


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["power cut", "kill"])
def test_a_crash_at_any_operation_of_a_migration_loses_nothing(
    data: Path, fault: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The database is real. The identity and the segments are on a simulated disk."""
    for module in (sqlite, node_store):
        monkeypatch.setattr(module, "KEY_PARTS", 2)
    monkeypatch.setattr(node_store, "_STEP_VALUES", 30)
    original = shutil.copytree(data, data.with_name("original"))
    for at in count():
        shutil.copytree(original, data, dirs_exist_ok=True)
        disk = SimDisk()
        disk.mkdir(str(data))
        write_identity(disk, str(data), Identity("c", "n1", 0, format=FIRST_FORMAT))
        with opened(data, fs=disk) as store, suppress(SimulatedCrash):
            disk.crash_after(at)
            settle(store)
        if not disk.crashed:
            break
        disk.crash(Random(at)) if fault == "power cut" else disk.revive()
        has_segments = any(path.endswith(".keys") for path in disk.paths())
        assert not has_segments or b'"format": 2' in (disk.durable(f"{data}/IDENTITY") or b"")
        with opened(data, fs=disk) as store:
            assert held(store) == OLD
            settle(store)
        assert not (data / "values/values.db").exists()
        with opened(data, fs=disk.clone()) as store:
            assert held(store) == OLD
    assert at > 20


def test_a_migration_waits_for_space(data: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with opened(data) as store:
        with monkeypatch.context() as patch:
            patch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=1 << 20))
            settle(store)
            assert not list(data.glob("values/*.keys"))
            with pytest.raises(OSError, match="needs 64 MiB of free disk space"):
                store.rewrite()
            store.write(NEW)
            store.delete(KEYS[:50])
        settle(store)
        assert held(store) == dict(list(OLD.items())[50:]) | NEW
    assert not (data / "values/values.db").exists()


def test_a_value_that_is_lost_everywhere_does_not_keep_the_database(data: Path) -> None:
    with opened(data) as store:
        while store.maintain(0, complete=False):
            pass
        assert held(store) == OLD
    assert not list(data.glob("values/*.db*"))


def test_a_read_error_keeps_the_database(data: Path) -> None:
    with opened(data) as store:
        store.maintain(0, complete=True)
        db = store._database._db
        assert db is not None
        db.set_progress_handler(lambda: True, 1)  # every statement fails
        for _ in range(50):
            assert not store.maintain(0, complete=True)
        with pytest.raises(OSError, match="cannot be copied: interrupted"):
            store.rewrite()
        store.delete(KEYS[:50])
        db.set_progress_handler(None, 1)
        settle(store)
        assert held(store) == dict(list(OLD.items())[50:])


def test_a_wipe_waits_for_a_database_that_could_not_be_deleted(data: Path, monkeypatch) -> None:
    with opened(data) as store:
        with monkeypatch.context() as patch:
            patch.setattr(Path, "unlink", Mock(side_effect=OSError(errno.ENOSPC, "no space")))
            with pytest.raises(DiskFullError):
                settle(store)
        assert store.rewrite()
        settle(store)
        assert not (data / "values/values.db").exists()


def test_a_damaged_database_is_left_to_the_repair(data: Path) -> None:
    path = data / "values/values.db"
    with closing(sqlite3.connect(path)) as db:
        ((page,),) = db.execute("SELECT rootpage FROM sqlite_master WHERE type = 'index'")
    with path.open("r+b") as file:
        file.seek((page - 1) * PAGE_BYTES)
        file.write(bytes(100))
    with opened(data) as store:
        with pytest.raises(StoreReplacedError):
            settle(store)
        store.maintain(0, complete=False)
        assert path.exists()
        store.write(OLD)
        store.delete(KEYS[:1])
        settle(store)
        assert len(held(store)) == 99
    assert not list(data.glob("values/*.db*"))


@pytest.mark.parametrize("steps", [0, 9, 100])
def test_a_wipe_reaches_the_database_and_the_segments(data: Path, steps: int) -> None:
    erased = dict(list(OLD.items())[:40] + list(NEW.items())[:5])
    with opened(data) as store:
        store.write(NEW)
        for _ in range(steps):
            store.maintain(0, complete=True)
        store.delete(list(erased))
        while store.rewrite():
            store.maintain(1 << 30, complete=True)
        assert held(store) == {key: one for key, one in (OLD | NEW).items() if key not in erased}
        files = b"".join(files_in(data).values())
    assert not [key for key, one in erased.items() if key in files or one[:12] in files]


def test_reading_offline_in_the_middle_of_a_migration_changes_nothing(data: Path) -> None:
    with opened(data) as store:
        store.write(NEW)
        for _ in range(9):
            store.maintain(0, complete=True)
    before, fs = files_in(data), ReadOnlyFileSystem()
    with (
        closing(DataDirectory.inspect(str(data), fs)) as directory,
        closing(NodeStore(fs, directory)) as store,
    ):
        assert held(store) == OLD | NEW
    assert files_in(data) == before


@pytest.mark.parametrize("is_migrated", [False, True])
def test_nothing_is_written_into_a_lost_data_directory(data: Path, is_migrated: bool) -> None:
    with opened(data) as store:
        if is_migrated:
            settle(store)
        data.rename(data.with_name("moved"))
        data.mkdir()
        with pytest.raises(DataDirectoryLostError):
            store.write(NEW)
    assert not list(data.iterdir())
