"""The mark of one function's source, by which a replay notices that it was edited.

A mark covers the function's parameters, defaults and body, and the application's module-level
constants, functions and classes that it names, directly or through each other. It leaves out the
methods that none of this source names. While a function is unfinished, its mark also leaves out the
functions of its steps and the tasks that it starts, which get their own marks once recorded.

It does not depend on the layout, comments, docstrings, annotations, the decorators of libraries,
the function's own name, the names of files or the version of Python. Journals store it, so the
result for given source must never change."""

from __future__ import annotations

import ast
import inspect
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from itertools import islice
from types import FunctionType, MethodType
from typing import Final

from agentnode.interpreter.functions import globals_of, place_of
from agentnode.interpreter.source import Definition, definition_in
from agentnode.replay.journal.functions import inner_function
from agentnode.replay.journal.marks import digest
from agentnode.replay.journal.source_files import Binding, File, imported, loaded_file
from agentnode.replay.journal.syntax import (
    FUNCTIONS,
    Reading,
    Scope,
    Use,
    dotted,
    locals_of,
    read,
    unnamed,
)

MARK_CHARS: Final = 4
_MAX_DEFINITIONS: Final = 1_000  # the nearest ones are covered
_MAX_IMPORTS: Final = 100  # for one name, which circular imports could lengthen forever
_TASK_DECORATORS: Final = frozenset({"task", "workflow", "mailbox", "subscribe"})
# With another decorator, a library may call a method that nothing names, such as a validator.
_PLAIN_DECORATORS: Final = frozenset({"staticmethod", "classmethod", "property", "override"})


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


def function_mark(function: FunctionType, *, is_finished: bool = False) -> str:
    """Return the mark of a function, or "" if no file has its source."""
    path, line = place_of(function)
    file, place = loaded_file(path, globals_of(function)), (function.__name__, line, is_finished)
    if place not in file.marks:
        found = definition_in(file.text, function)
        file.marks[place] = "" if found is None else _Search(file, is_finished).mark_of(found)
    return file.marks[place]


class _Search:
    """A breadth-first search for the definitions that a function of the file `home` depends on."""

    def __init__(self, home: File, is_finished: bool) -> None:
        self._home, self._defers = home, not is_finished
        self._package = str(getattr(home.spec, "parent", "")).partition(".")[0]
        self._digests: dict[str, None] = {}  # in the order of the search
        self._pending: deque[tuple[File, Use]] = deque()
        self._seen: set[tuple[File, Use | ast.stmt]] = set()
        self._attributes: set[str] = set()
        self._methods: list[tuple[File, ast.FunctionDef | ast.AsyncFunctionDef]] = []  # unnamed yet

    def mark_of(self, function: Definition) -> str:
        home, owners = self._home, _around(self._home.tree, function)
        scope: dict[str, Sequence[Use]] = {}
        for owner in owners:
            scope |= {} if isinstance(owner, ast.ClassDef) else locals_of(owner)
        own = _lambdas_in(home.tree, function.lineno) if isinstance(function, ast.Lambda) else []
        self._add(home, read(own or [unnamed(function)], scope, defers=self._defers))
        self._add_decorators(home, function, scope)
        if owners and isinstance(owners[0], ast.ClassDef):
            self._add_object(owners[0].name)
        while self._pending and len(self._digests) < _MAX_DEFINITIONS:
            file, use = self._pending.popleft()
            for found, binding in self._definitions(file, use):
                self._add_definition(found, binding, use)
            if not self._pending:
                self._add_methods()
        return digest("".join(self._digests), MARK_CHARS)

    def _add(self, file: File, reading: Reading) -> None:
        self._digests[reading.digest] = None
        self._attributes |= reading.attributes
        for use in reading.uses:
            if (file, use) not in self._seen:
                self._seen.add((file, use))
                self._pending.append((file, use))

    def _add_object(self, kind: str) -> None:
        """A method depends on its class, and on how the module creates the class's objects."""
        self._pending.append((self._home, Use((kind,))))
        for name, found in sorted(self._home.names.items()):
            for one in found:
                value = getattr(one.statement, "value", None) if isinstance(one, Binding) else None
                if isinstance(value, ast.Call) and dotted(value.func)[:1] == (kind,):
                    self._pending.append((self._home, Use((name,))))

    def _definitions(self, origin: File, name: Use) -> list[tuple[File, Binding]]:
        """Return the statements that define a name, following imports within the application."""
        found: list[tuple[File, Binding]] = []
        pending = [(origin, name)]
        for user, use in islice(pending, _MAX_IMPORTS):
            file, parts = user, use.parts
            if use.level is not None:
                file, parts = imported(user, use, self._package) or (user, ())
            if not parts:
                continue
            is_known = parts[0] in file.names
            for one in file.names.get(parts[0] if is_known else "*", ()):
                if isinstance(one, Binding):
                    found.append((file, one))
                elif (step := (file, Use(one.parts + parts[is_known:], one.level))) not in pending:
                    pending.append(step)
        return found

    def _add_definition(self, file: File, binding: Binding, use: Use) -> None:
        statement = binding.statement
        if (file, statement) in self._seen or (self._defers and _is_recorded(statement, use)):
            return
        self._seen.add((file, statement))
        methods = _named_methods(statement)
        self._methods += [(file, one) for one in methods]
        if (key := (statement, self._defers)) not in file.readings:
            omitted = {*methods, *getattr(statement, "decorator_list", ())}
            file.readings[key] = read(
                [*binding.guards, statement], {}, omitted, defers=self._defers
            )
        self._add(file, file.readings[key])
        self._add_decorators(file, statement, {})

    def _add_decorators(self, file: File, node: ast.AST, scope: Scope) -> None:
        """Add the application's own decorators. Those of libraries have options such as retries."""
        for one in getattr(node, "decorator_list", ()):
            name = dotted(one.func if isinstance(one, ast.Call) else one)
            found = self._definitions(file, Use(name))
            if any(_name(binding.statement) == name[-1] for _, binding in found):
                self._add(file, read([one], scope, defers=self._defers))

    def _add_methods(self) -> None:
        """Add the methods that are named, until one of them uses something new."""
        while not self._pending and (
            named := [one for one in self._methods if one[1].name in self._attributes]
        ):
            self._methods = [one for one in self._methods if one[1].name not in self._attributes]
            for file, method in named:
                self._add_definition(file, Binding(method), Use(()))


