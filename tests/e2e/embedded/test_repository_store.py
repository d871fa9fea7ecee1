"""Where the store of a git repository keeps its sockets."""

import os
import shutil
from contextlib import closing
from pathlib import Path

import pytest

from coord.client import Client
from coord.client.embedded_store import StoreError, close_stores, use_store
from coord.embedded.directory import Directory
from coord.embedded.launch import connect
from coord.embedded.sockets import socket_directory
from tests.support.repositories import new_repository

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("site")]


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return new_repository(tmp_path / "shop") / ".git/coord-store"


async def test_a_repository_is_copied_while_its_store_runs(path, tmp_path, monkeypatch):
    async with use_store(path) as store, Client(store.endpoint) as client:
        await client.kv.put("k", b"kept")
        shutil.copytree(tmp_path / "shop", tmp_path / "copy")
        sockets = socket_directory(path)
        assert socket_directory(tmp_path / "copy/.git/coord-store") != sockets
        assert [one.stat().st_mode & 0o077 for one in (sockets, *sockets.iterdir())] == [0] * 3

        monkeypatch.setattr("coord.embedded.sockets._TMP", tmp_path)  # as in a container
        monkeypatch.setattr("coord.embedded.launch._MISSING_S", 0)
        with closing(Directory(path)) as other, pytest.raises(StoreError, match="sockets-in-tmp"):
            connect(other)
    close_stores()
    assert not sockets.exists()

    (path / "sockets-in-tmp").unlink()
    async with use_store(path) as store, Client(store.endpoint) as client:
        assert (await client.kv.get("k")).value == b"kept"
        assert (path / "control.sock").is_socket()


@pytest.mark.parametrize("flaw", ["open", "link"])
def test_sockets_go_only_to_a_private_directory(path, tmp_path, monkeypatch, flaw):
    monkeypatch.setattr("coord.embedded.sockets._TMP", tmp_path)
    Directory(path).close()
    private = tmp_path / f"coord-sockets-{os.geteuid()}"
    if flaw == "open":
        private.chmod(0o755)
    else:
        private.symlink_to(private.rename(tmp_path / "elsewhere"))
    with pytest.raises(StoreError, match=r"not a private directory.*sockets-in-tmp"):
        use_store(path).__enter__()
    shutil.rmtree(path)
    Directory(path).close()
    assert socket_directory(path) == path
