"""The files of a pinned release: the application's whole project, without secrets and data.

A project that is too large, or whose folder is shared with unrelated files, is *narrowed* to the
entry module's folder and the files that the source imports or names."""

from __future__ import annotations

import glob
import os
import re
import subprocess
from collections.abc import Iterator, Sequence
from functools import cached_property
from pathlib import Path
from typing import Final

from agentnode.base.logs import get_logger
from agentnode.errors import LoadError
from agentnode.releases.archive import MAX_FILES, MAX_SOURCE_BYTES
from agentnode.releases.sensitive import has_secret_name, is_shared, secret_in
from agentnode.releases.source import PROMPT_FOLDERS, Source, is_installed, is_library_root
from coord.client.files.ignore import Ignore
from coord.common.textfiles import encoding_of, read_text

IGNORE_FILE: Final = ".coordignore"
_SNIFFED_BYTES: Final = 1 << 20
_GIT_TIMEOUT_S: Final = 60
# Git sets these for its hooks, from which a deploy may start the worker.
_GIT_LOCATION: Final = re.compile("GIT_(INDEX_FILE|COMMON_DIR|OBJECT_DIRECTORY)")
_FOLDER_LINE: Final = re.compile(r"/?((\.?\w[\w .-]*/)+)\*{0,2}\s*")
_DATABASE: Final = re.compile(r".*\.(db|sqlite3?|duckdb)([-.](wal|shm|journal))?", re.IGNORECASE)
_GENERATED: Final = re.compile(
    r"\.(git|coord|cache|local)|__pycache__|node_modules|site-packages|nohup\.out|.*\.(log|pid|egg-info)"
)


class _TooLargeError(Exception):
    """The whole project exceeds the limits of a release."""


class Project:
    """`files` maps the paths in a release to those on disk, and `left_out` has the reason for each
    other path. Both are relative to `top`, as are the `roots` from which Python imports."""

    def __init__(self, source: Source) -> None:
        self._source = source
        roots = [one.resolve() for one in source.roots]
        self.top, tracked = _locate(roots[0], next(iter(source.files)))
        self.is_shared = is_shared(self.top)
        self._docker = Ignore([*_docker_patterns(self.top)])
        self._entry_folder = source.entry_folder.resolve()
        self._needed: set[Path] | None = None  # with their folders, if the project is narrowed
        if self.is_shared and self.top.name:
            self._narrow(roots, tracked, f"{self.top} has more than this project")
        else:
            try:
                self._collect(roots, tracked)
            except _TooLargeError:
                self._narrow(roots, tracked, "the whole project is too large")

    def is_live_code(self, path: Path) -> bool:
        """Return whether the user has asked that earlier releases run a file's current version."""
        name = path.relative_to(self.top).as_posix() if path.is_relative_to(self.top) else ""
        return self.left_out.get(name) == IGNORE_FILE

    def _narrow(self, roots: Sequence[Path], tracked: set[str] | None, why: str) -> None:
        source = self._source
        needed = [
            root / name
            for given, root in zip(source.roots, roots, strict=True)
            for name, path in source.files.items()
            if path == given / name and (name in source.importable or path.suffix != ".py")
        ]
        self._needed = {one for path in needed for one in (path, *path.parents)}
        self._collect(roots, tracked)
        self.left_out["all other files"] = why

    def _collect(self, roots: Sequence[Path], tracked: set[str] | None) -> None:
        self.files: dict[str, Path] = {}
        self.left_out: dict[str, str] = {}
        self.data_folders: list[Path] = []  # that IGNORE_FILE names, whether or not they exist
        self._exclusions: list[str] = []
        self._excluded, self._tracked, self._bytes = Ignore(()), tracked, 0
        if self.top.name:  # never the whole file system
            self._walk(self.top, "", [])
        self._tracked, source, imported = None, self._source, {}
        self.roots: list[str] = []
        self.origins = {".": str(self.top)}
        for given, root in zip(source.roots, roots, strict=True):
            is_inside = (
                self.top.name and root.is_relative_to(self.top) and not is_library_root(root)
            )
            place = (
                root.relative_to(self.top) if is_inside else Path(f".imported/{len(self.roots)}")
            )
            self.roots.append(place.as_posix())
            if not is_inside:
                self.origins[place.as_posix()] = str(root)
            names = [name for name, path in source.files.items() if path == given / name]
            for package in () if is_inside else {one.split("/")[0] for one in names if "/" in one}:
                self._walk(root / package, f"{place}/{package}/", [])
            for name in names:
                if name in source.imported:
                    imported[(place / name).as_posix()] = root / name
                elif not (is_inside or has_secret_name(root / name)) and self._is_in_scope(
                    root / name
                ):
                    self.files[(place / name).as_posix()] = root / name
        for name in sorted(self.files.keys() - imported.keys()):
            if secret := secret_in(self.files[name]):
                del self.files[name]
                self.left_out[name] = secret
        self.files |= imported
        self.left_out = {name: why for name, why in self.left_out.items() if name not in self.files}

    def _is_in_scope(self, path: Path) -> bool:
        if self._needed is None or path in self._needed:
            return True
        if path.is_relative_to(self._entry_folder) and self._has_own_folder:
            return True
        if self.is_shared and path.name[0] == ".":
            return False
        # The source often computes the name of a prompt, so such a folder is taken whole.
        folders = path.parent.relative_to(self.top).parts if self.top in path.parents else ()
        return path.name in self._source.names or any(one in PROMPT_FOLDERS for one in folders)

    @cached_property
    def _has_own_folder(self) -> bool:
        return not is_shared(self._entry_folder)

    def _walk(self, folder: Path, prefix: str, patterns: Sequence[str]) -> None:
        if self._tracked is None:
            patterns = [*patterns, *(_below(prefix, one) for one in _lines(folder / ".gitignore"))]
        if lines := _lines(folder / IGNORE_FILE):
            self._exclusions += [_below(prefix, one) for one in lines]
            self._excluded = Ignore(self._exclusions)
            named = filter(None, map(_FOLDER_LINE.fullmatch, lines))
            self.data_folders += [folder / one[1] for one in named]
        ignored = Ignore(patterns)
        for path in sorted(filter(self._is_in_scope, folder.iterdir())):
            name = prefix + path.name
            if reason := self._objection(path, name, ignored):
                self.left_out[name] = reason
            elif path.is_dir():
                self._walk(path, f"{name}/", patterns)
            else:
                self.files[name] = path
                self._bytes += path.stat().st_size
                is_too_large = self._bytes > MAX_SOURCE_BYTES or len(self.files) > MAX_FILES
                if is_too_large and self._needed is None:
                    raise _TooLargeError

    def _objection(self, path: Path, name: str, ignored: Ignore) -> str:
        """Return why a file or a folder stays out, or ""."""
        if path.is_symlink() or not ((is_folder := path.is_dir()) or path.is_file()):
            return "link or special file"
        if has_secret_name(path):
            return "its name suggests a secret"
        if self._exclusions and self._excluded.matches(name, is_folder):
            return IGNORE_FILE
        if self._tracked is not None:
            if name not in self._tracked:
                return "not tracked by git"
        elif ignored.matches(name, is_folder) or self._docker.matches(name, is_folder):
            return ".gitignore or .dockerignore"
        elif not os.access(path, os.R_OK) or _is_generated(path):
            return "generated, installed or unreadable"
        return "" if is_folder else self._objection_to_content(path)

    def _objection_to_content(self, path: Path) -> str:
        # Closing a database file would release this process's locks on it, so its name comes first.
        if _DATABASE.fullmatch(path.name):
            return "database"
        with path.open("rb") as file:
            start = file.read(_SNIFFED_BYTES)
        if start.startswith(b"SQLite format 3\0"):
            return "database"
        is_text = self._tracked is not None or "\0" not in start.decode(
            encoding_of(start), "replace"
        )
        return "" if is_text else "not text"


