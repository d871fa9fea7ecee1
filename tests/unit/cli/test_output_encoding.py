"""Output in an encoding that lacks some of its characters."""

from __future__ import annotations

import io
import json
import sys

import pytest

from coord.cli.output import Format, Output
from coord.common.terminal.systems import write_utf8


def test_json_keeps_its_value_in_a_legacy_encoding(monkeypatch: pytest.MonkeyPatch) -> None:
    written, value = io.BytesIO(), {"name": "Café 日本 \U0001f600"}
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(written, "cp1252", write_through=True))
    write_utf8()
    Output(Format.JSON).json(value)
    assert json.loads(written.getvalue().decode("cp1252")) == value
