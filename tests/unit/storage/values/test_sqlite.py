"""The value store on disk: what it keeps, and what it does with damage and a full disk."""

import shutil
from collections.abc import Iterable, Iterator
from contextlib import closing, suppress
from pathlib import Path
from random import Random

import pytest

from coord.storage.values.errors import StoreReplacedError
from coord.storage.values.sqlite import FILE_NAME, SqliteStore
from coord.storage.wal import DataDirectory, DataDirectoryLostError, DiskFullError
from tests.support.value_machine import key_of, value_of

VALUES = {key_of(value): value for value in (value_of(n, 50 + 37 * n) for n in range(300))}
KEYS = list(VALUES)


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    path = tmp_path / "a ?#% b" / "values"
    with closing(SqliteStore(str(path))) as store:
        store.write(VALUES)
    return path


@pytest.fixture
def store(directory: Path) -> Iterator[SqliteStore]:
    with closing(SqliteStore(str(directory))) as opened:
        yield opened


def test_values_survive_a_restart_and_can_be_deleted(store: SqliteStore) -> None:
    assert sorted(store.keys()) == sorted(KEYS)
    store.delete([*KEYS[:280], b"unknown"])
    assert store.read(KEYS) == [None] * 280 + [VALUES[key] for key in KEYS[280:]]


def test_a_bounded_read_stops_after_the_value_that_reaches_the_bound(store: SqliteStore) -> None:
    assert store.read([b"unknown", *KEYS], 51) == [None, VALUES[KEYS[0]], VALUES[KEYS[1]]]


def test_nothing_is_created_before_the_first_write(tmp_path: Path) -> None:
    with closing(SqliteStore(str(tmp_path / "values"))) as store:
        assert (store.read([b"a"]), list(store.keys())) == ([None], [])
        store.maintain(0, complete=True)
    assert not list(tmp_path.iterdir())


def test_reading_offline_changes_nothing(directory: Path) -> None:
    before = {path: path.read_bytes() for path in directory.iterdir()}
    with closing(SqliteStore(str(directory), read_only=True)) as store:
        assert store.read(KEYS) == list(VALUES.values())
    assert {path: path.read_bytes() for path in directory.iterdir()} == before


def test_space_is_reused_and_then_returned(store: SqliteStore) -> None:
    full = store.size_bytes
    store.delete(KEYS)
    assert store.reusable_bytes > full * 0.9
    store.write(VALUES)
    assert store.size_bytes < full * 1.1
    store.delete(KEYS)
    store.maintain(full * 2, complete=True)
    assert store.size_bytes >= full
    store.maintain(0, complete=True)
    assert store.size_bytes < full / 10


def test_a_write_to_a_full_disk_keeps_nothing_and_can_be_repeated(store: SqliteStore) -> None:
    assert store._db is not None
    more = {b"small": b"s", b"large": bytes(500_000)}
    store._db.execute("PRAGMA max_page_count = 1")  # the present size
    with pytest.raises(DiskFullError):
        store.write(more)
    assert store.read([b"small", KEYS[0]]) == [None, VALUES[KEYS[0]]]
    store._db.execute("PRAGMA max_page_count = 100000")
    store.write(more)
    assert store.read(list(more)) == list(more.values())


@pytest.mark.parametrize("read_only", [False, True])
def test_a_write_that_a_crash_interrupted_is_rolled_back(
    directory: Path, store: SqliteStore, tmp_path: Path, read_only: bool
) -> None:
    assert store._db is not None
    crashed = tmp_path / "crashed"
    store._db.execute("PRAGMA cache_size = 1")  # so that the file changes before the commit
    store._db.set_trace_callback(
        lambda sql: shutil.copytree(directory, crashed) if sql == "COMMIT" else None
    )
    before = (directory / FILE_NAME).read_bytes()
    store.write(dict.fromkeys(KEYS, b"other"))
    assert (crashed / FILE_NAME).read_bytes() != before
    with closing(SqliteStore(str(crashed), read_only=read_only)) as restarted:
        assert restarted.read(KEYS) == list(VALUES.values())


