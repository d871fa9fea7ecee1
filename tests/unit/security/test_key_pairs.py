"""A node's PEM files, saved as editors on Windows save them."""

from __future__ import annotations

import datetime as dt
from pathlib import Path

import pytest

from coord.security.authority import Authority
from coord.security.identity import Holder, Identity
from coord.security.node_files import load_node_files
from coord.security.private_files import replace_file
from tests.support.saved_files import SAVED


@pytest.mark.parametrize("way", SAVED)
def test_the_files_load_like_clean_ones(way: str, tmp_path: Path) -> None:
    authority, identity = Authority.create("c"), Identity("c", Holder.NODE, "n1")
    signed = authority.issue(identity)
    clean = {"ca.crt": authority.pem, "node.crt": signed.certificate, "node.key": signed.key}
    for name, pem in clean.items():
        replace_file(tmp_path / name, SAVED[way](pem.decode()))
    files = load_node_files(tmp_path, identity, dt.datetime.now(dt.UTC))
    assert [files.roots, files.certificate, files.key] == [*clean.values()]
