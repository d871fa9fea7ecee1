"""`scripts/test` and plain `pytest` on a small suite: what runs, where, and how a run ends."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from tests.support.suite import ROOT
from tests.support.suite.durations import grown
from tests.support.suite.groups import GROUPS
from tests.support.waiting import eventually

CONFTEST = """
import dataclasses, os, pytest
def pytest_addoption(pluginmanager):
    for name in ("resume", "selection", "changes", "groups", "durations"):
        pluginmanager.import_plugin(f"tests.support.suite.{name}")
    groups = pluginmanager.getplugin("tests.support.suite.groups").GROUPS
    groups.update({name: dataclasses.replace(one, workers=1) for name, one in groups.items()})
    if not os.path.exists("all-groups"):  # each group costs a process
        for name in groups.keys() - {"clusters", "adapters", "units"}:
            del groups[name]
@pytest.fixture(autouse=True)
def log(request):
    with open("ran", "a") as file:
        print(request.node.nodeid, os.getpid(), os.nice(0), file=file)
"""
THREE = """
import pytest
def test_quick(): ...
@pytest.mark.slow
def test_slow(): ...
@pytest.mark.long
def test_long(): ...
"""
ENDLESS = """
import os, time
def test_endless(request):
    request.addfinalizer(lambda: time.sleep(6) or open("cleaned", "w").close())  # xdist allows 5 s
    open("running", "w").close()
    time.sleep(600)
