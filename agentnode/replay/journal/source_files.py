"""The application's Python files, and the statements that define their module-level names.

Nothing here imports a module, and no answer depends on which modules the process has imported."""

from __future__ import annotations

import ast
import importlib.util
import os
import sys
import sysconfig
import tokenize
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from types import ModuleType
from typing import Any, Final, NamedTuple

from agentnode.interpreter.source import tree_of
from agentnode.replay.journal.syntax import FUNCTIONS, Reading, Use, imports_of

_NOT_APPLICATIONS: Final = (*sys.builtin_module_names, "agentnode", "coord", "__main__")
_STANDARD_LIBRARY: Final = sysconfig.get_path("stdlib")
_MUTATORS: Final = frozenset({"add", "append", "extend", "insert", "setdefault", "update"})


class Binding(NamedTuple):
    """A statement that defines or changes a name. `guards` are the headers of its blocks."""

    statement: ast.stmt
    guards: tuple[object, ...] = ()


class File:
    """The text from which a module was imported, or would be. It also holds the caches that are
    valid for that text, `marks` and `readings`."""

    def __init__(self, path: str, variables: dict[str, Any]) -> None:
        self.path, self.variables, self.spec = path, variables, variables.get("__spec__")
        self.marks: dict[tuple[str, int, bool], str] = {}
        self.readings: dict[tuple[ast.stmt, bool], Reading] = {}
        self.text = ""
        with suppress(OSError, SyntaxError, ValueError), tokenize.open(path) as file:
            self.text = file.read()

    @cached_property
    def tree(self) -> ast.Module:
        return tree_of(self.text)

    @cached_property
    def names(self) -> dict[str, list[Binding | Use]]:
        """The definitions and imports of each module-level name, and those of "*"."""
        found = defaultdict[str, list[Binding | Use]](list)
        for one in _bindings(self.tree.body):
            for name, use in imports_of(one.statement):
                found[name].append(use)
            for name in _defined_by(one.statement):
                found[name].append(one)
        return dict(found)


_files: Final[dict[tuple[str, object], File]] = {}  # by path and module name


def remember_source(module: ModuleType) -> None:
    """Read a module's file now, because a deploy may replace it while this process is running."""
    path = vars(module).get("__file__")
    if isinstance(path, str) and path.endswith(".py"):
        loaded_file(path, vars(module))


def loaded_file(path: str, variables: dict[str, Any]) -> File:
    """Return the file of the module that has these variables."""
    known = _files.get(key := (path, variables.get("__name__")))
    if not (known and known.variables is variables and known.spec is variables.get("__spec__")):
        known = _files[key] = File(path, variables)  # it is new, or was imported again
    return known


def imported(origin: File, use: Use, package: str) -> tuple[File, tuple[str, ...]] | None:
    """Return the application's file that an import in `origin` leads to, and the rest of the name.
    `package` is part of the application even if it is installed like a library."""
    if use.level:
        folder = origin.path
        for _ in range(use.level):
            folder = os.path.dirname(folder)
        places, parts = [folder], use.parts
    else:
        places, parts = _places_of(use.parts[0], package), use.parts[1:]
    while parts and (inner := [at for one in places if (at := _module_in(one, parts[0]))]):
        places, parts = inner, parts[1:]
    for place in places:
        path = place if place.endswith(".py") else os.path.join(place, "__init__.py")
        if os.path.isfile(path):
            return _file_at(path), parts
    return None


def _places_of(top: str, package: str) -> list[str]:
    """Return the file or the folders of a top-level module, unless it is a library."""
    spec = None
    with suppress(ImportError, ValueError):
        spec = None if top in _NOT_APPLICATIONS else importlib.util.find_spec(top)
    if spec is None:
        return []
    found = spec.submodule_search_locations or [str(spec.origin)] * spec.has_location
    return [
        one
        for one in found
        if top == package or not (one.startswith(_STANDARD_LIBRARY) or "-packages" in one)
    ]


def _module_in(folder: str, name: str) -> str:
    stem = os.path.join(folder, name)
    # The listing has the exact case, which some file systems ignore: `Till` is not in `till.py`.
    try:
        entries = os.listdir(folder)
    except OSError:  # it may be a module's file
        return ""
    if name in entries and os.path.isfile(os.path.join(stem, "__init__.py")):
        return stem
    if f"{name}.py" in entries:
        return f"{stem}.py"
    return stem if name in entries and os.path.isdir(stem) else ""


def _file_at(path: str) -> File:
    known = [one for (at, _), one in _files.copy().items() if at == path]
    return known[-1] if known else loaded_file(path, {})


def _bindings(body: Sequence[ast.stmt]) -> Iterator[Binding]:
    """Yield the statements of a module in order, including those inside its blocks."""
    pending = [Binding(one) for one in reversed(body)]
    while pending:
        yield (binding := pending.pop())
        node, inner = binding.statement, list[Binding]()
        if isinstance(node, (*FUNCTIONS, ast.ClassDef)):
            continue
        fields = ("test", "target", "iter", "subject")
        guards = (*binding.guards, *filter(None, (getattr(node, one, None) for one in fields)))
        guards += tuple(getattr(node, "items", ()))
        for name in ("body", "handlers", "cases", "orelse", "finalbody"):
            for one in getattr(node, name, ()):
                header = [getattr(one, field, None) for field in ("pattern", "guard")]
                statements = [one] if isinstance(one, ast.stmt) else one.body
                inner += [Binding(at, (*guards, name, *filter(None, header))) for at in statements]
        pending += reversed(inner)


def _defined_by(statement: ast.stmt) -> Iterator[str]:
    pending: list[ast.expr] = []
    match statement:
        case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ClassDef():
            yield statement.name
        case ast.Assign():
            pending += statement.targets
        case ast.AnnAssign() | ast.AugAssign():
            pending.append(statement.target)
        case ast.Expr(ast.Call(ast.Attribute(owner, method))) if method in _MUTATORS:
            pending.append(owner)
    while pending:
        match target := pending.pop():
            case ast.Name():
                yield target.id
            case ast.Tuple() | ast.List():
                pending += target.elts
            case ast.Attribute() | ast.Subscript() | ast.Starred():
                pending.append(target.value)
