"""Which test files a changed file can break.

A change to the product affects its import layer, and every layer that may import that one
(docs/internals/layers.md). A test depends on the modules and top-level paths that it names: in its
own text, in a `conftest.py` above it, or in the helpers that these name. The text is searched
rather than parsed, because many tests keep programs and commands in strings."""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import cache
from pathlib import Path

from tests.architecture.test_import_arrows import (
    PACKAGES,
    ROOMS,
    SHARED,
    imports,
    module_name,
    room_of,
)
from tests.support.suite import ROOT

# Every test depends on these.
_GLOBAL = (
    *("pyproject.toml", "constraints.txt", "setup.py", "tests/conftest.py"),
    *(f"tests/support/{one}.py" for one in ("references", "stalls", "virtual_time")),
    *("tests/support/suite/", "coord/common/moved.py", "coord/core/base/levels.py"),
)
# These check the whole tree, or that the tests and files which a page or a mutant names exist.
_ALWAYS = (
    "tests/architecture/",
    "tests/unit/scripts/test_mutate.py",
    *(f"tests/unit/docs/test_{one}.py" for one in ("how_coord_is_tested", "links")),
    *(f"tests/unit/docs/test_{one}.py" for one in ("raft_safety", "replication")),
)
# These have programs that tests run, and that may use anything.
_PROGRAMS = ("docs", "examples", "scripts", "deploy", "README.md")
_PATHS = (*_PROGRAMS, "clients", "proto", ".ci", "mkdocs.yml")
_TOP = "|".join((*PACKAGES, "tests", "scripts", "examples"))
_DOTTED = re.compile(rf"\b(?:{_TOP})(?:[./]\w+)+")
_FROM = re.compile(rf"\bfrom ((?:{_TOP})[\w.]*) import (\([^)]*|.*)")
_WHOLE = re.compile(rf"""(?:import |(?<!== )["'])({"|".join(PACKAGES)})["'\s]""")  # or its command
_PATH = re.compile(rf"""["'/]({"|".join(map(re.escape, _PATHS))})["'/]|\b([A-Z]+\.md)\b""")
_FIXTURE = re.compile(r"\bcluster[,:)]")  # of coord.pytest_plugin


def _module(path: str) -> str:
    return path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")


@cache
def _test_code() -> dict[str, str]:
    """Return the path of each module below `tests/`."""
    paths = (one.relative_to(ROOT).as_posix() for one in (ROOT / "tests").rglob("*.py"))
    return {_module(path): path for path in paths if "/node_modules/" not in path}


def all_test_files() -> set[str]:
    return {path for path in _test_code().values() if Path(path).name.startswith("test_")}


def _named_in(path: str) -> set[str]:
    """Return the layers, test modules and top-level paths that a file below `tests/` names."""
    text = (ROOT / path).read_text(encoding="utf-8", errors="replace")
    names = {one.replace("/", ".") for one in _DOTTED.findall(text)}
    for package, imported in _FROM.findall(text):
        names.update(f"{package}.{one}" for one in re.findall(r"\w+", imported))
    names.update("coord.cli" if one == "coord" else one for one in _WHOLE.findall(text))
    if _FIXTURE.search(text):
        names.add("coord.pytest_plugin")
    found = {top or page for top, page in _PATH.findall(text)}
    for name in names:
        parts = name.split(".")
        if parts[0] == "tests":
            found.update(".".join(parts[:end]) for end in range(2, len(parts) + 1))
        else:
            found.add(room_of(name) or parts[0])
    folders = Path(path).parents[:-2]  # the conftest.py of `tests/` uses little of the product
    return found | {_module(f"{one}/conftest") for one in folders}


@cache
def _dependents() -> dict[str, set[str]]:
    """Return what directly depends on each layer, test module and top-level path."""
    users = {room: {one for one in ROOMS if room in (*ROOMS[one], *SHARED)} for room in ROOMS}
    for room in ROOMS:
        users[room].update(("scripts",) if room.startswith("bench") else _PROGRAMS)
    # The layers within these packages may import each other freely, so their imports decide.
    for source in (one for package in ("chaos", "bench") for one in (ROOT / package).rglob("*.py")):
        for room in filter(None, map(room_of, imports(source))):
            users[room].add(room_of(module_name(source)))
    users["proto"] = {"coord.pb", "clients"}
    for module, path in _test_code().items():
        for name in _named_in(path):
            users.setdefault(name, set()).add(module)
    return users


def _parts_with(path: str) -> set[str]:
    """Return the layer, test modules or top-level path that a changed file belongs to."""
    top = path.partition("/")[0]
    if top != "tests":
        room = room_of(_module(path))
        # A package's `__init__.py` runs whenever one of the layers inside it is imported.
        inside = path.endswith("__init__.py") and f"{_module(path)}."
        return {room or top, *(one for one in ROOMS if inside and one.startswith(inside))}
    # Data, and programs that a test loads by their path, belong to the nearest tests above them.
    folder = next(one for one in Path(path).parents if any((ROOT / one).glob("*.py")))
    if path.endswith(".py") and (_module(path) in _dependents() or path in all_test_files()):
        return {_module(path)}
    return {name for name, one in _test_code().items() if folder in Path(one).parents}


def affects_everything(path: str) -> bool:
    known = path.partition("/")[0] in (*PACKAGES, *_PATHS, "tests") or path.endswith(".md")
    return path.startswith(_GLOBAL) or not known


def affected(changed: Iterable[str]) -> set[str]:
    """Return the test files that depend on these paths, which are relative to the repository."""
    reached: set[str] = set()
    for path in changed:
        if affects_everything(path):
            return all_test_files()
        reached |= _parts_with(path)
    queue = list(reached)
    while queue:
        new = _dependents().get(queue.pop(), set()) - reached
        reached |= new
        queue += new
    return {one for one in all_test_files() if _module(one) in reached or one.startswith(_ALWAYS)}
