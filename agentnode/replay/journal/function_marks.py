"""The mark of one function's source, by which a replay notices that it was edited.

A mark covers the function's parameters, defaults and body. It does not depend on the rest of the
file, the layout, comments, docstrings, annotations, decorators, the function's own name or the
version of Python. Journals store it, so the result for a given function must never change."""

from __future__ import annotations

import ast
import hashlib
import inspect
import tokenize
from collections.abc import Iterator
from contextlib import suppress
from types import FunctionType, MethodType, ModuleType
from typing import Any, Final

from agentnode.interpreter.functions import globals_of, place_of
from agentnode.interpreter.source import Definition, definition_in
from agentnode.replay.journal.functions import inner_function

_IGNORED_FIELDS: Final = frozenset(
    {"annotation", "returns", "type_comment", "type_params", "kind", "ctx", "simple", "str"}
)


class _File:
    """The text from which a module was imported, and the marks of its functions by their places."""

    def __init__(self, path: str, variables: dict[str, Any]) -> None:
        self.variables, self.spec = variables, variables.get("__spec__")
        self.marks: dict[tuple[str, int], str] = {}
        self.text = ""
        with suppress(OSError, SyntaxError, ValueError), tokenize.open(path) as file:
            self.text = file.read()


_files: Final[dict[tuple[str, object], _File]] = {}  # by path and module name


def remember_source(module: ModuleType) -> None:
    """Read a module's file now, because a deploy may replace it while this process is running."""
    path = vars(module).get("__file__")
    if isinstance(path, str) and path.endswith(".py"):
        _file(path, vars(module))


def _file(path: str, variables: dict[str, Any]) -> _File:
    known = _files.get(key := (path, variables.get("__name__")))
    if not (known and known.variables is variables and known.spec is variables.get("__spec__")):
        known = _files[key] = _File(path, variables)  # it is new, or was imported again
    return known


def written_function(called: object) -> FunctionType | None:
    """Return the function behind a partial, a method, a decorator or a callable object."""
    called = inner_function(called)
    with suppress(Exception):  # a proxy may raise anything for an unknown attribute
        called = inspect.unwrap(called)
    if type(called) is MethodType:
        called = called.__func__
    elif type(called) is not FunctionType and callable(called):
        called = inspect.unwrap(type(called).__call__)
    return called if type(called) is FunctionType else None


def function_mark(function: FunctionType) -> str:
    """Return the mark of a function, or "" if no file has its source."""
    path, line = place_of(function)
    file, place = _file(path, globals_of(function)), (function.__name__, line)
    if place not in file.marks:
        found = definition_in(file.text, function)
        file.marks[place] = "" if found is None else _mark_of(found)
    return file.marks[place]


def _mark_of(definition: Definition) -> str:
    text = " ".join(_words([definition.args, definition.body]))
    return hashlib.blake2b(text.encode(), digest_size=4).hexdigest()


def _words(value: object) -> Iterator[str]:
    """Unlike `ast.dump`, this omits empty fields, which a new version of Python may add."""
    pending = [value]  # a long chain of `elif` is too deep for recursion
    while pending:
        match pending.pop():
            case ast.Expr(value=ast.Constant()):  # a docstring
                pass
            case ast.Constant(value=constant):
                yield ascii(constant)
            case ast.AST() as node:
                yield f"{type(node).__name__}("
                pending.append(")")
                for name, field in sorted(ast.iter_fields(node), reverse=True):
                    if field and name not in _IGNORED_FIELDS:
                        pending += field, f"{name}="
            case list(items):
                pending += reversed(items)
            case word:
                yield str(word)
