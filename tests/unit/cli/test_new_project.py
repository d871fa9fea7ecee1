"""`coord new`, and the commands that replace the scripts of a checkout."""

from __future__ import annotations

import runpy
import subprocess
import sys
from pathlib import Path

import pytest

from coord import localcluster
from coord.cli import new
from tests.support.cli import Cli

ALL_FILES = ["agent.py", "test_agent.py", "README.md", "pyproject.toml", "AGENTS.md", ".gitignore"]


@pytest.fixture
def cli(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Cli:
    return Cli(monkeypatch, capsys)


@pytest.mark.slow
@pytest.mark.parametrize(
    "limit", [", seconds=0.5", pytest.param("", marks=pytest.mark.long)], ids=["short", "unchanged"]
)
def test_the_tests_of_a_new_project_pass_with_plain_pytest(
    cli: Cli, tmp_path: Path, limit: str
) -> None:
    project = tmp_path / "new" / "my agent"
    assert f"cd '{project}'" in cli("new", str(project)).out
    tests = project / "test_agent.py"
    before, after = tests.read_text().split("explore(research_tides)")
    tests.write_text(f"{before}explore(research_tides{limit}){after}")
    warnings = ["-W", "error", *(["-W", "ignore:explore ran out of time"] if limit else [])]
    done = subprocess.run(
        [sys.executable, "-P", "-m", "pytest", "-q", *warnings, "--disable-plugin-autoload"],
        cwd=project,
        capture_output=True,
        text=True,
        check=False,
    )
    assert "2 passed" in done.stdout, done.stdout + done.stderr


def test_other_files_in_the_directory_stay(cli: Cli, tmp_path: Path) -> None:
    (tmp_path / "notes.txt").write_text("mine")
    assert cli("-o", "json", "new", str(tmp_path)).json["files"] == ALL_FILES
    assert {path.name for path in tmp_path.iterdir()} == {"notes.txt", *ALL_FILES}


@pytest.mark.parametrize(
    ("own", "skipped", "advice"),
    [
        ("pyproject.toml", "pyproject.toml", "coord-store @ "),
        ("setup.py", "pyproject.toml", "coord-store @ "),
        ("AGENTS.md", "AGENTS.md", "AGENTS.md.template"),
        (".gitignore", ".gitignore", ".env"),
    ],
)
def test_an_existing_project_keeps_its_settings(
    cli: Cli, tmp_path: Path, own: str, skipped: str, advice: str
) -> None:
    (tmp_path / own).write_text("mine")
    result = cli("-o", "json", "new", str(tmp_path))
    written = [name for name in ALL_FILES if name != skipped]
    assert result.json == {"directory": str(tmp_path), "files": written}
    assert {path.name for path in tmp_path.iterdir()} == {own, *written}
    assert (tmp_path / own).read_text() == "mine"
    assert advice in result.err


@pytest.mark.parametrize("name", new.FILES)
def test_no_file_is_overwritten(cli: Cli, tmp_path: Path, name: str) -> None:
    (tmp_path / name).write_text("mine")
    result = cli("new", str(tmp_path))
    assert (result.code, f"already contains {name}" in result.err) == (1, True)
    assert [(path.name, path.read_text()) for path in tmp_path.iterdir()] == [(name, "mine")]
    assert "is not a directory" in cli("new", str(tmp_path / name)).err


def test_a_dangling_link_is_not_followed(cli: Cli, tmp_path: Path) -> None:
    (tmp_path / "agent.py").symlink_to(tmp_path / "elsewhere")
    assert cli("new", str(tmp_path)).code == 1
    assert not (tmp_path / "elsewhere").exists()


def test_a_failed_write_leaves_no_files(
    cli: Cli, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(new, "FILES", (*new.FILES, "missing/file"))
    assert cli("new", str(tmp_path)).code == 1
    assert list(tmp_path.iterdir()) == []


def test_coord_chaos_passes_its_arguments_to_chaos(cli: Cli) -> None:
    assert cli("chaos", "--help").out.startswith("Usage: coord chaos [OPTIONS] COMMAND")
    assert "--seed" in cli("chaos", "sim", "--help").out
    result = cli("chaos", "sim", "--nonsense")
    assert (result.code, "see 'coord chaos sim --help'" in result.err) == (2, True)


def test_the_localcluster_module_still_runs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(sys, "argv", ["localcluster", "status", "--dir", str(tmp_path)])
    with pytest.raises(SystemExit, match="1"):
        runpy.run_path(f"{localcluster.__path__[0]}/__main__.py", run_name="__main__")
    assert "create one with 'coord local up'" in capsys.readouterr().err
