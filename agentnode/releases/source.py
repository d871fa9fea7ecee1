"""Which files and packages make up an application.

Its source is every module outside the libraries that it has imported or names in an `import`
statement, the other modules of those packages, the scripts that it names, and its prompts and
templates. Paths are relative to the folders from which Python imports them, so a release is the
same in every directory."""

from __future__ import annotations

import ast
import importlib.util
import os
import re
import sys
import sysconfig
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cache
from importlib import metadata
from pathlib import Path
from typing import Final

from agentnode.base.scripts import members_of
from agentnode.errors import LoadError
from agentnode.handler.registry import Registry, _RegistryHolder

_OWN_PACKAGES: Final = frozenset({"agentnode", "coord"})
_NOT_LIBRARIES: Final = _OWN_PACKAGES | sys.stdlib_module_names
_MAIN: Final = ("__main__", "__mp_main__")
_SKIPPED_FOLDERS: Final = frozenset({"__pycache__", "node_modules", "test", "tests"})
PROMPT_FOLDERS: Final = ("prompts", "templates")
_TEXT: Final = r"\.(txt|md|html|xml|json|toml|ya?ml)"
_TEMPLATE: Final = r"\.(j2|jinja2?|mustache|prompt|tmpl)"
_PROMPT: Final = re.compile(rf"(.*[-_.])?prompts?{_TEXT}|.*{_TEMPLATE}", re.IGNORECASE)
_IN_PROMPT_FOLDER: Final = re.compile(rf".*({_TEXT}|{_TEMPLATE})", re.IGNORECASE)
_SECRET: Final = re.compile(
    r"^\.|secret(?!ar)|credential|\.env\b|(^|[-_.])(key|token)s?\.", re.IGNORECASE
)


def entry_of(registry: Registry, reference: str = "") -> tuple[str, list[str]]:
    """Return the `MODULE[:NAME]` that loads a registry from a release, and the loaded modules that
    declare it and its handlers. `reference` is the argument of `agentnode run`."""
    if reference:
        module, colon, attribute = reference.partition(":")
        module = Path(module).stem if module.endswith(".py") else module
        return f"{module}{colon}{attribute}", [module]
    homes = sorted({one.function.__module__ for one in registry})
    for name in (*homes, "__main__"):
        for attribute, value in list(members_of(sys.modules.get(name)).items()):
            is_agent = issubclass(type(value), _RegistryHolder) and value.registry is registry
            if is_agent and all(map(_file_of, (name, *homes))):
                return f"{importable_name(name)}:{attribute}", list(dict.fromkeys((name, *homes)))
    raise LoadError(
        "a release needs an agent that another process can import: define it and its tasks at"
        " the top level of Python files"
    )


def importable_name(module: str) -> str:
    """Return the name with which another process imports a loaded module, such as a script."""
    if module not in _MAIN:
        return module
    spec = sys.modules[module].__spec__
    return spec.name if spec is not None else Path(_file_of(module)).stem


