"""`coord kv history`."""

from __future__ import annotations

import pytest

from coord.client import KeyVersion
from tests.support.cli import Cli


def test_a_deletion_differs_from_an_empty_value(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    cli = Cli(monkeypatch, capsys)
    cli.client.replies["kv.history"] = [KeyVersion(9, None, 0), KeyVersion(7, b"", 2)]
    found = cli("kv", "history", "k", "-o", "json").json["versions"]
    assert [(one["revision"], one["deleted"]) for one in found] == [(9, True), (7, False)]
    assert cli("kv", "history", "k").out.count("deleted") == 1
