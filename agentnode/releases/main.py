"""The entry point of a process that runs an earlier release. It takes the arguments of
`agentnode.runners.process_main`, with the folder of the unpacked release in place of the module."""

from __future__ import annotations

import errno
import filecmp
import json
import os
import re
import sys
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import spec_from_file_location
from itertools import pairwise
from pathlib import Path
from types import ModuleType
from typing import Any, Final

from agentnode.base.logs import get_logger
from agentnode.base.prerequisites import keep_existing_rates
from agentnode.errors import LoadError
from agentnode.handler.registry import Registry
from agentnode.releases.source import is_installed
from agentnode.releases.unpacking import ERROR, PLAN, SOURCE
from agentnode.replay.journal.lease_paths import original_folders, outcome_filters, portable
from agentnode.replay.journal.project_paths import ProjectPaths
from agentnode.runners import process_main
from agentnode.runners.loading import load_registry

_JSON_PATH: Final = re.compile(rb'(?<!\\)"/(?:[^"\\]|\\u)*"')
_READ_ONLY: Final = "the files of a release are read-only: list data folders in .coordignore"
_NOT_IN_RELEASE: Final = (
    "module {!r} is not part of this release. Name it in an import statement, deploy, and give the"
    " run that code with `coord task retry ID --latest`"
)
_WRITES: Final = os.O_WRONLY | os.O_RDWR | os.O_CREAT
# How many of the first arguments of each audit event are paths that it may change.
_CHANGED: Final = {"os.rename": 2} | dict.fromkeys(
    ("open", "os.mkdir", "os.remove", "os.truncate", "shutil.rmtree", "sqlite3.connect"), 1
)


class _WithoutNewerCode:
    """An import hook that hides the modules of the current application. Its folder may also contain
    libraries, and coord itself. The release's own modules come first, even if it adds folders to
    `sys.path`."""

    def __init__(self, source: Path, roots: Sequence[Path], plan: dict[str, Any]) -> None:
        self._source, self._roots, self._places = source, roots, [*map(Path, plan["newer"])]
        self._copies: dict[str, str] = dict(plan["copies"])
        self._cwd = Path.cwd() if plan["hides_cwd"] else None

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        spec = PathFinder.find_spec(
            name, [str(one.joinpath(*name.split(".")[:-1])) for one in self._roots]
        )
        if spec and spec.origin and Path(spec.origin).resolve().is_relative_to(self._source):
            return spec
        finders = [one for one in sys.meta_path if one is not self and hasattr(one, "find_spec")]
        spec = next(filter(None, (one.find_spec(name, path, target) for one in finders)), None)
        if spec is not None and spec.has_location and self._is_newer(name, Path(str(spec.origin))):
            if copy := self._copies.get(os.path.realpath(str(spec.origin))):
                return spec_from_file_location(name, copy)
            raise ModuleNotFoundError(_NOT_IN_RELEASE.format(name), name=name)
        return spec

    def _is_newer(self, name: str, file: Path) -> bool:
        if name.partition(".")[0] in ("agentnode", "coord"):
            return False
        file = file.parent.resolve() / file.name
        if file.is_relative_to(self._source):
            return False
        root = file.parents[min(name.count(".") + (file.stem == "__init__"), len(file.parents) - 1)]
        if root == self._cwd and not is_installed(root, name):
            return True
        return any(
            file.is_relative_to(one) and (one.parent == root or not is_installed(root, name))
            for one in self._places
        )


def _forbid_writes(source: Path, event: str, arguments: tuple[Any, ...]) -> None:
    """An audit hook that does for root what the modes of the files do for other users."""
    if event not in _CHANGED or (event == "open" and not arguments[2] & _WRITES):
        return
    for given in _paths_in(arguments[: _CHANGED[event]]):
        path = Path(os.path.realpath(given))
        if path.is_relative_to(source) and not (event == "os.mkdir" and path.is_dir()):
            raise PermissionError(errno.EACCES, _READ_ONLY, str(path))


def _warn_of_newer_files(copies: dict[str, str], event: str, arguments: tuple[Any, ...]) -> None:
    """An audit hook. `copies` maps today's paths to the release's files, until they are checked."""
    if event == "subprocess.Popen":
        words = [word for one in _paths_in(arguments[1]) for word in (one, *one.split())]
        words += [f"{one.replace('.', '/')}.py" for flag, one in pairwise(words) if flag == "-m"]
        paths = [os.path.join(os.fsdecode(arguments[2] or ""), one) for one in words]
    elif event == "open" and arguments[1] and not arguments[2] & os.O_WRONLY:
        # `os.open` has no mode. It is skipped, because its event does not show a `dir_fd`.
        paths = _paths_in(arguments[:1])
    else:
        return
    for path in paths:
        with suppress(OSError):
            copy = copies.pop(os.path.abspath(path), None)
            if copy and not filecmp.cmp(path, copy, shallow=False):
                get_logger("agentnode.releases").warning(
                    "an earlier release reads the current deploy's file, which differs from its"
                    " own copy: build the path from __file__",
                    path=path,
                )


def _paths_in(values: Sequence[Any]) -> list[str]:
    return [
        os.fsdecode(one)
        for one in values
        if isinstance(one, str | bytes | os.PathLike) and one != ":memory:"
    ]


def _translate_paths(folder: Path, origins: dict[str, str], files: Sequence[str]) -> None:
    """Have replay treat the paths of a release as equal, wherever it has been unpacked."""
    unpacked = re.escape(f"{folder.parent}/") + "coord-tmp-[0-9a-f]+/"
    for inner, origin in sorted(origins.items(), reverse=True):
        original_folders[re.compile(unpacked + re.escape(str(Path(SOURCE, inner))))] = origin
    ProjectPaths.folder = next(one for one in origins.values() if one != "/")
    present = {portable(one): json.dumps(one).encode() for one in files}
    # A result such as /app/README.md may just as well name a file in another container.
    is_ambiguous = origins["."].count("/") == 1

    def adjusted(found: re.Match[bytes]) -> bytes:
        with suppress(ValueError):
            if not ((path := json.loads(found[0])) in present and is_ambiguous):
                return present.get(portable(path), found[0])
        return found[0]

    outcome_filters.append(lambda one: _JSON_PATH.sub(adjusted, one) if one[:1] in b'"[{' else one)


def load_release(folder_name: str) -> Registry:
    folder = Path(folder_name)
    plan = json.loads((folder / PLAN).read_text(encoding="utf-8"))
    roots = [folder / SOURCE / one for one in plan["roots"]]
    if plan["origins"]:
        _translate_paths(folder, plan["origins"], [*plan["copies"].values()])
    sys.path[:0] = [*map(str, roots), str(Path.cwd())]
    sys.meta_path.insert(0, _WithoutNewerCode(folder / SOURCE, roots, plan))
    sys.addaudithook(partial(_warn_of_newer_files, plan["copies"]))
    if os.geteuid() == 0:
        sys.addaudithook(partial(_forbid_writes, folder / SOURCE))
    try:
        return load_registry(plan["entry"], also=plan["modules"])
    except LoadError as error:
        (folder / ERROR).write_text(
            str(error).replace(f"{folder / SOURCE}/", ""), "utf-8", "replace"
        )
        sys.exit(1)


if __name__ == "__main__":
    keep_existing_rates()
    process_main.main(load_release)