def _is_recorded(statement: ast.stmt, use: Use) -> bool:
    """Return whether the records of durable calls cover this use of a constant or a task."""
    match statement:
        case ast.Assign([ast.Name()], ast.Constant()) | ast.AnnAssign(value=ast.Constant()):
            return use.is_argument
    is_run_here = use.is_called and use.parts[-1] == _name(statement)
    return bool(_decorators(statement) & _TASK_DECORATORS) and not is_run_here


def _name(statement: ast.stmt) -> str:
    return statement.name if isinstance(statement, (*FUNCTIONS, ast.ClassDef)) else ""


def _decorators(statement: ast.stmt) -> set[str]:
    found = getattr(statement, "decorator_list", ())
    return {"".join(dotted(one.func if isinstance(one, ast.Call) else one)[-1:]) for one in found}


def _named_methods(statement: ast.stmt) -> list[ast.FunctionDef | ast.AsyncFunctionDef]:
    """Return the methods of a class that matter only to source that names them."""
    body = statement.body if isinstance(statement, ast.ClassDef) else []
    methods = [one for one in body if isinstance(one, FUNCTIONS) and not one.name.endswith("__")]
    plain = [one for one in methods if _decorators(one) <= _PLAIN_DECORATORS]
    return sorted(plain, key=_name)


def _around(tree: ast.Module, function: Definition) -> list[Definition | ast.ClassDef]:
    """Return the classes and functions that enclose a function, outermost first."""
    start, end = _span(function)
    return [
        node
        for node in _nodes_near(tree, function.lineno)
        if isinstance(node, (*FUNCTIONS, ast.Lambda, ast.ClassDef))
        and _span(node)[0] < start
        and end <= _span(node)[1]
    ]


def _lambdas_in(tree: ast.Module, line: int) -> list[ast.Lambda]:
    """A function's place does not say which of a line's lambdas it is."""
    lambdas = [one for one in _nodes_near(tree, line) if isinstance(one, ast.Lambda)]
    return [one for one in lambdas if one.lineno == line]


def _nodes_near(tree: ast.Module, line: int) -> list[ast.AST]:
    tops = [one for one in tree.body if one.lineno <= line <= (one.end_lineno or 0)]
    return [node for top in tops for node in ast.walk(top)]


def _span(node: ast.stmt | ast.expr) -> tuple[tuple[int, int], tuple[int, int]]:
    return (node.lineno, node.col_offset), (node.end_lineno or 0, node.end_col_offset or 0)
