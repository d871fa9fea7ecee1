"""A file of variables that was saved on Windows leaves a carriage return in each value."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from typer.testing import CliRunner

from coord.cli.cluster import backup
from coord.embedded.directory import chosen_directory
from coord.security.credentials import login_file
from coord.security.proxies import proxy_for
from coord.web.settings import OidcSettings


def test_paths_and_proxies_are_trimmed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COORD_ENDPOINTS", "\r")
    monkeypatch.setenv("COORD_DIR", f"{tmp_path}\r")
    assert chosen_directory() == Path(os.path.realpath(tmp_path))
    assert login_file({"XDG_CONFIG_HOME": "/c\r"}) == Path("/c/coord/credentials.toml")
    proxy = proxy_for("node.test:7400", {"https_proxy": "http://proxy.test:3128\r"})
    assert proxy is not None
    assert (proxy.host, proxy.port) == ("proxy.test", 3128)


def test_the_backup_key_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    opened: list[Path] = []
    monkeypatch.setattr(backup, "read_key", opened.append)
    monkeypatch.setenv("COORD_BACKUP_KEY_FILE", "backup.key\r")
    CliRunner().invoke(backup.app, ["verify", "missing.backup"])
    assert opened == [Path("backup.key")]


def test_a_client_id_with_a_line_break_is_refused() -> None:
    with pytest.raises(ValueError, match="--oidc-client-id must be one line"):
        OidcSettings("https://id.test", "coord\r")
