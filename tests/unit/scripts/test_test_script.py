"""`scripts/test` with a stand-in for pytest: its groups cover every test file, and it fails if any
group does."""

from __future__ import annotations

import asyncio
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.waiting import eventually

ROOT = Path(__file__).resolve().parents[3]
PYTEST = """#!/bin/sh
echo "pytest $*"
for last; do :; done
case $last in --counts=*) printf 'skipped 1\\npassed 10\\n' > "${last#*=}" ;; esac
case "$*" in *" $FAILING "*) exit 1 ;; esac
"""
ENDLESS = f"""#!{sys.executable} -S
import os, signal, sys, time
signal.signal(signal.SIGINT, lambda *_: sys.exit("interrupted"))
if not {{"--collect-only", "compileall"}} & set(sys.argv):
    open(f"running-{{os.getpid()}}", "w").close()
    time.sleep(600)
"""


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    for name, text in (("scripts/setup", "#!/bin/sh\n"), (".venv/bin/python", PYTEST)):
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)
    shutil.copy(ROOT / "scripts" / "test", tmp_path / "scripts")
    (tmp_path / "tests").symlink_to(ROOT / "tests")
    return tmp_path


def run(clone: Path, *arguments: str, failing: str = "nothing"):
    environment = {"PATH": os.environ["PATH"], "FAILING": failing}
    command = [clone / "scripts" / "test", *arguments]
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


def files_below(paths) -> set[Path]:
    return {
        file
        for path in map(ROOT.joinpath, paths)
        for file in (path.rglob("test_*.py") if path.is_dir() else [path])
    }


@pytest.mark.parametrize("arguments", [(), ("--all",)])
def test_every_file_belongs_to_exactly_one_group(clone: Path, arguments) -> None:
    done = run(clone, *arguments)
    assert done.returncode == 0, done.stderr
    selected: list[Path] = []
    for line in done.stdout.splitlines():
        if line.startswith("pytest "):
            assert ("not slow" in line) is (arguments == ())
            paths = [word for word in line.split() if word.startswith("tests")]
            ignored = [word.partition("=")[2] for word in line.split() if "--ignore=" in word]
            selected += files_below(paths) - files_below(ignored)
    assert sorted(selected) == sorted(files_below(["tests"]))


@pytest.mark.parametrize(
    ("path", "group"),
    [
        ("tests/e2e", "clusters"),
        ("tests/integration", "services"),
        ("tests/planted", "sdk"),
        ("tests", "units"),
        ("tests/golden", "computing"),
        ("tests/adapters", "adapters"),
    ],
)
def test_a_failure_in_any_group_fails_the_run(clone: Path, path: str, group: str) -> None:
    done = run(clone, failing=path)
    assert done.returncode == 1
    assert done.stdout.splitlines()[-1].endswith(f"in: {group}")


def test_the_last_line_adds_up_all_groups(clone):
    assert run(clone).stdout.splitlines()[-1].startswith("test: 60 passed, 6 skipped in ")


async def test_sigterm_interrupts_every_group(clone: Path) -> None:
    (clone / ".venv" / "bin" / "python").write_text(ENDLESS)
    script = await asyncio.create_subprocess_exec(
        clone / "scripts" / "test", stdout=subprocess.PIPE
    )
    try:
        await eventually(lambda: len(list(clone.glob("running-*"))) == 6, 60)
    finally:
        script.terminate()
    said, _ = await script.communicate()
    assert (script.returncode, said.splitlines()[-1]) == (143, b"interrupted")
