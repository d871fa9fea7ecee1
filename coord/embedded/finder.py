"""A faster search for modules, for the startup of a script and its embedded node.

Each imports hundreds of submodules, and Python checks the directory and several paths for every
one. This finder lists a directory once. It handles only plain source files, which Python's own
loader then loads."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from importlib.machinery import EXTENSION_SUFFIXES, ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import cache_from_source
from threading import get_ident


@contextmanager
def quick_imports() -> Iterator[None]:
    """Use the finder in this thread during the block."""
    finder, finders = _Finder(), [*sys.meta_path]
    if PathFinder in finders:
        finders.insert(finders.index(PathFinder), finder)
    sys.meta_path = finders  # a new list, because another thread may be iterating over the old one
    try:
        yield
    finally:
        sys.meta_path = [one for one in sys.meta_path if one is not finder]
        _cached_files.cache_clear()


class _Finder:
    def __init__(self) -> None:
        self._thread = get_ident()

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: object = None
    ) -> ModuleSpec | None:
        if not path or not isinstance(path, list) or get_ident() != self._thread:
            return None
        stem = name.rpartition(".")[2]
        try:
            cached = _cached_files(path[0])[stem]
        except (KeyError, OSError):
            return None
        source = f"{path[0]}/{stem}.py"
        spec = ModuleSpec(name, SourceFileLoader(name, source), origin=source)
        spec.has_location, spec.cached = True, cached
        return spec


@cache
def _cached_files(directory: str) -> dict[str, str]:
    """Map the modules in a directory to their bytecode files, except those that a package or an
    extension module overrides."""
    names = set(os.listdir(directory))
    hidden = names | {one.split(".")[0] for one in names if one.endswith((*EXTENSION_SUFFIXES,))}
    before, _, after = cache_from_source(f"{directory}/*.py").rpartition("*")
    stems = {one.removesuffix(".py") for one in names} - hidden
    return {stem: before + stem + after for stem in stems}
