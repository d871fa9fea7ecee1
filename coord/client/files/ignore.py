"""Matches paths against the lines of a .gitignore file."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Sequence
from functools import cached_property
from typing import Any, Final

# These are slow to import, and most processes have no workspace.
lazy import pathspec
lazy import regex

from coord.client.files import git
from coord.client.files.errors import FilesError

_TIMEOUT_S: Final = 5


class Ignore:
    """A list of patterns, of which the last one that matches decides."""

    def __init__(self, patterns: Sequence[str]) -> None:
        self._lines = [_trimmed(line) for text in patterns for line in text.split("\n")]

    @cached_property
    def _expressions(self) -> list[Any]:
        """One for names and one for paths. Compiling is slow, so it is left to a scan's thread."""
        if any(self._lines):
            _check_pathspec()
        names: list[str] = []
        paths: list[str] = []
        for number, line in reversed([*enumerate(self._lines)]):
            with contextlib.suppress(ValueError, regex.error):  # Git skips invalid lines too.
                if line and not line.startswith("#"):
                    expression = f"{_translate(line.removeprefix('!'))}(?P<_{number}>)"
                    (paths if "/" in line.rstrip("/") else names).append(expression)
        return [regex.compile("|".join(each) or "(?!)", regex.DOTALL) for each in (names, paths)]

    @cached_property
    def _inside_git(self) -> Ignore:
        """The patterns that name a path in a repository. `build/` must not remove a branch."""
        return Ignore([line for line in self._lines if ".git/" in line.rstrip("/")])

    def matches(self, path: str, is_directory: bool, is_parent_ignored: bool = False) -> bool:
        """Return whether a path that is relative to the root is ignored."""
        if not git.is_inside(path):
            return self._matches(path, is_directory, is_parent_ignored)
        if not self._inside_git._lines:
            return False
        parent = path.rpartition("/")[0]
        inherits = is_parent_ignored and git.is_inside(parent) and self.matches(parent, True, True)
        return self._inside_git._matches(path, is_directory, inherits)

    def _matches(self, path: str, is_directory: bool, is_parent_ignored: bool) -> bool:
        name, end = path.rpartition("/")[2], "/\0d" if is_directory else "/\0f"
        names, paths = self._expressions
        try:
            by_name = names.match(name + end, timeout=_TIMEOUT_S)
            by_path = paths.match(path + end, timeout=_TIMEOUT_S)
        except TimeoutError:
            raise FilesError(
                f"matching {path!r} against `ignore` timed out: use fewer '*' in one pattern"
            ) from None
        numbers = [int(one.lastgroup[1:]) for one in (by_name, by_path) if one and one.lastgroup]
        line = self._lines[max(numbers)] if numbers else "!"
        if name == ".git":  # Only its own name excludes a repository: `.*` does not.
            return not line.startswith("!") and name in line.split("/")
        return is_parent_ignored or not line.startswith("!")


def _trimmed(line: str) -> str:
    """Remove a byte order mark, a carriage return, and trailing spaces that are not escaped."""
    return re.sub(r"(\\.)| +$", r"\1", line.removeprefix("\ufeff").removesuffix("\r"))


def _check_pathspec() -> None:
    """pathspec does not promise to keep NUL, and a pattern that it rejects would be skipped."""
    with contextlib.suppress(Exception):
        folder = regex.compile(_translate("[[:digit:]]/"))
        if folder.match("1/\0d") and not folder.match("1/\0f"):
            return
    raise FilesError(
        "the internals of pathspec have changed, so `ignore` cannot exclude any file: upgrade"
        " coord, or return to an earlier version of pathspec"
    )


def _translate(pattern: str) -> str:
    """Return a regular expression, or raise if the pattern is invalid.

    pathspec also matches everything below a match, so `!src` would include `src/a.log` again. To
    prevent that, patterns and paths get a last component that no file can have: NUL and a kind."""
    parts = [part for part in pattern.split("/") if part not in ("", ".")]
    if parts[-1:] == ["**"]:  # everything inside, but not the directory itself
        parts.append("*")
    glob = "/".join(["", *parts, "\0d" if pattern.endswith("/") else "\0?"])
    syntax: Any = pathspec.lookup_pattern("gitignore")
    # Classes such as [:digit:] are hidden from pathspec, which does not know them.
    text, _ = syntax.pattern_to_regex(re.sub(r"\[:(\w+):\]", "\0\\1\0", glob))
    text = re.sub("\0(\\w+)\0", r"[:\1:]", text)
    text = re.sub(r"\[\^(?!/)", "(?!/)[^", text)  # A negated set never matches a slash.
    return str(regex.compile(text).pattern)
