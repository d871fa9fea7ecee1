"""No text from a user reaches a terminal with its control characters."""

from __future__ import annotations

import json
import logging
import sys
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import pytest
import structlog
from rich.text import Text

from agentnode.base import logs
from chaos.commands.check import show_result
from coord.cli.output import Format, Output, raw
from coord.node.runtime.logs import set_up_logs

CONTROLS = "\x1b\x07\r\x7f\x9b\x9d\u202e\u2066\u200f\u2028"
EVIL = f"é{CONTROLS}[2J[/red]"


def shown(capsys: pytest.CaptureFixture[str]) -> str:
    text = "".join(capsys.readouterr())
    assert "[2J" in text
    assert not set(text) & set(CONTROLS)
    return text


@pytest.fixture
def own_logging(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    before, was_configured = structlog.get_config(), structlog.is_configured()
    root = logging.getLogger()
    monkeypatch.setattr(logs, "_settings", [*logs.settings()])
    monkeypatch.setattr(root, "handlers", [])
    monkeypatch.setattr(root, "level", root.level)
    structlog.reset_defaults()
    yield
    structlog.reset_defaults()
    if was_configured:
        structlog.configure(**before)


@pytest.mark.usefixtures("own_logging")
@pytest.mark.parametrize("form", ["console", "json"])
@pytest.mark.parametrize("program", ["node", "worker", "embedded worker"])
def test_logs(capsys: pytest.CaptureFixture[str], program: str, form: Any) -> None:
    if program == "node":
        set_up_logs("info", form)
    elif program == "worker":
        logs.configure(form)
    else:
        logs.escape_by_default()
        assert not structlog.is_configured()
    error = ValueError(EVIL)
    structlog.get_logger().error(EVIL, exc_info=error, name=EVIL, inner=[error], **{EVIL: 1})
    structlog.get_logger().error(error)
    if program != "embedded worker":
        logging.getLogger("library").error(EVIL, exc_info=error)
    shown(capsys)


def test_json_is_escaped_and_parses_to_the_same(capsys: pytest.CaptureFixture[str]) -> None:
    out, value = Output(Format.JSON), {EVIL: [EVIL, "\udc80"]}
    for write in (out.json, out.json_line):
        write(value)
        text = shown(capsys)
        assert json.loads(text) == value
        assert "é" in text
    items = out.json_list("items")
    items.add(value)
    items.end()
    assert json.loads(shown(capsys)) == {"items": [value]}


def test_styled_lines_and_anomalies(capsys: pytest.CaptureFixture[str]) -> None:
    Output(Format.TABLE).line(Text(EVIL, style="bold"))
    shown(capsys)
    show_result(SimpleNamespace(facts={"key": EVIL}, anomalies=[EVIL], valid=False))  # type: ignore[arg-type]
    shown(capsys)


def test_a_raw_value_is_exact_only_in_a_pipe(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    raw(EVIL.encode())
    assert capsys.readouterr().out == EVIL
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    raw(EVIL.encode() + b"\x9b\n\t")
    assert shown(capsys).endswith("\ufffd\n\t")
