"""Virtual environments and `node_modules`: they are stored, or else `setup` rebuilds them.

Stored ones work only on the platform that they were installed for. An empty directory inside each
names it. That follows the files into snapshots and later runs, and git does not list it."""

from __future__ import annotations

import contextlib
import os
import platform
import re
import sys
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path
from types import EllipsisType
from typing import Final

Patterns = Sequence[str | EllipsisType]

_FOLDERS: Final = (".venv", "venv", "node_modules")
_CACHES: Final = ("__pycache__", ".pytest_cache", ".mypy_cache", ".ruff_cache")
_RECEIPTS: Final = (  # installers write these
    "pyvenv.cfg",
    ".package-lock.json",
    ".modules.yaml",
    ".yarn-integrity",
    ".yarn-state.yml",
)
_PLATFORM_MARK: Final = "/.coord-platform-"
_WITH_PYTHON: Final = "+python"


def ignored(patterns: Patterns, *, has_setup: bool) -> list[str]:
    """Return the patterns with the default ones in the place of `...`."""
    names = (*_FOLDERS, *_CACHES, "*.egg-info") if has_setup else _CACHES
    defaults = [f"{one}/" for one in names]
    return [each for one in patterns for each in ([one] if isinstance(one, str) else defaults)]


def keeping_packages(lines: Sequence[str], stored: Iterable[str]) -> list[str]:
    """Add the patterns that store dependencies whole or not at all. A project's `dist/` or `build/`
    is not meant for its packages, and a folder that is among the `stored` paths stays stored."""
    folders = [one.rpartition(_PLATFORM_MARK)[0] for one in stored if _PLATFORM_MARK in one]
    names = (*_FOLDERS, "site-packages")
    lines = "\n".join(lines).splitlines()
    meant = [one for one in lines if any(name in one for name in (*names, *_CACHES))]
    kept = ["!/" + re.sub(r"([*?[\\])", r"\\\1", one) for one in sorted(folders)]
    return [*lines, *(f"!**/{one}/**" for one in names), *meant, *kept]


def folders_in(paths: Iterable[str]) -> list[str]:
    """Return the paths that are folders of dependencies."""
    return sorted(one for one in paths if os.path.basename(one) in _FOLDERS)


def installed(root: Path, skipped: Collection[str]) -> set[object]:
    """Return a value that changes when an installer changes the ignored folders, but not when a
    test fills a cache in them. This blocks."""
    found = set[object]()
    for top in folders_in(skipped) or [one for one in skipped if not one.endswith(_CACHES)]:
        for folder in (root / top, *(root / top).glob("lib/*/site-packages")):
            with contextlib.suppress(OSError):
                for one in folder.iterdir():
                    if one.name in _RECEIPTS:
                        found.add((one, one.lstat().st_mtime_ns))
                    elif not one.name.startswith((".", "__")):
                        found.add(one)
                found.add(folder)
    return found


def installed_in(written: Iterable[str]) -> list[str]:
    """Return the folders of dependencies in which an installer has written these paths."""
    return folders_in(os.path.dirname(one) for one in written if one.endswith(_RECEIPTS))


def mark_platform(root: Path, folders: Iterable[str]) -> None:
    """Mark folders as installed for this worker's platform. This blocks."""
    for folder in folders:
        with contextlib.suppress(OSError):  # it has the mark, or belongs to a container's user
            os.mkdir(f"{root}/{folder}{_PLATFORM_MARK}{_platform(root / folder)}")


def foreign_marks(root: Path, paths: Iterable[str]) -> dict[str, str]:
    """Return the marks that this worker does not fit, each with the reason. This blocks."""
    found = {}
    for path in sorted(one for one in paths if _PLATFORM_MARK in one):
        folder, _, needed = path.rpartition(_PLATFORM_MARK)
        if not os.path.lexists(root / folder / "bin/python"):  # a step has emptied the folder
            needed = needed.removesuffix(_WITH_PYTHON)
        if _platform(root / folder) not in (needed, needed + _WITH_PYTHON):
            needed = needed.replace(_WITH_PYTHON, " with the Python that its pyvenv.cfg names")
            found[path] = (
                f"{folder!r} in the workspace needs a worker on {needed}. Start such a worker, or"
                " use --keep to continue with dependencies that may not run"
            )
    return found


def _platform(folder: Path) -> str:
    """An environment that was made in a container may have no interpreter on any worker."""
    name = "-".join(filter(None, [sys.platform, platform.machine(), platform.libc_ver()[0]]))
    python = Path(os.path.realpath(folder / "bin/python"))
    has_other_version = (
        re.fullmatch(r"python3\.\d+", python.name) and not (folder / "lib" / python.name).exists()
    )
    return name + (_WITH_PYTHON if os.path.exists(python) and not has_other_version else "")