class Source:
    """The application that these loaded `modules` belong to. `files` maps the paths in a release to
    those on disk, and `roots` are the folders that they are relative to.

    Of the `files`, it imports those in `imported`, and may reach those in `importable` with a name
    that it computes. `names` has the parts of its strings that could name a file or a folder."""

    def __init__(self, modules: Sequence[str]) -> None:
        self.files: dict[str, Path] = {}
        self.roots: list[Path] = []
        self._tops = {importable_name(one).partition(".")[0] for one in modules}
        self._libraries: set[str] = set()
        self._homes: dict[str, list[Path]] = {}  # the roots of each top-level name
        self._unread: list[str] = []
        self._searched: set[str] = set()  # the packages of imports with a computed name
        self.names: set[str] = set()
        for name in modules:
            self._add_loaded(name)
        if not self.files:
            raise LoadError(f"module {modules[0]!r} has no Python source file to keep")
        self.entry_folder = Path(os.path.abspath(_file_of(modules[0]))).parent
        self._follow_imports()
        packages = sorted(self._homes)
        for name in sorted(set(sys.modules).difference(_MAIN)):  # it may have computed their names
            self._add_loaded(name)
        self._follow_imports()
        self.imported = set(self.files)
        self._follow_computed_imports()
        self.importable = set(self.files)
        for top in packages:
            for root in self._homes[top]:
                self._include(root, (one for one in _walk(root / top) if one.suffix == ".py"))
        self._add_prompts()

    def packages(self) -> dict[str, str]:
        """Return the versions of the installed distributions that the source imports."""
        owners = _owners_of({one.partition(".")[0] for one in self._libraries})
        names = set[str]()
        for module in self._libraries:
            found = [one for one in owners.get(module.partition(".")[0], ()) if one]
            names.update(_providers(module, found) if len(found) > 1 else found)
        return {name: metadata.version(name) for name in sorted(names)}

    def places(self) -> list[Path]:
        """Return the files and folders in which Python finds this application's modules."""
        tops = {Path(one).parts[0] for one in self.files}
        return [
            place
            for root in self.roots
            for place in ([root / top for top in tops] if is_library_root(root) else [root])
        ]

    def _is_own(self, top: str, root: Path) -> bool:
        """The application's own package may be installed like a library."""
        return top in self._tops or not (top in _OWN_PACKAGES or is_installed(root, top))

    def _add_loaded(self, module: str) -> None:
        if not (file := _file_of(module)):
            return
        parts = importable_name(module).split(".")
        if "/site-packages/" in file and parts[0] not in self._tops:
            return  # one of thousands, for which the paths below would be slow
        path = Path(os.path.abspath(file))
        found = (path.parent if path.stem == "__init__" else path.with_suffix("")).parts
        root = Path(*found[: -len(parts)])
        if list(found[-len(parts) :]) == parts and self._is_own(parts[0], root):
            self._homes.setdefault(parts[0], [root])
            self._add_module(root, parts)

    def _add_module(self, root: Path, parts: Sequence[str]) -> None:
        """Add a module, if there is one, and the packages above it."""
        for depth in range(1, len(parts) + 1):
            stem = "/".join(parts[:depth])
            for name in (f"{stem}/__init__.py", f"{stem}.py"):
                if name not in self.files and (root / name).is_file():
                    self._include(root, [root / name])
                    self._unread.append(name)

    def _include(self, root: Path, paths: Iterable[Path]) -> None:
        for path in paths:
            self.files.setdefault(path.relative_to(root).as_posix(), path)
            if root not in self.roots:
                self.roots.append(root)

    def _follow_imports(self) -> None:
        while self._unread:
            name = self._unread.pop()
            nodes = _nodes_in(self.files[name])
            self._add_names(name, nodes)
            self._searched.update(_searched_in(nodes, name.split("/")[:-1]))
            for module in _imports_in(nodes, name.split("/")[:-1]):
                parts = module.split(".")
                if parts[0] not in self._homes:
                    self._homes[parts[0]] = self._find(parts[0])
                if not self._homes[parts[0]] and parts[0] not in _NOT_LIBRARIES:
                    self._libraries.add(module)
                for root in self._homes[parts[0]]:
                    self._add_module(root, parts)

    def _follow_computed_imports(self) -> None:
        """Add the modules of each package that such an import searches, and what they import."""
        done = {""}
        while packages := sorted(self._searched - done):
            done.update(packages)
            for parts in [one.split(".") for one in packages]:
                for root in self._homes.get(parts[0], ()):
                    folder = root.joinpath(*parts)
                    modules = [one.stem for one in _files(folder) if one.suffix == ".py"]
                    inner = {one.parent.name for one in folder.glob("*/__init__.py")}
                    for module in (*modules, *sorted(inner - _SKIPPED_FOLDERS)):
                        self._add_module(root, [*parts, module])
            self._follow_imports()

    def _add_names(self, name: str, nodes: Sequence[ast.AST]) -> None:
        """Add the Python files that a module names in strings, from its folder and those above it.
        It may run them in subprocesses, and a release gets no links to newer Python files there."""
        values = (one.value for one in nodes if isinstance(one, ast.Constant))
        texts = {one for one in values if isinstance(one, str)}
        self.names.update(part for one in texts for part in one.split("/"))
        named = {one.rpartition("/")[2] for one in texts if one.endswith(".py")}
        root = self.files[name].parents[name.count("/")]
        for folder in Path(name).parents if named else ():
            if folder.parts or not is_library_root(root):
                for script in [one for one in _files(root / folder) if one.name in named]:
                    self._add_module(root, [*folder.parts, script.stem])

    def _find(self, top: str) -> list[Path]:
        """Return the roots of one of the application's top-level names. Nothing is imported."""
        spec = None
        with suppress(ImportError, ValueError):
            spec = None if top in _OWN_PACKAGES else importlib.util.find_spec(top)
        if spec is None:
            return []
        found = spec.submodule_search_locations or [str(spec.origin)] * spec.has_location
        roots = [Path(os.path.abspath(one)).parent for one in found]
        return [root for root in roots if self._is_own(top, root)]

    def _add_prompts(self) -> None:
        folders = {Path(one).parent for one in self.files}
        for root in self.roots:
            for folder in [root / one for one in folders if one.parts or not is_library_root(root)]:
                self._include(root, (one for one in _files(folder) if _PROMPT.fullmatch(one.name)))
                self._include(root, _prompts_below(folder))


def _prompts_below(folder: Path) -> Iterator[Path]:
    found = (one for name in PROMPT_FOLDERS for one in _walk(folder / name))
    return (one for one in found if _IN_PROMPT_FOLDER.fullmatch(one.name))


