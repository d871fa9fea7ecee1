"""The examples of docs/guides/deploying.md do what their comments say, and its commands exist."""

from __future__ import annotations

import re
import runpy
import shlex
from pathlib import Path

import typer

from coord.cli.app import app

PAGE = (Path(__file__).parents[3] / "docs" / "guides" / "deploying.md").read_text()


def test_the_examples(tmp_path, capsys):
    code = "\n".join(re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL))
    (tmp_path / "example.py").write_text(code)
    runpy.run_path(str(tmp_path / "example.py"))
    printed = [line for line in capsys.readouterr().out.splitlines() if not line[:4].isdigit()]
    finished = ["finished on version 1", "finished on version 2"]
    assert printed == ["('PARKED',)", "Hello, Ada", *finished]


def test_the_commands_parse():
    root = typer.main.get_command(app)
    lines = re.findall(r"^\$ coord (.*)", PAGE, re.MULTILINE)
    assert lines
    for line in lines:
        group, name, *arguments = shlex.split(line, comments=True)
        command = root.get_command(None, group).get_command(None, name)
        command.make_context(name, arguments)
