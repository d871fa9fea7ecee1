"""The annotations of users' functions, resolved one at a time.

`typing.get_type_hints` fails if any annotation of a function uses a name that exists only for type
checkers. Here, an annotation that is not needed is never resolved. For one that is, a missing name
is looked up in the function's closure, and among its module's imports under `TYPE_CHECKING`."""

from __future__ import annotations

import ast
import contextlib
import functools
import inspect
import linecache
import typing
from annotationlib import Format, get_annotations
from collections.abc import Callable, Iterator, Mapping
from types import CodeType, SimpleNamespace
from typing import Any


def signature_of(function: Callable[..., Any], **options: Any) -> inspect.Signature:
    """Return a signature whose annotations may have undefined names."""
    return inspect.signature(function, annotation_format=Format.FORWARDREF, **options)


def written_annotations(function: Any) -> Mapping[str, Any]:
    """Return the annotations of a function, which may contain strings and forward references."""
    try:
        return getattr(function, "__annotations__", {})
    except NameError:
        return get_annotations(function, format=Format.FORWARDREF)


def annotation_of(function: Any, name: str, *, extras: bool = False, search: bool = True) -> Any:
    """Return the type of a parameter or of "return", or Any if it has none. `extras` keeps
    `Annotated`. Without `search`, only global names count. Raises NameError for an unknown name."""
    holder = SimpleNamespace(__annotations__={name: written_annotations(function).get(name, Any)})
    function = inspect.unwrap(function)
    module = getattr(function, "__globals__", {})
    found = {one.__name__: one for one in getattr(function, "__type_params__", ())}
    while True:
        try:
            return typing.get_type_hints(holder, module, found, include_extras=extras)[name]
        except NameError as error:
            if not search or not module or not error.name or error.name in found:
                raise
            found[error.name] = _find(function, error.name)


def _find(function: Any, name: str) -> Any:
    cells = dict(zip(function.__code__.co_freevars, function.__closure__ or (), strict=True))
    with contextlib.suppress(KeyError, ValueError):  # the cell may be empty
        return cells[name].cell_contents
    module, problem = function.__globals__, ""
    scope = {key: module.get(key) for key in ("__name__", "__package__", "__spec__")}
    source = "".join(linecache.getlines(function.__code__.co_filename, module))
    for statement in _guarded_imports(source).get(name, ()):
        try:
            exec(statement, scope)
        except Exception as error:
            problem = f" (its import under TYPE_CHECKING failed: {error})"
    if name not in scope:
        raise NameError(
            f"name {name!r} is not defined{problem}; define or import it at the top level of"
            f" module {module.get('__name__')}, or remove the annotation"
        )
    return scope[name]


@functools.lru_cache(maxsize=64)
def _guarded_imports(source: str) -> Mapping[str, list[CodeType]]:
    """Return the imports under `if TYPE_CHECKING`, split up by the name that they bind."""
    found: dict[str, list[CodeType]] = {}
    for statement in _guarded_nodes(source):
        if isinstance(statement, ast.Import | ast.ImportFrom):
            for alias in list(statement.names):
                statement.names = [alias]
                code = compile(ast.unparse(statement), "<TYPE_CHECKING>", "exec")
                found.setdefault(alias.asname or alias.name.partition(".")[0], []).append(code)
    return found


def _guarded_nodes(source: str) -> Iterator[ast.AST]:
    with contextlib.suppress(SyntaxError):  # the file was edited after it was imported
        for block in ast.parse(source).body:
            if isinstance(block, ast.If) and ast.unparse(block.test).endswith("TYPE_CHECKING"):
                for statement in block.body:
                    yield from ast.walk(statement)
