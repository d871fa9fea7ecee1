"""`scripts/setup` with a stand-in for Python: what it says while it works, and when it fails."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

import pytest

SCRIPT = Path(__file__).resolve().parents[3] / "scripts" / "setup"
# Makes itself the interpreter of the environment; pip may fail.
PYTHON = """#!/bin/sh
case "$1 $2" in
  "--version ") echo "Python $OLD" ;;
  "-c "*) [ -z "$OLD" ] ;;
  "-m venv") mkdir -p "$3/bin" && cp "$0" "$3/bin/python" ;;
  "scripts/lib/install.py -e") echo "$3" >> installed
    echo "Collecting numbers"; echo "pip was here"; echo "$WARNING"; exit "${PIP_CODE:-0}" ;;
esac
"""


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    (tmp_path / "scripts").mkdir()
    shutil.copy(SCRIPT, tmp_path / "scripts" / "setup")
    (tmp_path / "pyproject.toml").write_text("[project]\n", encoding="utf-8")
    (tmp_path / "constraints.txt").write_text("numbers==1\n", encoding="utf-8")
    python = tmp_path / "python"
    python.write_text(PYTHON, encoding="utf-8")
    python.chmod(0o755)
    return tmp_path


def setup(clone: Path, *options: str, **environment: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [str(clone / "scripts" / "setup"), *options],
        env={"PATH": os.environ["PATH"], "PYTHON": str(clone / "python"), **environment},
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )


def test_each_stage_is_told_and_the_second_time_nothing(clone: Path) -> None:
    first = setup(clone)
    assert (first.returncode, first.stdout) == (0, "")
    lines = first.stderr.splitlines()
    assert [line.rstrip(". ") for line in lines[:2]] == [
        "setup: making .venv (once)",
        "setup: installing packages (once)",
    ]
    assert lines[2].startswith("setup: done in ")
    assert "pip was here" not in first.stderr
    again = setup(clone)
    assert (again.returncode, again.stdout, again.stderr) == (0, "", "")


def test_an_older_python_gets_one_message_with_the_remedy(clone: Path) -> None:
    def refusal(**environment: str) -> str:
        done = setup(clone, **environment)
        (line,) = done.stderr.splitlines()
        assert done.returncode == 1
        assert line.startswith("setup: coord needs Python 3.15 or newer, but ")
        return line

    assert "is Python 3.14.8. Install Python 3.15, or set PYTHON" in refusal(OLD="3.14.8")
    assert "python9 is not installed" in refusal(PYTHON="python9")
    assert not (clone / ".venv").exists()
    setup(clone, "--minimal")
    assert ".venv has Python 3.11.7. Delete .venv" in refusal(OLD="3.11.7")


def test_new_constraints_are_installed_and_a_warning_about_them_is_shown(clone: Path) -> None:
    setup(clone)
    (clone / "constraints.txt").write_text("numbers==2\n", encoding="utf-8")
    assert "setup: warning: no wheel\n" in setup(clone, WARNING="setup: warning: no wheel").stderr


def test_what_pip_said_is_shown_when_it_fails_and_nothing_counts_as_done(clone: Path) -> None:
    failed = setup(clone, PIP_CODE="3")
    assert failed.returncode == 1
    assert "pip was here" in failed.stderr
    last = failed.stderr.splitlines()[-1]
    assert last.startswith("setup: failed: installing packages")
    assert "(exit code 3)" in last
    assert "setup: installing packages" in setup(clone).stderr


def test_a_minimal_environment_is_completed_when_needed_and_never_reduced(clone: Path) -> None:
    assert "installing" in setup(clone, "--minimal").stderr
    assert setup(clone, "--minimal").stderr == ""
    assert "installing" in setup(clone).stderr
    assert setup(clone, "--minimal").stderr == ""
    assert (clone / "installed").read_text().split() == [".[plots]", ".[dev]"]


@pytest.mark.parametrize("name", ["cluster", "demo"])
def test_a_first_command_installs_no_development_tools(clone: Path, name: str) -> None:
    script = shutil.copy(SCRIPT.with_name(name), clone / "scripts")
    environment = {"PATH": os.environ["PATH"], "PYTHON": str(clone / "python")}
    subprocess.run([script], env=environment, check=True, timeout=60)
    assert (clone / "installed").read_text().split() == [".[plots]"]
