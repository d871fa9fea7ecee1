"""The values that early releases kept in SQLite can be read, also after a crash or damage."""

import shutil
import sqlite3
from contextlib import closing, suppress
from pathlib import Path
from random import Random

import pytest

from coord.core.base.levels import LOWEST_LEVEL
from coord.storage.values.errors import StoreReplacedError
from coord.storage.values.node_store import NodeStore
from coord.storage.values.sqlite import FILE_NAME, SqliteValues
from coord.storage.wal import DataDirectory, OsFileSystem
from tests.support.segment_trials import values
from tests.support.sqlite_values import write_old_directory

VALUES = {key: one for n in range(300) for key, one in values(range(n, n + 1), 50 + 37 * n).items()}
KEYS = list(VALUES)


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return write_old_directory(tmp_path / "data", VALUES)


def opened(path: Path) -> closing[SqliteValues]:
    return closing(SqliteValues(str(path.parent)))


def test_hidden_values_are_neither_read_nor_counted(path: Path) -> None:
    with opened(path) as store:
        assert sorted(store.keys()) == sorted(KEYS)
        before = store.live_bytes
        for _ in range(2):
            store.hide([*KEYS[:280], b"unknown"])
        assert sorted(store.keys()) == sorted(KEYS[280:])
        assert store.read(KEYS) == [None] * 280 + [VALUES[key] for key in KEYS[280:]]
        assert before - store.live_bytes == sum(len(VALUES[key]) for key in KEYS[:280])


def test_a_bounded_read_stops_after_the_value_that_reaches_the_bound(path: Path) -> None:
    with opened(path) as store:
        assert store.read([b"unknown", *KEYS], 51) == [None, VALUES[KEYS[0]], VALUES[KEYS[1]]]


def test_a_write_that_a_crash_interrupted_is_rolled_back(path: Path, tmp_path: Path) -> None:
    before = path.read_bytes()
    with closing(sqlite3.connect(path)) as db:
        db.execute("PRAGMA cache_size = 1")  # so that the file changes before the commit
        db.execute("UPDATE stored SET value = zeroblob(length(value))")
        crashed = shutil.copytree(path.parent, tmp_path / "crashed") / FILE_NAME
    assert crashed.read_bytes() != before
    with opened(crashed) as store:
        assert store.read(KEYS) == list(VALUES.values())


def test_a_changed_byte_costs_one_value(path: Path) -> None:
    value = VALUES[KEYS[7]]
    path.write_bytes(path.read_bytes().replace(value, bytes([value[0] ^ 1]) + value[1:]))
    with opened(path) as store:
        assert store.read(KEYS) == [None if key == KEYS[7] else VALUES[key] for key in KEYS]


def test_a_database_that_was_set_aside_is_read_until_it_is_destroyed(path: Path) -> None:
    path.rename(path.with_name("damaged-1.db"))
    with opened(path) as store:
        assert (list(store.keys()), store.read(KEYS)) == ([], list(VALUES.values()))
        store.destroy()
    assert not list(path.parent.iterdir())


@pytest.mark.parametrize(
    "seeds",
    [(0, 1, 2, 3, 111), pytest.param(range(100, 500), marks=pytest.mark.long)],
    ids=["few", "many"],
)
def test_no_damage_gives_a_wrong_value_or_prevents_repair(path: Path, seeds) -> None:
    fs, data = OsFileSystem(), path.parent.parent
    intact = path.read_bytes()
    for seed in seeds:
        shutil.rmtree(path.parent)
        path.parent.mkdir()
        path.write_bytes(_damaged(intact, Random(seed)))
        with (
            closing(DataDirectory.open(str(data), "c", "n1")) as directory,
            closing(NodeStore(fs, directory, lambda: LOWEST_LEVEL)) as store,
        ):
            with suppress(StoreReplacedError):
                while store.maintain(0, complete=False):
                    pass
            found, listed = dict(zip(KEYS, store.read(KEYS), strict=True)), set(store.keys())
            assert all(found[key] in (None, VALUES[key]) for key in KEYS), seed
            store.write({k: VALUES[k] for k in KEYS if not found[k] or k not in listed})  # repair
            store.maintain(0, complete=True)
            assert not path.exists(), seed
            assert store.read(KEYS) == list(VALUES.values()), seed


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