def run_git(top: Path, *arguments: str) -> bytes:
    """Return the output of git in the checkout whose `.git` is in `top`, whichever user owns it.
    Raises OSError or SubprocessError.

    Git skips its ownership check for an explicit --git-dir. That check keeps a repository's
    settings from starting programs, so the file monitor and fetching are turned off here. Do not
    use commands that read the files, such as `status`: they run the repository's filters."""
    command = ["git", "--git-dir=.git", "--work-tree=.", "-c", "core.fsmonitor=", *arguments]
    env = {name: one for name, one in os.environ.items() if not _GIT_LOCATION.fullmatch(name)}
    env["GIT_ALLOW_PROTOCOL"] = ""
    return subprocess.check_output(
        command, cwd=top, env=env, stderr=subprocess.PIPE, timeout=_GIT_TIMEOUT_S
    )


def _tracked_files(top: Path) -> set[Path]:
    try:
        listed = run_git(top, "ls-files", "-z", "--recurse-submodules")
    except (OSError, subprocess.SubprocessError) as error:
        get_logger("agentnode.releases").warning(
            "git cannot list the checkout's files, so the release has the text files that are not"
            " ignored, tracked or not: install git, and let this user read .git",
            checkout=str(top),
            error=os.fsdecode(getattr(error, "stderr", None) or str(error)).strip(),
        )
        return set()
    return {*map(Path, os.fsdecode(listed).split("\0"))}


def _locate(root: Path, entry: str) -> tuple[Path, set[str] | None]:
    """Return the project's folder and, if git tracks the entry module, all that it tracks."""
    top = next((one for one in (root, *root.parents) if (one / ".git").exists()), None)
    if top is not None and root.relative_to(top) / entry in (files := _tracked_files(top)):
        return top, {one.as_posix() for file in files for one in (file, *file.parents)}
    cwd = Path.cwd()
    if not root.name:
        raise LoadError("the application is in /, so it has no project: give it a folder, say /app")
    if is_library_root(root):
        return Path("/") if is_shared(cwd) else cwd, None
    if root.is_relative_to(cwd) and cwd.name and not is_shared(cwd):
        root = cwd
    return root.parent if root.name == "src" and root.parent.name else root, None


def _is_generated(path: Path) -> bool:
    markers = "pyvenv.cfg", "conda-meta", "CACHEDIR.TAG"
    if _GENERATED.fullmatch(path.name) or any(os.path.exists(path / one) for one in markers):
        return True
    return not is_library_root(path.parent) and is_installed(path.parent, path.name)


def _lines(path: Path) -> list[str]:
    lines = read_text(path).splitlines() if path.is_file() else []
    return [os.fsdecode(one.encode()) for one in lines if one.strip() and not one.startswith("#")]


def _below(prefix: str, line: str) -> str:
    """Return a line of an ignore file in the folder `prefix` as a pattern for the whole project."""
    pattern = line.removeprefix("!")
    anywhere = "" if "/" in pattern.rstrip("/ ") else "**/"
    return f"{'!' * (pattern != line)}/{glob.escape(prefix)}{anywhere}{pattern}"


def _docker_patterns(top: Path) -> Iterator[str]:
    """Docker anchors every pattern, and can include a file again below an excluded folder."""
    lines = [one.strip().rstrip("/") for one in _lines(top / ".dockerignore")]
    for line in lines:
        yield from (re.sub("^!?", r"\g<0>/", line) + end for end in ("", "/**"))
    if any(one.startswith("!") for one in lines):
        yield "!*/"
