"""Which permissions are accepted on files that hold secrets."""

from __future__ import annotations

import datetime as dt
import os
from pathlib import Path

import pytest

from coord.security.credentials import Credentials, load_credentials, save_credentials
from coord.security.identity import Holder, Identity
from coord.security.node_files import load_node_files
from coord.security.private_files import is_exposed
from tests.support.secure_nodes import CLUSTER, Certificates


@pytest.mark.parametrize(
    ("own", "private"),
    [(True, {0o400, 0o600, 0o440}), (False, {0o400, 0o600, 0o440, 0o640})],
)
def test_only_the_group_may_read_and_only_a_provided_file(own: bool, private: set[int]) -> None:
    owner = os.geteuid() + (not own)
    modes = (0o400, 0o600, 0o440, 0o640, 0o460, 0o660, 0o450, 0o444, 0o404, 0o644, 0o602)
    statuses = {mode: os.stat_result((mode, 0, 0, 1, owner, 0, 0, 0, 0, 0)) for mode in modes}
    assert {mode for mode, status in statuses.items() if not is_exposed(status)} == private


def test_credentials_and_keys_load_with_mode_0440(tmp_path: Path) -> None:
    path = tmp_path / "agent.credentials"
    save_credentials(path, Credentials(namespace="red"))
    certificates = Certificates.create()
    folder = certificates.write(tmp_path / "tls", "n1")
    (folder / "ca.key").write_bytes(certificates.authority.key_pem)
    for file in (path, *folder.iterdir()):
        file.chmod(0o440)
    assert load_credentials(path).namespace == "red"
    files = load_node_files(folder, Identity(CLUSTER, Holder.NODE, "n1"), dt.datetime.now(dt.UTC))
    assert files.roots == certificates.authority.pem