def test_a_changed_byte_costs_one_value(directory: Path) -> None:
    path = directory / FILE_NAME
    path.write_bytes(path.read_bytes().replace(b"value 7;", b"value 8;"))
    with closing(SqliteStore(str(directory))) as store:
        assert store.read(KEYS) == [None if key == KEYS[7] else VALUES[key] for key in KEYS]
        store.write({KEYS[7]: VALUES[KEYS[7]]})
        assert store.read(KEYS) == list(VALUES.values())


def test_a_store_that_is_deleted_in_use_stays_readable(directory: Path, store: SqliteStore) -> None:
    shutil.rmtree(directory)
    with pytest.raises(StoreReplacedError, match="deleted"):
        store.write({b"new": b"n"})
    store.write({b"new": b"n"})
    assert list(store.keys()) == [b"new"]
    assert store.read([b"new", KEYS[3]]) == [b"n", VALUES[KEYS[3]]]
    store.maintain(0, complete=True)
    assert store.read([b"new", KEYS[3]]) == [b"n", None]


@pytest.mark.parametrize("written", [False, True], ids=["empty store", "store in use"])
@pytest.mark.parametrize("loss", ["removed", "emptied", "replaced"])
def test_a_store_writes_nothing_into_a_lost_data_directory(
    tmp_path: Path, loss: str, written: bool
) -> None:
    data = tmp_path / "data"
    with (
        closing(DataDirectory.open(str(data), "c", "n1")) as locked,
        closing(SqliteStore(locked.value_directory)) as store,
    ):
        if written:
            store.write(VALUES)
        data.rename(tmp_path / "moved")
        if loss == "emptied":
            data.mkdir()
        elif loss == "replaced":
            shutil.copytree(tmp_path / "moved", data)
        before = sorted(tmp_path.rglob("*"))
        for _ in range(2):
            with pytest.raises(DataDirectoryLostError, match="removed, moved or replaced"):
                store.write({b"new": b"n"})
        assert sorted(tmp_path.rglob("*")) == before


@pytest.mark.parametrize(
    "seeds",
    [(0, 1, 2, 111), pytest.param(range(100, 500), marks=pytest.mark.long)],
    ids=["few", "many"],
)
def test_no_damage_gives_a_wrong_value_or_prevents_repair(
    directory: Path, seeds: Iterable[int]
) -> None:
    """Seed 111 changes a key inside the tree, which SQLite does not notice."""
    intact = (directory / FILE_NAME).read_bytes()
    for seed in seeds:
        shutil.rmtree(directory)
        directory.mkdir()
        (directory / FILE_NAME).write_bytes(_damaged(intact, Random(seed)))
        with closing(SqliteStore(str(directory))) as store:
            found = dict(zip(KEYS, store.read(KEYS), strict=True))
            assert all(found[key] in (None, VALUES[key]) for key in KEYS), seed
            for _ in range(3):  # as repair does: the first write may reveal the damage
                with suppress(StoreReplacedError):
                    listed = set(store.keys())
                    store.write({k: VALUES[k] for k in KEYS if not found[k] or k not in listed})
                found = dict(zip(KEYS, store.read(KEYS), strict=True))
            assert found == VALUES, seed


def _damaged(data: bytes, rng: Random) -> bytes:
    start = rng.choice((0, 1, 2, 3, rng.randrange(len(data) >> 14))) << 14
    match rng.randrange(4):
        case 0:
            return data[: start + rng.randrange(2) * 5_000]
        case 1:
            return data[:start] + bytes(4_096) + data[start + 4_096 :]
        case 2:
            return data[:start] + rng.randbytes(16_384) + data[start + 16_384 :]
    start += rng.choice((rng.randrange(120), 16_383 - rng.randrange(150)))
    return data[:start] + bytes([data[start] ^ 1 << rng.randrange(8)]) + data[start + 1 :]