"""
LAYERS = """
PACKAGES, ROOMS = ("coord",), {"coord.low": (), "coord.high": ("coord.low",)}
SHARED = imports = module_name = ()
def room_of(name): return next((one for one in ROOMS if name.startswith(one)), None)
"""
FOLDERS = ("adapters/framework", "e2e", "integration", "planted", "property", "unit/testing", "new")
FILES = {
    ".gitignore": "/ran\n/.venv\n",
    ".venv/bin/python": f'#!/bin/sh\nexec {sys.executable} "$@"\n',
    "scripts/setup": "#!/bin/sh\n",
    "pytest.ini": "[pytest]\ntestpaths = tests\npythonpath = .\nmarkers = slow\n long\n"
    "addopts = -p xdist --import-mode=importlib\n",
    "tests/conftest.py": CONFTEST,
    "examples/test_own_suite.py": "raise ImportError",
    "tests/durations.txt": "",
    "tests/architecture/test_import_arrows.py": LAYERS,
    **{f"tests/{folder}/test_it.py": THREE for folder in FOLDERS},
}
ALL_GROUPS = {"all-groups": ""}
ENVIRONMENT = {"PATH": os.environ["PATH"], "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
PYTEST = ".venv/bin/python -m pytest"
QUICK = {f"{folder}::quick" for folder in FOLDERS[1:]}
ALL = {f"{folder}::{kind}" for folder in FOLDERS for kind in ("quick", "slow")}


def write(clone: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (clone / name).parent.mkdir(parents=True, exist_ok=True)
        (clone / name).write_text(text)
        (clone / name).chmod(0o755)


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    write(tmp_path, FILES)
    shutil.copy(ROOT / "scripts/test", tmp_path / "scripts")
    shutil.copytree(ROOT / "tests/support/suite", tmp_path / "tests/support/suite")
    (tmp_path / ".venv/bytecode").symlink_to(sys.pycache_prefix or tmp_path / ".venv/bin")
    return tmp_path


def run(clone: Path, command: str) -> subprocess.CompletedProcess[str]:
    (clone / "ran").write_text("")
    environment = ENVIRONMENT | {"PYTHONPYCACHEPREFIX": str(clone / ".venv/bytecode")}
    options = {"cwd": clone, "env": environment, "capture_output": True, "text": True}
    return subprocess.run(["/bin/sh", "-c", command], check=False, **options)


def ran(clone: Path) -> dict[str, tuple[int, int]]:
    """Return the process and the niceness of each test, in the order of their starts."""
    rows = re.findall(r"tests/(.+)/test_it.py::test_(\w+) (\d+) (\d+)", (clone / "ran").read_text())
    found = {f"{folder}::{kind}": (int(pid), int(nice)) for folder, kind, pid, nice in rows}
    assert len(found) == len(rows), "a test ran twice"
    return found


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "expected"),
    [
        (PYTEST, QUICK),
        (f"{PYTEST} . -n 0", QUICK),
        (f"{PYTEST} -n 0 --changed", QUICK),  # outside a git repository
        (f"{PYTEST} tests/e2e", {"e2e::quick"}),
        (f"{PYTEST} tests/e2e/test_it.py tests/new", {"e2e::quick", "e2e::slow", "new::quick"}),
        (f"{PYTEST} tests/{FOLDERS[0]}/test_it.py::test_slow", {f"{FOLDERS[0]}::slow"}),
        (f"{PYTEST} tests/e2e -k slow", {"e2e::slow"}),
        (f"{PYTEST} tests/e2e --long", {"e2e::quick", "e2e::slow", "e2e::long"}),
        ("scripts/test tests/e2e", {"e2e::quick", "e2e::slow"}),
    ],
)
def test_a_run_has_the_quick_tests_unless_it_asks_for_more(clone, command, expected):
    done = run(clone, command)
    assert done.returncode == 0, done.stdout + done.stderr
    assert set(ran(clone)) == expected


@pytest.mark.slow
def test_a_full_run_can_leave_out_what_the_quick_run_has_passed(clone):
    assert run(clone, "TEST_RECORD=passed scripts/test").returncode == 0
    assert set(ran(clone)) == QUICK
    assert run(clone, "scripts/test --all --resume=passed").returncode == 0
    assert set(ran(clone)) == ALL - QUICK


@pytest.mark.slow
def test_each_group_has_its_own_workers_and_any_failure_fails_the_run(clone):
    write(clone, {"tests/integration/test_wrong.py": "def test_it(): assert False", **ALL_GROUPS})
    done = run(clone, "scripts/test --all --record-durations")
    assert (done.returncode, done.stdout.splitlines()[-1][:19]) == (1, "1 failed, 14 passed")
    assert re.findall(r"^(\w+) +\d+ s, +\d+ s of CPU", done.stdout, re.MULTILINE) == [*GROUPS]
    assert (clone / "tests/durations.txt").read_text() == ""
    tests = ran(clone)
    assert set(tests) == ALL
    assert len({tests[f"{folder}::quick"][0] for folder in FOLDERS}) == len(GROUPS)
    assert tests["property::quick"][1] > tests["e2e::quick"][1] or os.nice(0) == 19


@pytest.mark.slow
@pytest.mark.parametrize(
    ("option", "code", "shown"),
    [
        ("", "def test_bad(): os._exit(0)", "FAILED tests/e2e/test_it.py::test_bad"),
        ("", "os._exit(0)", "crashed"),
        ("-x", "def test_bad(): assert False", "FAILED tests/e2e/test_it.py::test_bad"),
    ],
)
def test_a_crashed_worker_or_an_early_stop_fails_the_run(clone, option, code, shown):
    write(clone, {"tests/e2e/test_it.py": f"import os\n{code}\n{THREE}"})
    done = run(clone, f"scripts/test {option}")
    assert done.returncode in {1, 2, 3}
    assert shown in done.stdout


@pytest.mark.slow
def test_last_failed_repeats_tests_of_any_kind_and_nothing_else(clone):
    file = f"tests/{FOLDERS[0]}/test_it.py"
    write(clone, {file: re.sub(r"(slow|long)\(\): \.+", r"\1(): assert False", THREE)})
    run(clone, f"{PYTEST} --long {file}")
    assert run(clone, f"{PYTEST} --last-failed").returncode == 1
    assert set(ran(clone)) == {f"{FOLDERS[0]}::slow", f"{FOLDERS[0]}::long"}
    run(clone, f"rm {file} && {PYTEST} --last-failed")
    assert set(ran(clone)) == QUICK


@pytest.mark.slow
def test_a_group_waits_for_the_one_before_it_and_a_slower_file_is_named(clone):
    burn = "import time\ndef test_a():\n end = time.process_time() + 3.2\n"
    burn += " while time.process_time() < end: pass\n"
    write(clone, {"tests/e2e/test_it.py": burn + THREE, **ALL_GROUPS})
    done = run(clone, "scripts/test --all --record-durations")
    assert "slower than recorded: tests/e2e/test_it.py took" in done.stdout, done.stdout
    assert re.search(r" 3\.\d tests/e2e/test_it.py\n", (clone / "tests/durations.txt").read_text())
    order = (clone / "ran").read_text()
    assert order.rindex("e2e/") < min(order.index("integration/"), order.index("new/"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("send", "number"), [(os.killpg, signal.SIGINT), (os.kill, signal.SIGTERM)]
)
async def test_an_interrupted_run_cleans_up(clone, send, number):
    write(clone, {"tests/e2e/test_it.py": ENDLESS})
    script = await asyncio.create_subprocess_exec(
        clone / "scripts/test",
        env=ENVIRONMENT,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        start_new_session=True,
    )
    try:
        await eventually((clone / "running").exists, 120)
        workers = psutil.Process(script.pid).children()
    finally:
        send(script.pid, number)
    output = (await script.communicate())[0].decode()
    assert script.returncode == pytest.ExitCode.INTERRUPTED, output
    assert "Traceback" not in output
    assert (clone / "cleaned").exists()
    assert not [one for one in workers if one.is_running()]


@pytest.mark.slow
def test_changed_compares_with_the_main_branch_and_says_what_it_left_out(clone):
    low, high = "coord/low/a.py", "coord/high/a.py"
    write(clone, {low: "", high: "", "tests/e2e/test_it.py": f"{THREE}# coord.high.a"})
    write(clone, {"tests/new/test_it.py": f"{THREE}# coord.low.a"})
    commit = "git add --all && git -c user.name=a -c user.email=a@example.com commit -qm a"
    run(clone, f"git init -q -b main && {commit} && git checkout -qb branch")
    done = run(clone, f"echo >> {high} && {commit} && {PYTEST} -n 0 --changed")
    assert set(ran(clone)) == {"e2e::quick"}
    assert "unaffected: adapters, integration, new, planted, property, unit/testing." in done.stdout
    assert "Left out as slow" in done.stdout
    run(clone, f"echo >> {low} && echo >> tests/{FOLDERS[0]}/test_it.py && {PYTEST} --changed")
    edited = {f"{FOLDERS[0]}::quick", f"{FOLDERS[0]}::slow"}
    assert set(ran(clone)) == {"e2e::quick", "new::quick", *edited}
    done = run(clone, f"{PYTEST} --changed=nowhere")
    assert "git cannot compare this tree with nowhere" in done.stderr


def test_a_slower_machine_makes_no_file_look_slower():
    before = {"a": 10.0, "b": 20.0, "c": 4.0, "d": 8.0}
    now = {name: seconds * 2 for name, seconds in before.items()}
    assert grown(before, now) == {}
    assert grown(before, now | {"c": 20.0, "new": 5.0, "small": 1.0}) == {"c": 8.0, "new": 0.0}


def test_the_groups_name_tests_that_exist():
    patterns = [one for group in GROUPS.values() for one in group.patterns.split()]
    assert [one for one in patterns if not any((ROOT / "tests").glob(one))] == []