def _owners_of(tops: Collection[str]) -> dict[str, list[str]]:
    """Return the distributions that have these top-level names. `metadata.packages_distributions`
    takes seconds in a large environment, because it looks at every installed file."""
    owners: dict[str, list[str]] = {}
    in_record = re.compile(rf"\n({'|'.join(map(re.escape, tops))})[/.]")
    for one in metadata.distributions() if tops else ():
        declared = (one.read_text("top_level.txt") or "").split()
        found = declared or in_record.findall(f"\n{one.read_text('RECORD') or ''}")
        for top in set(found).intersection(tops):
            with suppress(metadata.MetadataNotFound):  # the remains of an installation
                owners.setdefault(top, []).append(one.name)
    return owners


def _providers(module: str, distributions: Sequence[str]) -> list[str]:
    """Return which of the distributions that share a namespace package have a module."""
    while module:
        starts = tuple(module.replace(".", "/") + end for end in "/.")
        if found := [
            one for one in distributions if any(at.startswith(starts) for at in _files_of(one))
        ]:
            return found
        module = module.rpartition(".")[0]
    return [*distributions]


@cache
def _files_of(distribution: str) -> list[str]:
    return [str(one) for one in metadata.files(distribution) or ()]


def is_installed(root: Path, top: str) -> bool:
    """Return whether a top-level name belongs to a library. After `pip install --target`, one
    folder has both libraries and the application."""
    return is_library_root(root) or top.partition(".")[0] in _installed_in(root)


@cache
def _installed_in(root: Path) -> set[str]:
    found = map(metadata.PathDistribution, root.glob("*.dist-info"))
    return {file.parts[0].partition(".")[0] for one in found for file in one.files or ()} - {""}


@cache
def is_library_root(folder: Path) -> bool:
    """Return whether a folder has only the standard library or installed distributions."""
    is_standard = any(
        folder.is_relative_to(sysconfig.get_path(at)) for at in ("stdlib", "platstdlib")
    )
    is_site = any(one in ("site-packages", "dist-packages") for one in folder.parts)
    return is_standard or is_site


def _file_of(module: str) -> str:
    file = members_of(sys.modules.get(module)).get("__file__")
    return file if isinstance(file, str) and file.endswith(".py") else ""


def _files(folder: Path) -> list[Path]:
    """Return the files of a folder, except links and those whose names suggest secrets."""
    found = sorted(folder.iterdir()) if folder.is_dir() else []
    return [
        one for one in found if one.is_file() and not (one.is_symlink() or _SECRET.search(one.name))
    ]


def _walk(top: Path) -> Iterator[Path]:
    for folder, inner, _ in () if top.is_symlink() else os.walk(top):
        inner[:] = [
            one
            for one in inner
            if not (
                one in _SKIPPED_FOLDERS
                or _SECRET.search(one)
                or Path(folder, one, "pyvenv.cfg").exists()
            )
        ]
        yield from _files(Path(folder))


def _nodes_in(path: Path) -> list[ast.AST]:
    try:
        return list(ast.walk(ast.parse(path.read_bytes())))
    except SyntaxError, ValueError:
        return []  # the application cannot import it either


def _imports_in(nodes: Sequence[ast.AST], package: Sequence[str]) -> Iterator[str]:
    """Yield the dotted names that a file may import, also inside its functions."""
    for node in nodes:
        if isinstance(node, ast.Import):
            yield from (one.name for one in node.names)
        elif isinstance(node, ast.ImportFrom) and node.level <= len(package):
            base = [*package[: len(package) - node.level + 1]] if node.level else []
            yield from (
                ".".join(filter(None, [*base, node.module, one.name])) for one in node.names
            )
        elif isinstance(node, ast.Call) and node.args and _is_import_call(node.func):
            text = _start_of(node.args[0]).removesuffix(".")
            if all(one.isidentifier() for one in text.split(".")):
                yield text


def _searched_in(nodes: Sequence[ast.AST], package: Sequence[str]) -> Iterator[str]:
    """Yield the package that each import with a computed or relative name probably searches: the
    one with which the name begins, or else the file's own."""
    for node in nodes:
        if isinstance(node, ast.Call) and node.args and _is_import_call(node.func):
            start = _start_of(node.args[0])
            if not isinstance(node.args[0], ast.Constant) or start.startswith("."):
                named = start.rpartition(".")[0]
                is_named = all(one.isidentifier() for one in named.split("."))
                yield named if is_named else ".".join(package)


def _start_of(name: ast.expr) -> str:
    """Return the constant text with which a string begins."""
    while isinstance(name, ast.BinOp):
        name = name.left
    start = name.values[0] if isinstance(name, ast.JoinedStr) and name.values else name
    return str(start.value) if isinstance(start, ast.Constant) else ""


def _is_import_call(function: ast.expr) -> bool:
    return getattr(function, "attr", getattr(function, "id", "")) in ("import_module", "__import__")
