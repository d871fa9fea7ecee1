"""Builds that today's one must get along with, each in a folder and processes of its own."""

from __future__ import annotations

import os
import subprocess
import sys
from contextlib import suppress
from dataclasses import dataclass
from importlib.metadata import version
from pathlib import Path

from coord.core.base.levels import HIGHEST_LEVEL

ROOT = Path(__file__).resolve().parents[2]
# The releases, and the highest feature level that each of them supports.
_RELEASED = (
    ("0.1.0", "1568e01", 0),
    ("0.2.0", "4f3888b9", 7),
    ("0.3.0", "1a8ec2bd", 8),
    ("0.4.0", "7790d73a", 9),
    ("0.5.0", "c3f079b5", 10),
    ("0.6.0", "f16c0d98", 11),
    ("0.7.0", "003ef9ed", 12),
    ("0.8.0", "9004cdcd", 13),
    ("0.9.0", "c01becaf", 14),
)
OLD_COMMITS = {commit: level for _, commit, level in _RELEASED}
RELEASES = {name: commit for name, commit, _ in _RELEASED}
# The only release whose programs must work with this build. Of the others, only the data must.
LAST_RELEASE, LAST_COMMIT, _ = _RELEASED[-1]
SCENARIOS = "tests/scenario/core"
_PACKAGES = ("coord", "agentnode")


@dataclass(frozen=True, slots=True)
class Build:
    """A tree with `coord` in it. `level`: the highest feature level that it supports."""

    root: Path
    level: int
    version: str
    python: str = sys.executable

    @property
    def variables(self) -> dict[str, str]:
        """Of the environment of processes that are to run this build, wherever they start."""
        return {"PYTHONPATH": str(self.root), "PYTHONSAFEPATH": "1"}

    def run(self, *arguments: str, timeout_s: float = 120) -> str:
        """What `python ARGUMENTS` prints. AssertionError if it fails."""
        ended = subprocess.run(
            [self.python, *arguments],
            env={**os.environ, **self.variables},
            capture_output=True,
            text=True,
            timeout=timeout_s,
            check=False,
        )
        assert ended.returncode == 0, f"exit code {ended.returncode}\n{ended.stderr[-4000:]}"
        return ended.stdout


NEW = Build(ROOT, HIGHEST_LEVEL, version("coord-store"))


def why_missing(commit: str) -> str:
    """Why the build of a commit cannot be had here; empty if it can."""
    try:
        ended = subprocess.run(
            ["git", "-C", str(ROOT), "cat-file", "-e", f"{commit}^{{commit}}"],
            capture_output=True,
            check=False,
        )
    except OSError as error:
        return f"git is needed to get the old build: {error.strerror}"
    if ended.returncode:
        return f"commit {commit} is not in this clone (a shallow one, or no clone at all)"
    return ""


def _share_bytecode(commit: str, folder: Path) -> None:
    """Let all copies of a release use one bytecode cache, because compiling it takes seconds.

    The cache is valid for each copy: git gives every file the time of the commit."""
    if sys.pycache_prefix is None:
        return
    cache = Path(sys.pycache_prefix).absolute()
    own = cache.joinpath(*folder.absolute().parts[1:])
    own.mkdir(parents=True, exist_ok=True)
    for package in _PACKAGES:
        (shared := cache / "releases" / commit / package).mkdir(parents=True, exist_ok=True)
        with suppress(FileExistsError):  # an earlier run has used the same temporary folder
            (own / package).symlink_to(shared)


def extract(commit: str, folder: Path) -> Build:
    """Put the build of a commit into `folder`. All but the first come with their scenarios."""
    paths = ("tests/support", SCENARIOS) if OLD_COMMITS[commit] else ()
    archive = subprocess.check_output(["git", "archive", commit, *_PACKAGES, *paths], cwd=ROOT)
    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(
        ["tar", "-x", "--no-same-owner", "-f", "-"], input=archive, cwd=folder, check=True
    )
    _share_bytecode(commit, folder)
    # Without metadata, a release would find today's version. 0.2.0 called itself 0.1.0.
    (release,) = [name for name, one in RELEASES.items() if one == commit]
    own = "0.1.0" if release == "0.2.0" else release
    metadata = folder / f"coord_store-{own}.dist-info" / "METADATA"
    metadata.parent.mkdir()
    metadata.write_text(f"Metadata-Version: 2.1\nName: coord-store\nVersion: {own}\n")
    return Build(folder, OLD_COMMITS[commit], release)
