"""The commands of docs/guides/chaos.md print what the guide shows.

To renew its picture, run its first command, and copy out/first/timeline.png to
docs/img/chaos-timeline.png.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
from itertools import groupby, pairwise
from pathlib import Path

import pytest

from tests.support.pages import DOCS, Page

pytestmark = pytest.mark.integration

GUIDE = "guides/chaos.md"
WORKER = Page(GUIDE, "Test your own worker")
FIX = "idempotency_key=order"


def shape(text: str) -> list[str]:
    """Return the lines without what differs between runs: numbers, the widths of columns, and
    which reads and writes precede a lost value."""
    text = re.sub(r"\d+(?:[,.]\d+)*", "N", text).replace("read -> N", "write N")
    lines = (" ".join(line.split()) for line in text.splitlines() if line.strip())
    return [line for line, _ in groupby(lines)]


def shows(shown: str, printed: str) -> bool:
    """Return whether the output has the lines that are shown, where `...` stands for any text."""
    pattern = re.escape("\n".join(shape(shown)))
    pattern = re.sub(r"(?:\\\s)?(?:\\\.){3}(?:\\\s)?", ".*", pattern)
    return bool(re.search(f"^{pattern}$", "\n".join(shape(printed)), re.DOTALL | re.MULTILINE))


def paste(script: str, folder: Path) -> subprocess.CompletedProcess[str]:
    environment = {
        **os.environ,
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "PYTHONPATH": str(DOCS.parent),
        "COLUMNS": "120",
    }
    return subprocess.run(
        ["bash", "-c", f"exec 2>&1\n{script}"],
        cwd=folder,
        env=environment,
        stdout=subprocess.PIPE,
        text=True,
        check=False,
    )


def examples(page: Page) -> list[tuple[str, str]]:
    """Return each block of commands whose output the page shows, with that output."""
    commands, outputs = page.blocks("bash"), page.blocks("text")
    return [pair for pair in pairwise(page.blocks()) if pair[0] in commands and pair[1] in outputs]


def check(example: tuple[str, str], folder: Path, exit_code: int) -> str:
    script, shown = example
    ended = paste(script, folder)
    assert ended.returncode == exit_code, ended.stdout
    assert shows(shown, ended.stdout), ended.stdout
    return ended.stdout


def save_shop(tmp_path: Path, *, fixed: bool) -> Path:
    folder = Path(paste(WORKER.block("mkdir") + "pwd", tmp_path).stdout.strip())
    for name in ("bank.py", "worker.py", "load.py", "check.py"):
        text = WORKER.block(f"# {name}")
        fix = WORKER.block(FIX) if fixed else "bank.pay(order)\n"
        (folder / name).write_text(text.replace("bank.pay(order)\n", fix))
    return folder


@pytest.mark.parametrize(
    ("printed", "matches"),
    [
        ("start\nset   valid  1,200\nmore\nverdict: valid\n", True),
        ("set  INVALID  7\nverdict: valid\n", False),
        ("set  valid  7  8\nverdict: unknown\n", False),
        ("verdict: valid\nset  valid  7\n", False),
    ],
)
def test_a_changed_output_is_noticed(printed: str, matches: bool) -> None:
    assert shows("set  valid  7\n...\nverdict: valid\n", printed) is matches


@pytest.mark.slow
def test_the_first_run_passes(tmp_path: Path) -> None:
    (example,) = examples(Page(GUIDE, "", "Read the report"))
    check(example, tmp_path, 0)
    assert "Timeline" in (tmp_path / "out/first/report.html").read_text("utf-8")
    assert (tmp_path / "out/first/timeline.png").exists()


@pytest.mark.slow
def test_the_broken_store_fails(tmp_path: Path) -> None:
    run, counterexample = examples(Page(GUIDE, "See a broken store fail"))
    check(run, tmp_path, 1)
    check(counterexample, tmp_path, 1)
    assert "the calls involved" in (tmp_path / "out/broken/report.html").read_text("utf-8")


@pytest.mark.slow
def test_a_seed_is_replayed_and_shrunk(tmp_path: Path) -> None:
    (tmp_path / "out").mkdir()  # the earlier sections have made it
    search, shrink, replay, clean = examples(Page(GUIDE, "Replay and shrink a failure"))
    # Each command is the one that the previous command has printed, with one more option.
    assert shrink[0].partition(" --shrink")[0] + "\n" in check(search, tmp_path, 1)
    assert replay[0].partition(" --history")[0] + "\n" in check(shrink, tmp_path, 1)
    check(replay, tmp_path, 0)  # the exit code of grep
    check(clean, tmp_path, 0)


@pytest.mark.slow
@pytest.mark.parametrize("fixed", [False, True])
def test_the_worker_pays_twice_until_it_is_fixed(tmp_path: Path, fixed: bool) -> None:
    before, after = examples(WORKER)
    assert before[0] == after[0]
    check(after if fixed else before, save_shop(tmp_path, fixed=fixed), 0 if fixed else 1)


@pytest.mark.long
@pytest.mark.timeout(300)
def test_the_fixed_worker_survives_the_default_faults(tmp_path: Path) -> None:
    script = re.sub(r"--(nemesis|duration) \S+", "", examples(WORKER)[1][0])
    check((script, "verdict: valid"), save_shop(tmp_path, fixed=True), 0)
