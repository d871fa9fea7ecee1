"""`.ci/run` cannot pass without a program that the tests need."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
STAND_IN = """#!/bin/sh
echo "${0##*/} $*" >> "$CALLS"
case "${0##*/} $*" in
  "$FAILING"*) echo "out of order"; exit 1 ;;
  "id -u") echo 0 ;;
esac
"""
STAND_INS = {
    "bin": "apt-get dpkg-query id micromamba npm",
    "scripts": "check-model setup setup-node setup-real-tools test test-install",
    ".venv/bin": "mkdocs mypy python ruff uv",
}
TESTS = {
    "test_program.py": """
import pytest, shutil
def test_passes(): ...
@pytest.mark.skipif(not shutil.which("no-such-program"), reason="install no-such-program")
def test_needs_a_program(): ...
""",
    "test_package.py": "import pytest; pytest.importorskip('no_such_package')",
    "test_unavoidable.py": """
import pytest
def test_permissions(): pytest.skip("root reads everything")
@pytest.mark.xfail
def test_known_bug(): assert False
""",
}


def run_ci(clone: Path, failing: str) -> tuple[subprocess.CompletedProcess[str], list[str]]:
    """Run the script with stand-ins for all that it calls. Return its result and those calls."""
    for folder, names in STAND_INS.items():
        (clone / folder).mkdir(parents=True)
        for name in names.split():
            (clone / folder / name).write_text(STAND_IN)
            (clone / folder / name).chmod(0o755)
    for name in ("dirname", "rm"):
        (clone / "bin" / name).symlink_to(shutil.which(name))
    shutil.copytree(ROOT / ".ci", clone / ".ci")
    environment = {"PATH": clone / "bin", "FAILING": failing, "CALLS": clone / "calls"}
    command = [shutil.which("bash"), clone / ".ci/run"]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    return done, (clone / "calls").read_text().splitlines()


def test_ci_starts_with_the_plain_tests_and_ends_without_skips(tmp_path):
    done, calls = run_ci(tmp_path, "nothing")
    assert done.returncode == 0, done.stderr
    assert calls[0] == "test "
    assert calls[-1] == f"test --all --no-skips --resume={tmp_path}/.venv/passed-tests"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("failing", "step"),
    [
        ("test ", "scripts/test"),
        ("apt-get install", "install_programs"),
        ("micromamba", "install_deploy_tools"),
        ("setup-node", "install_node"),
        ("setup-real-tools", "scripts/setup-real-tools"),
        ("check-model", "scripts/check-model"),
        ("uv pip install", "install_extras"),
    ],
)
def test_a_failed_step_fails_ci(tmp_path, failing, step):
    done, calls = run_ci(tmp_path, failing)
    assert done.returncode == 1
    assert f"ci: FAILED: {step}" in done.stderr
    assert not [call for call in calls if call.startswith("test --all")]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "reasons"),
    [
        ("", []),
        ("--no-skips test_unavoidable.py", []),
        ("--no-skips", ["no_such_package", "no-such-program"]),
        pytest.param(
            "--no-skips -p xdist -n 1",
            ["no_such_package", "no-such-program"],
            marks=pytest.mark.long,
        ),
    ],
)
def test_a_missing_program_or_package_fails_only_with_no_skips(tmp_path, arguments, reasons):
    for name, text in TESTS.items():
        (tmp_path / name).write_text(text)
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "tests.support.suite.skips", *arguments.split()],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == bool(reasons), done.stdout
    summary = done.stdout.partition("skips that fail this run")[2]
    assert all(reason in summary for reason in reasons)
    assert "root reads everything" not in summary
