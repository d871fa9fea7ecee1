"""The credentials of a worker: where they come from, and who does not get them."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
import structlog
from typer.testing import CliRunner

from agentnode import cli
from agentnode.base import identity, logs
from coord.client import Credentials
from coord.security import credentials as module
from coord.security.credentials import Origin, origin_of

SECRET = "S" * 43
TOKEN = f"coord.f.{SECRET}"


@pytest.fixture(autouse=True)
def _fresh(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(module, "_inherited", [])
    monkeypatch.setattr(identity, "_taken", {})
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))


def test_credentials_leave_the_environment_and_come_back(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COORD_TOKEN", TOKEN)
    monkeypatch.setenv("COORD_CREDENTIALS", "/nowhere")
    identity.keep(Origin(Credentials(TOKEN)))
    assert "COORD_TOKEN" not in os.environ
    assert "COORD_CREDENTIALS" not in os.environ
    assert origin_of().read().token == TOKEN
    identity.put_back()
    assert (os.environ["COORD_TOKEN"], os.environ["COORD_CREDENTIALS"]) == (TOKEN, "/nowhere")


@pytest.mark.parametrize("given", [["--token", TOKEN], [f"--token={TOKEN}"]])
def test_processes_of_a_worker_do_not_show_its_token(given: list[str]) -> None:
    own, passed_on = ["--queues", "a"], ["--", "cmd", "--token", "its own"]
    assert cli.without_token([*own, *given, *passed_on]) == ([*own, *passed_on], TOKEN)
    assert cli.without_token(own) == (own, "")


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["--token", SECRET], "this is not a token"),
        (["--credentials", "/missing"], "cannot read the credentials in /missing"),
    ],
)
def test_wrong_credentials_are_a_wrong_usage(arguments: list[str], said: str) -> None:
    result = CliRunner().invoke(cli.app, ["exec", "--queues", "a", *arguments, "--", "true"])
    assert result.exit_code == 2
    assert said in result.output
    assert SECRET not in result.output


@pytest.fixture
def _own_logs(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setattr(logs, "_settings", [*logs.settings()])
    before = structlog.get_config()
    yield
    structlog.configure(**before)


@pytest.mark.usefixtures("_own_logs")
@pytest.mark.parametrize("form", logs.FORMATS)
def test_logs_show_no_values_of_variables(form: str, capsys: pytest.CaptureFixture[str]) -> None:
    def handle(token: str) -> None:
        raise ValueError("the handler has failed")

    logs.configure(form)
    try:
        handle(TOKEN)
    except ValueError:
        structlog.get_logger().exception("attempt failed unexpectedly")
    said = capsys.readouterr().err
    assert "the handler has failed" in said
    assert "in handle" in said
    assert SECRET not in said
