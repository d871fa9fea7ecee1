"""`scripts/test-release` adds up only results of the same code, and its gate forgets nothing."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from chaos.nemeses import NEMESES
from chaos.workloads import GENERAL_WORKLOADS
from scripts.lib.code_digest import code_digest
from tests.support.old_build import ROOT

TESTS = """
import os, pytest

@pytest.fixture
def leaky():
    yield
    assert os.path.exists("lucky")

def test_good(): open("runs", "a").write("good ")
def test_flaky(): assert os.path.exists("lucky")
def test_leaks(leaky): ...
def test_skipped(): os.path.exists("lucky") or pytest.skip()
"""
PAGE = "# Guide\n\nSome prose.\n\n## Start\n\n```python\nx = 1\n```\n\nMore prose.\n"
# It prints its arguments, and then runs $ACTION with the record in $record.
STAND_IN = """#!/bin/sh
printf '%s|' "${0##*/}" "$@"; echo
for record; do record=${record#--resume=}; done
eval "$ACTION"
"""


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    files = {".gitignore": "/out/", "app.py": "x = 1", "docs/guide.md": PAGE, "pkg/data.md": PAGE}
    files |= {"docs/operations/install.md": PAGE, "docs/operations/deploy.md": PAGE}
    setups = "setup-coding-agents", "setup-local-model", "test-kubernetes"
    for name in ("test", "mutate", "check-model", "lib/test-newest", *setups):
        files[f"scripts/{name}"] = STAND_IN
    for name in ("scripts/test-release", "scripts/lib/code_digest.py"):
        files[name] = (ROOT / name).read_text()
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)
    (tmp_path / "out").mkdir()
    (tmp_path / "out/python3").symlink_to(Path(sys.executable).resolve())
    shell(tmp_path, "git init --quiet && git add --all")
    return tmp_path


def shell(clone: Path, command: str, action: str = "", *, check: bool = True):
    environment = {"PATH": f"{clone / 'out'}:{os.environ['PATH']}", "ACTION": action}
    options = {"cwd": clone, "env": environment, "capture_output": True, "text": True}
    return subprocess.run([shutil.which("sh"), "-c", command], check=check, **options)


def calls_in(output: str) -> list[list[str]]:
    return [line.split("|")[:-1] for line in output.splitlines() if line.endswith("|")]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("edit", "is_same"),
    [
        ("echo 'x = 2' > app.py", False),
        ("chmod -x app.py", False),
        ("mv app.py other.py", False),
        ("rm app.py", False),
        ("touch untracked.py", False),
        ("sed -i.bak 's/x = 1/x = 2/' docs/guide.md && rm docs/*.bak", False),
        ("echo '## Another section' >> docs/guide.md", False),
        ("echo 'A sentence.' >> pkg/data.md", False),
        ("echo 'A sentence.' >> docs/operations/install.md", False),
        ("echo 'A sentence.' >> docs/operations/deploy.md", False),
        ("echo 'A sentence.' >> docs/guide.md", True),
        ("echo '## 1.2.3' > CHANGELOG.md", True),
        ("touch app.py out/ignored && git rm --quiet --cached app.py", True),
    ],
)
def test_the_digest_follows_code_and_not_prose(clone, edit, is_same):
    before = code_digest(clone)
    shell(clone, edit)
    assert (code_digest(clone) == before) is is_same


def test_the_mutants_run_after_a_failed_test_and_the_run_fails(clone):
    done = shell(clone, "scripts/test-release", '[ "${0##*/}" = mutate ]', check=False)
    tests, mutants = calls_in(done.stdout)
    folder = clone / f"out/release-{code_digest(clone)}"
    assert tests == ["test", "--all", "--long", "-m", "long", f"--resume={folder}/tests"]
    assert mutants[-1] == f"{folder}/mutants"
    assert re.search(r"^tests +\d+ s  FAILED\nmutants +\d+ s  passed$", done.stdout, re.MULTILINE)
    assert (done.returncode, done.stdout.splitlines()[-1]) == (1, "test-release: FAILED in: tests")


@pytest.mark.slow
def test_passes_add_up_only_on_the_same_code(clone):
    def passes(more: str = "") -> str:
        action = f'echo passed >> "$record"; {more}'
        return shell(clone, "scripts/test-release tests", action, check=False).stdout

    assert "1 tests have passed" in passes()
    assert "its results are discarded" in passes("touch new.py")
    assert "1 tests have passed" in passes()
    (clone / "new.py").unlink()
    assert "2 tests have passed" in passes()


@pytest.mark.slow
def test_no_test_runs_twice_and_a_failure_stays(tmp_path):
    (tmp_path / "test_four.py").write_text(TESTS)
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}

    def run(*options):
        command = [
            sys.executable,
            "-m",
            "pytest",
            "-p",
            "tests.support.suite.resume",
            "--resume=passed",
        ]
        code = subprocess.call([*command, *options], cwd=tmp_path, env=environment)
        return code, (tmp_path / "passed").read_text().replace("test_four.py::test_", "").split()

    assert run() == (1, ["good"])
    (tmp_path / "lucky").touch()
    assert run() == (1, ["good", "skipped"])
    assert run("-k", "good") == (0, ["good", "skipped"])
    assert (tmp_path / "runs").read_text() == "good "


def selected_by_gate(clone: Path, part: str) -> str:
    """Return the IDs of the tests that a part of the gate runs, one to a line."""
    output = shell(clone, f"scripts/test-release --gate {part}").stdout
    _, *arguments = calls_in(output.partition(f"== {part}\n")[2])[0]
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", *arguments]
    return subprocess.check_output(command, cwd=ROOT, text=True)


@pytest.mark.slow
def test_the_gate_upgrades_and_rolls_back(clone):
    selected = selected_by_gate(clone, "upgrades")
    assert "test_an_upgrade_loses_nothing[killed-" in selected
    for ending in ("raise", "rollback"):
        assert f"every_kind_survives_a_rolling_upgrade[{ending}]" in selected


@pytest.mark.slow
def test_the_gate_fails_with_the_model(clone):
    done = shell(clone, "scripts/test-release --gate", '[ "${0##*/}" != check-model ]', check=False)
    assert all("--no-skips" in call for call in calls_in(done.stdout) if call[0] == "test")
    assert ["check-model", "--long"] in calls_in(done.stdout)
    assert (done.returncode, done.stdout.splitlines()[-1]) == (1, "test-release: FAILED in: model")


def test_parts_of_the_gate_run_by_themselves(clone):
    done = shell(clone, "scripts/test-release --gate model recovery")
    assert re.findall(r"^== (\w+)", done.stdout, re.MULTILINE) == ["recovery", "model", "times"]
    assert "only the chosen parts have passed" in done.stdout
    done = shell(clone, "scripts/test-release --gate model chao", check=False)
    assert (done.returncode, done.stdout) == (2, "")
    page = (ROOT / "docs/contributing/releasing.md").read_text(encoding="utf-8")
    assert done.stderr.split(":")[-1].split() == re.findall(r"^\| `(\w+)` \|", page, re.MULTILINE)


def test_the_gate_runs_the_files_that_mark_tests_for_it(clone):
    (clone / "tests/unit").mkdir(parents=True)
    (clone / "tests/unit/test_a.py").write_text("pytest.mark" + ".gate")
    (call,) = calls_in(shell(clone, "git add tests; scripts/test-release --gate matrices").stdout)
    assert call[:4] == ["test", "-m", "gate", "tests/unit/test_a.py"]


@pytest.mark.slow
def test_the_gate_has_every_nemesis_and_every_workload(clone):
    selected = selected_by_gate(clone, "chaos")
    nemeses, workloads = zip(*re.findall(r"_once\[(.+)/(.+)\]", selected), strict=True)
    assert set(workloads) == set(GENERAL_WORKLOADS)
    # This one needs a user's workers, and the test of those asserts that it occurs.
    assert sorted([*nemeses, "agent-partition"]) == sorted(NEMESES)
    assert "test_a_correct_worker_survives_every_default_fault" in selected
    assert "test_every_founder_is_replaced[5-" in selected, "this variant is never drawn"
