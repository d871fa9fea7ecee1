"""The permission to found a cluster: who gets it, and when it is used up."""

from __future__ import annotations

from collections import deque
from pathlib import Path

import pytest

from coord.replication.host.boot import OpenStorage, open_storage
from coord.replication.storage.writes import StoreJoinState
from coord.storage.wal import DataDirectoryError, JoinState, OsFileSystem, Standing
from coord.storage.wal.bootstrap import BOOTSTRAP_NAME, permit_founding

USED = {
    "chose founders": JoinState(7, Standing.SILENT, (("n1", 7),)),
    "admitted": JoinState(7, Standing.FOLLOWS),
    "restored": JoinState(7, Standing.SILENT, origin="backup"),
}


def opened(path: Path) -> OpenStorage:
    return open_storage(str(path), "c", "n1", wall_ms=1, incarnation=7, fs=OsFileSystem())


def run(path: Path, stores: JoinState | None = None) -> bool:
    """Open and close a data directory. Return whether the node started with the permission."""
    storage = opened(path)
    if stores is not None:
        storage.writer.carry_out(deque([(1, StoreJoinState(stores))]))
    storage.close()
    return storage.boot.may_found


def test_a_node_that_has_only_waited_can_get_it_and_keeps_it(tmp_path: Path) -> None:
    assert not run(tmp_path)
    permit_founding(tmp_path)
    assert run(tmp_path)
    permit_founding(tmp_path)
    assert run(tmp_path)


@pytest.mark.parametrize("state", USED.values(), ids=USED)
def test_it_is_used_up_and_not_given_again(tmp_path: Path, state: JoinState) -> None:
    permit_founding(tmp_path)
    assert run(tmp_path, state)
    with pytest.raises(DataDirectoryError, match="already has a cluster's data"):
        permit_founding(tmp_path)
    assert not (tmp_path / BOOTSTRAP_NAME).exists()


def test_the_next_start_removes_one_that_a_crash_has_left(tmp_path: Path) -> None:
    run(tmp_path, USED["admitted"])
    (tmp_path / BOOTSTRAP_NAME).touch()
    run(tmp_path)
    assert not (tmp_path / BOOTSTRAP_NAME).exists()


@pytest.mark.parametrize("name", ["journal", "snapshots", "RESTORING", "RECOVERING"])
def test_the_remains_of_data_are_refused(tmp_path: Path, name: str) -> None:
    (tmp_path / name).mkdir()
    with pytest.raises(DataDirectoryError, match="already has a cluster's data"):
        permit_founding(tmp_path)


def test_the_directory_of_a_running_node_is_refused(tmp_path: Path) -> None:
    storage = opened(tmp_path)
    try:
        with pytest.raises(DataDirectoryError, match="stop that node first"):
            permit_founding(tmp_path)
    finally:
        storage.close()
