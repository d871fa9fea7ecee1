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
case $last in --counts=*) printf 'skipped 1\\npassed 10\\nseconds 70 9\\n' > "${last#*=}" ;; esac
case "$*" in *" $FAILING "*) exit 1 ;; esac
"""
ENDLESS = f"""#!{sys.executable} -S
import os, signal, sys, time
signal.signal(signal.SIGINT, lambda *_: sys.exit("interrupted"))
if not {{"--collect-only", "compileall"}} & set(sys.argv):
    open(f"running-{{os.getpid()}}", "w").close()
    time.sleep(600)
"""
# The first group outlasts the others, and makes the script's next process take the id of `units`.
REUSING_AN_ID = f"""#!{sys.executable} -S
import os, sys, time
from pathlib import Path
counter, units = Path("/proc/sys/kernel/ns_last_pid"), Path("units")
def until(condition):
    while not condition():
        time.sleep(0.01)
if "tests" in sys.argv:
    units.symlink_to(str(os.getpid()))
    sys.exit(int(os.environ["STATUS"]))
if "tests/e2e" in sys.argv:
    until(units.is_symlink)
    pid = int(os.readlink(units))
    until(lambda: not os.path.exists(f"/proc/{{pid}}"))
    last = int(counter.read_text())
    until(lambda: int(counter.read_text()) > last + 10)
    counter.write_text(str(pid - 1))
    until(lambda: int(counter.read_text()) > pid)
"""
# `clusters` runs until `units` has ended.
LOGGING = """#!/bin/sh
for last; do :; done
case $last in --counts=*) name=$(basename "${last#*=}" .counts) ;; *) exit 0 ;; esac
echo "passed 1" > "${last#*=}"
[ "$name" != clusters ] || timeout 60 sh -c 'until grep -qs units ended; do sleep 0.1; done'
echo "$name" >> ended
"""
OWN_PROCESS_IDS = ["unshare", "--map-root-user", "--pid", "--kill-child", "--mount-proc"]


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


@pytest.mark.slow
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


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "group"),
    [
        ("tests/e2e", "clusters"),
        ("tests/integration", "services"),
        ("tests/planted", "sdk"),
        ("tests/unit/testing", "testing"),
        ("tests", "units"),
        ("tests/golden", "computing"),
        ("tests/adapters", "adapters"),
    ],
)
def test_a_failure_in_any_group_fails_the_run(clone: Path, path: str, group: str) -> None:
    done = run(clone, failing=path)
    assert done.returncode == 1
    assert done.stdout.splitlines()[-1].endswith(f"in: {group}")


@pytest.mark.slow
def test_groups_take_turns_alongside_the_slow_tests_of_clusters(clone):
    (clone / ".venv" / "bin" / "python").write_text(LOGGING)
    assert run(clone, "--all").returncode == 0
    ended = (clone / "ended").read_text().split()
    assert ended == ["computing", "adapters", "sdk", "testing", "units", "clusters", "services"]


def test_the_last_line_adds_up_all_groups(clone):
    assert run(clone).stdout.splitlines()[-1].startswith("test: 70 passed, 7 skipped in ")


def test_the_times_of_each_group_are_shown(clone):
    rows = [line.split() for line in run(clone).stdout.splitlines()[-8:-1]]
    groups = "clusters", "computing", "services", "sdk", "testing", "units", "adapters"
    assert rows == [[group, "70", "s", "9", "s"] for group in groups]


@pytest.mark.slow
@pytest.mark.parametrize("status", [0, 1])
def test_a_group_keeps_its_status_when_its_process_id_is_reused(clone: Path, status: int) -> None:
    probe = [*OWN_PROCESS_IDS, "sh", "-c", "echo 9 > /proc/sys/kernel/ns_last_pid"]
    if not shutil.which("unshare") or subprocess.call(probe, stderr=subprocess.DEVNULL):
        pytest.skip("needs a PID namespace")
    (clone / ".venv" / "bin" / "python").write_text(REUSING_AN_ID)
    done = subprocess.run(
        [*OWN_PROCESS_IDS, clone / "scripts" / "test"],
        env={"PATH": os.environ["PATH"], "STATUS": str(status)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.returncode, done.stderr) == (status, "")


@pytest.mark.slow
async def test_sigterm_interrupts_every_group(clone: Path) -> None:
    (clone / ".venv" / "bin" / "python").write_text(ENDLESS)
    script = await asyncio.create_subprocess_exec(
        clone / "scripts" / "test", stdout=subprocess.PIPE
    )
    try:
        await eventually(lambda: len(list(clone.glob("running-*"))) == 7, 60)
    finally:
        script.terminate()
    said, _ = await script.communicate()
    assert (script.returncode, said.splitlines()[-1]) == (143, b"interrupted")
